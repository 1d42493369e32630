"""What consumers get while other connections do not read their responses, and what those cost the broker."""

import asyncio
import collections
import contextlib
import functools
import pathlib
import re
import select
import socket

import aiokafka
import confluent_kafka
import kafka
import pytest
from clients import ask, codec, configure
from cluster import eventually, probe
from config_support import Log, now, small_cluster, wait
from metrics import Metrics

MIB = 1 << 20
BUDGET, DEFAULT_MAX_BYTES = 256 * MIB, 50 * MIB
PARTITIONS, GROUP_RESOURCE = 50, 32
UNSENT, SHORTENED = "minikafka_unsent_response_bytes", "minikafka_shortened_fetches_total"


@functools.cache
def batch(value_bytes):
    return codec.batch(value=b"x" * value_bytes, ts=now())


def fill(log, batches, partitions):
    for records in batches:
        data = [{"Index": index, "Records": records} for index in partitions]
        request = {"Acks": 1, "TimeoutMs": 60_000, "TopicData": [{"Name": log.name, "PartitionData": data}]}
        [topic] = ask(log.broker, "Produce", 8, request | {"TransactionalId": None})["Responses"]
        assert not any(it["ErrorCode"] for it in topic["PartitionResponses"])
    return log


def filled(c, batches, partitions):
    return fill(Log(c, partitions=partitions), batches, range(partitions))


class Reader:
    """One connection, with the default limits of consumers."""

    def __init__(self, log):
        self.log = log
        self.connection = probe.Conn(log.broker.address(), 60)

    def send(self, partitions, limit=MIB, **fields):
        wanted = [{"Partition": index, "FetchOffset": 0, "PartitionMaxBytes": limit} for index in partitions]
        topics = [{"Topic": self.log.name, "Partitions": wanted}] if wanted else []
        request = {"MinBytes": 1, "MaxBytes": DEFAULT_MAX_BYTES, "MaxWaitMs": 600_000, "Topics": topics}
        self.connection.send("Fetch", 12, request | fields)

    def fetch(self, partitions, **fields):
        """The record bytes of each partition that has some."""
        self.send(partitions, **fields)
        self.response = self.connection.answer("Fetch", 12)
        assert not isinstance(self.response, str), self.response
        found = [it for topic in self.response["Responses"] for it in topic["Partitions"]]
        return {it["PartitionIndex"]: len(it["Records"]) for it in found if it["Records"]}

    def await_response(self):
        poll = select.poll()
        poll.register(self.connection.s, select.POLLIN)
        assert poll.poll(60_000), "no response has begun"


class Stalled(contextlib.ExitStack):
    """Connections that fetch a backlog of 50 MB and never read."""

    def __init__(self, c):
        super().__init__()
        self.cluster, self.log = c, filled(c, [batch(100_000)] * 10, PARTITIONS)

    def connect(self, log=None):
        reader = Reader(log or self.log)
        self.enter_context(reader.connection.s).setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        return reader

    def add(self, count, log=None, **fields):
        for _ in range(count):
            reader = self.connect(log)
            reader.send(range(PARTITIONS), **fields)
            reader.await_response()

    def use_up_budget(self):
        self.add(6, MinBytes=49_000_000)
        assert self.metric(UNSENT) > BUDGET - 4 * MIB

    def metric(self, name):
        return Metrics(self.log.broker)(name)


@pytest.fixture(scope="module")
def backlog():
    config = {"offsets.topic.num.partitions": 1, "quota.window.num": 2}
    with small_cluster(config) as cluster:
        yield Stalled(cluster)


@pytest.fixture
def stalled(backlog):
    with backlog:
        yield backlog
    wait("the budget is free again", lambda: not backlog.metric(UNSENT))


def test_a_response_shrinks_with_the_free_budget_down_to_one_mib(stalled):
    def batches():
        return sum(Reader(stalled.log).fetch(range(PARTITIONS)).values()) // len(batch(100_000))

    shortened = stalled.metric(SHORTENED)
    assert batches() == 500
    assert stalled.metric(SHORTENED) == shortened

    stalled.add(6)
    assert 100 < batches() < 150
    stalled.add(54)
    assert 10 <= batches() < 100
    stalled.use_up_budget()
    assert batches() == 10
    assert stalled.metric(SHORTENED) > shortened


def test_a_first_batch_exceeds_the_share(stalled):
    log = fill(Log(stalled.cluster, {"max.message.bytes": 2 * MIB}), [batch(1_200_000)] * 2, [0])
    stalled.use_up_budget()
    assert Reader(log).fetch([0], limit=10 * MIB) == {0: len(batch(1_200_000))}


def test_a_batch_above_its_partition_limit_gets_its_turn_although_nothing_is_shortened(backlog):
    log = Log(backlog.cluster, {"max.message.bytes": 2 * MIB}, partitions=2)
    fill(log, [batch(1_200_000)] * 2, [0])
    fill(log, [batch(100_000)] * 12, [1])
    reader = Reader(log)
    with backlog:
        backlog.use_up_budget()
        # Partition 0 has the last turn.
        assert [list(reader.fetch([0, 1])) for _ in range(2)] in ([[0], [1]], [[1], [0]])
        assert any(0 in reader.fetch([0, 1]) for _ in range(2))
    wait("the budget is free again", lambda: not backlog.metric(UNSENT))

    with backlog:
        backlog.add(2)
        assert any(0 in reader.fetch([0, 1]) for _ in range(2))
    wait("the budget is free again", lambda: not backlog.metric(UNSENT))


def test_only_librdkafka_on_a_short_link_gets_at_most_30_mib(stalled):
    def response_bytes(software):
        reader = Reader(stalled.log)
        with contextlib.closing(reader.connection.s):
            # Sent together, the two requests show the shortest of links.
            names = {"ClientSoftwareName": software, "ClientSoftwareVersion": "1"}
            reader.connection.send("ApiVersions", 3, names)
            reader.connection.send("Metadata", 12, {"Topics": []})
            assert all(isinstance(reader.connection.read(), bytes) for _ in range(2))
            return sum(reader.fetch(range(PARTITIONS)).values())

    assert response_bytes("sarama") > 45 * MIB
    # A busy broker may take the time between the requests for a long link.
    eventually("the response is smaller", lambda: 29 * MIB < response_bytes("librdkafka") <= 30 * MIB, 30)


def test_min_bytes_are_sent_while_the_budget_allows(stalled):
    stalled.add(6)
    sizes = Reader(stalled.log).fetch(range(PARTITIONS), MinBytes=30 * MIB)
    assert 30 * MIB <= sum(sizes.values()) <= 31 * MIB


@pytest.mark.parametrize("partitions", [5, PARTITIONS], ids=["fewer are stored", "more are stored"])
def test_a_fetch_does_not_wait_for_min_bytes_that_the_budget_denies(stalled, partitions):
    stalled.use_up_budget()
    sizes = Reader(stalled.log).fetch(range(partitions), MinBytes=30 * MIB)
    assert 900_000 < sum(sizes.values()) < 6 * MIB


def test_connections_that_pipeline_hold_little_beyond_the_budget(stalled):
    stalled.use_up_budget()
    readers = [stalled.connect() for _ in range(40)]
    for reader in readers:
        for _ in range(30):
            reader.send(range(PARTITIONS))
    for reader in readers:
        reader.await_response()

    samples = collections.deque(maxlen=5)

    def has_settled():
        samples.append(stalled.metric(SHORTENED))
        return samples.count(samples[0]) == samples.maxlen

    eventually("the sockets are full", has_settled, 60, every=0.1)
    assert BUDGET < stalled.metric(UNSENT) < BUDGET + len(readers) * 2 * MIB


def test_concurrent_fetches_do_not_take_the_same_free_bytes(stalled):
    readers = [stalled.connect() for _ in range(200)]
    for reader in readers:
        reader.send(range(PARTITIONS))
    for reader in readers:
        reader.await_response()
    assert stalled.metric(UNSENT) < BUDGET + len(readers) * MIB


@pytest.mark.slow
def test_a_response_does_not_keep_the_batches_that_did_not_fit():
    def memory():
        status = pathlib.Path(f"/proc/{log.broker.pid}/status").read_text()
        return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) << 10

    with small_cluster() as c, Stalled(c) as stalled:
        log = filled(c, [batch(100_000), batch(1_000_000)], PARTITIONS)
        before = memory()
        # Each response has 5 MB, from reads of 50 MiB.
        stalled.add(20, log)
        assert memory() - before < BUDGET


@pytest.mark.parametrize("client", ["fixed order", "rotating", "omits the last served", "session"])
def test_partitions_take_turns(stalled, client):
    # Small batches fill what a large one leaves of a response, which must not count as their turn.
    log = fill(Log(stalled.cluster, partitions=6), [batch(1_000_000)] * 2, [0, 2, 4])
    fill(log, [batch(20_000)] * 60, [1, 3, 5])
    stalled.use_up_budget()

    reader, sizes, turns = Reader(log), {}, collections.Counter()
    for request in range(12):
        if client == "session" and request > 0:
            sizes = reader.fetch([], SessionId=reader.response["SessionId"], SessionEpoch=request)
        elif client == "session":
            sizes = reader.fetch(range(6), SessionEpoch=0)
        elif client == "rotating":
            sizes = reader.fetch([(index + 2 * request) % 6 for index in range(6)])
        elif client == "omits the last served":
            sizes = reader.fetch([index for index in range(6) if index not in sizes])
        else:
            sizes = reader.fetch(range(6))
        turns.update(index for index, size in sizes.items() if size > 900_000)
    assert sorted(turns) == list(range(6))


def librdkafka_partitions(bootstrap, topic, partitions, count):
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "unused"})
    with contextlib.closing(consumer):
        consumer.assign([confluent_kafka.TopicPartition(topic, index, 0) for index in partitions])
        return [it.partition() for it in consumer.consume(count, 60)]


def kafka_python_partitions(bootstrap, topic, partitions, count):
    with contextlib.closing(kafka.KafkaConsumer(bootstrap_servers=bootstrap, check_crcs=False)) as consumer:
        consumer.assign([kafka.TopicPartition(topic, index) for index in partitions])
        for partition in consumer.assignment():
            consumer.seek(partition, 0)
        return [next(consumer).partition for _ in range(count)]


def aiokafka_partitions(bootstrap, topic, partitions, count):
    async def read():
        async with aiokafka.AIOKafkaConsumer(bootstrap_servers=bootstrap) as consumer:
            consumer.assign([aiokafka.TopicPartition(topic, index) for index in partitions])
            for partition in consumer.assignment():
                consumer.seek(partition, 0)
            return [(await consumer.getone()).partition for _ in range(count)]

    return asyncio.run(read())


@pytest.mark.slow
@pytest.mark.parametrize("read", [librdkafka_partitions, kafka_python_partitions, aiokafka_partitions])
def test_a_stock_client_reaches_every_partition_before_it_finishes_one(stalled, read):
    log = filled(stalled.cluster, [batch(1_000_000)] * 10, 8)
    stalled.use_up_budget()
    assert set(read(stalled.cluster.bootstrap, log.name, range(8), 32)) == set(range(8))


def test_a_share_fetch_gets_one_mib_without_waiting_for_min_bytes(stalled):
    log = filled(stalled.cluster, [batch(100_000)] * 50, 1)
    assert configure(log.broker, GROUP_RESOURCE, "g", **{"share.auto.offset.reset": "earliest"}) == (0, None)
    [topic] = ask(log.broker, "Metadata", 12, {"Topics": [{"Name": log.name}]})["Topics"]
    heartbeat = {"GroupId": "g", "MemberId": "m", "MemberEpoch": 0, "SubscribedTopicNames": [log.name]}

    def has_joined():
        ask(log.broker, "FindCoordinator", 3, {"Key": "g", "KeyType": 0})
        return ask(log.broker, "ShareGroupHeartbeat", 1, heartbeat)["ErrorCode"] == 0

    wait("the group exists", has_joined)
    stalled.use_up_budget()
    stalled.add(10)
    shortened = stalled.metric(SHORTENED)

    limits = {"MaxWaitMs": 600_000, "MinBytes": 30 * MIB, "MaxBytes": DEFAULT_MAX_BYTES, "MaxRecords": 500}
    topics = [{"TopicId": topic["TopicId"], "Partitions": [{"PartitionIndex": 0}]}]
    request = {"GroupId": "g", "MemberId": "m", "Topics": topics} | limits
    connection = Reader(log).connection
    for epoch in range(2):
        response = connection.call("ShareFetch", 2, request | {"ShareSessionEpoch": epoch})
        assert len(response["Responses"][0]["Partitions"][0]["Records"]) == 10 * len(batch(100_000))
    assert stalled.metric(SHORTENED) > shortened
