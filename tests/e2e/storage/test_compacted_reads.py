"""What consumers receive from logs with empty batches, whether this build or a release compacted them."""

import contextlib
import subprocess
import threading
import time

import compacted_logs
import confluent_kafka
import programs
import pytest
from clients import ask, codec, produce_all
from cluster import probe
from compacted_logs import CURRENT_LOGS, LOGS, CompactedLog
from config_support import HOUR, Log
from group_support import Group
from metrics import Metrics
from waiting import wait

CONTROL_BIT = 0x20
READ_UNCOMMITTED, READ_COMMITTED = 0, 1


@contextlib.contextmanager
def released_cluster(directory):
    subprocess.run(["tar", "xzf", compacted_logs.ARCHIVE, "-C", directory], check=True)
    with compacted_logs.cluster(directory) as c:
        c.logs = LOGS
        await_replicas(c)
        yield c


def await_replicas(c):
    def serve(topic):
        ends = [fetch_response(node, topic, 0)["HighWatermark"] for node in replicas(c)]
        return ends == [LOGS[topic].end] * 2 and c.partition(topic)["isr"] == [1, 2]

    wait("both replicas serve every log", lambda: all(map(serve, LOGS)))


@pytest.fixture(scope="module")
def c():
    with compacted_logs.cluster() as running:
        running.logs = CURRENT_LOGS
        compacted_logs.write(running, CURRENT_LOGS)
        await_replicas(running)
        yield running


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    with released_cluster(tmp_path_factory.mktemp("released")) as running:
        yield running


@pytest.fixture(params=["c", "released"])
def either(request):
    return request.getfixturevalue(request.param)


def replicas(c):
    return c.brokers[1], c.brokers[2]


def leader(c, topic):
    return c.brokers[c.partition(topic)["leader"]]


def fetch_response(node, topic, offset, max_bytes=1 << 20, **fields):
    partition = {"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": max_bytes}
    request = {"SessionEpoch": -1, "Topics": [{"Topic": topic, "Partitions": [partition]}], **fields}
    return ask(node, "Fetch", 11, request)["Responses"][0]["Partitions"][0]


def fetch(*arguments, **fields):
    """The offset of each batch, and whether it holds a record, a marker or nothing."""
    response = fetch_response(*arguments, **fields)
    assert response["ErrorCode"] == 0
    batches = codec.batches(response["Records"])
    assert all(batch["crcOk"] for batch in batches)
    kinds = ["record", "marker"]
    return [
        (it["base"], kinds[bool(it["attributes"] & CONTROL_BIT)] if it["count"] else "empty")
        for it in batches
    ]


def expected_batches(log):
    last = {
        "!": [(log.end - 1, "marker")],
        "K": [] if log.end - 1 in log.offsets else [(log.end - 1, "empty")],
    }
    markers = [(offset, "marker") for offset in log.markers]
    return [(offset, "record") for offset in log.offsets] + markers + last.get(log.script[-1], [])


@pytest.mark.mostly_slow
@pytest.mark.parametrize("topic", LOGS)
def test_every_fetch_starts_with_the_next_record(either, topic):
    log = either.logs[topic]
    for offset in range(log.end):
        expected = [batch for batch in expected_batches(log) if batch[0] >= offset]
        for node in replicas(either):
            for isolation in (READ_UNCOMMITTED, READ_COMMITTED):
                for max_bytes in (1, 130, 1 << 20):
                    batches = fetch(node, topic, offset, max_bytes, IsolationLevel=isolation)
                    assert batches and batches == expected[: len(batches)], (offset, node, max_bytes)


@pytest.mark.mostly_slow
@pytest.mark.parametrize("isolation", ["read_uncommitted", "read_committed"])
def test_librdkafka_reaches_the_end(either, isolation):
    config = {"bootstrap.servers": either.bootstrap, "group.id": "unused", "isolation.level": isolation}
    config |= {"enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    received, ends = {topic: [] for topic in LOGS}, {}
    with contextlib.closing(confluent_kafka.Consumer(config)) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0) for topic in LOGS])
        while len(ends) < len(LOGS):
            record = consumer.poll(60)
            if record.error():
                assert record.error().code() == confluent_kafka.KafkaError._PARTITION_EOF
                ends[record.topic()] = record.offset()
            else:
                received[record.topic()].append(record.offset())
        positions = {it.topic: it.offset for it in consumer.position(consumer.assignment())}
    assert received == {topic: log.offsets for topic, log in either.logs.items()}
    assert ends == {topic: log.end for topic, log in LOGS.items()}
    # The position advances only over records and markers.
    assert positions == ends | {"expired-tombstone": received["expired-tombstone"][-1] + 1}


@pytest.mark.mostly_slow
def test_list_offsets_finds_only_records(either):
    def lookup(topic, timestamp):
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Timestamp": timestamp}]}]
        response = ask(leader(either, topic), "ListOffsets", 7, {"ReplicaId": -1, "Topics": topics})
        return response["Topics"][0]["Partitions"][0]["Offset"]

    for topic, log in LOGS.items():
        stored = compacted_logs.stored_batches(leader(either, topic), topic)
        records = [(batch["base"], batch["maxTs"]) for batch in stored if batch["count"]]
        for timestamp in {batch["maxTs"] for batch in stored}:
            assert lookup(topic, timestamp) == next((at for at, time in records if time >= timestamp), -1)
        newest, _ = max(records, key=lambda record: record[1])
        assert [lookup(topic, spec) for spec in (-2, -1, -3)] == [0, log.end, newest]


def test_read_committed_reaches_an_open_transaction_behind_empty_batches(c, topic):
    with contextlib.closing(probe.Ctx(c.addresses(), topic)) as context:
        compacted_logs.run_script(context, topic, CompactedLog("ak|K|[b", []))
    compacted_logs.await_compaction(c, topic, [0, 3])
    for node in replicas(c):
        assert fetch(node, topic, 1, IsolationLevel=READ_COMMITTED) == [(2, "empty")]
        assert fetch(node, topic, 1, IsolationLevel=READ_UNCOMMITTED) == [(3, "record")]


def test_a_partition_that_does_not_fit_the_response_gets_no_empty_batch(c):
    partitions = [{"Partition": 0, "FetchOffset": 1, "PartitionMaxBytes": 70}]
    topics = [{"Topic": topic, "Partitions": partitions} for topic in ("segment-end", "producer-state")]
    responses = ask(c.brokers[1], "Fetch", 11, {"SessionEpoch": -1, "Topics": topics})["Responses"]
    batches = [codec.batches(response["Partitions"][0]["Records"]) for response in responses]
    assert [[batch["base"] for batch in each] for each in batches] == [[2], []]


def test_an_empty_batch_alone_does_not_end_the_wait(released):
    started = time.monotonic()
    assert fetch(released.brokers[1], "expired-tombstone", 3, MinBytes=1, MaxWaitMs=200) == [(4, "empty")]
    assert time.monotonic() - started > 0.2


def test_a_fetch_does_not_wait_for_bytes_that_the_log_already_has(c):
    log = Log(c, {"segment.ms": HOUR})
    for age in (2 * HOUR, 0, 0, 0):
        log.append(age=age)
    wait_long = {"MinBytes": 200, "MaxWaitMs": HOUR}
    assert fetch(log.broker, log.name, 0, **wait_long) == [(0, "record")]
    assert fetch(log.broker, log.name, 1, 200, **wait_long) == [(1, "record"), (2, "record")]


def kafkajs(c):
    for topic in LOGS:
        wait("a commit", lambda topic=topic: Group(c, "kafkajs").commit(topic, 0) == 0)
    return [*programs.kafkajs().command, c.bootstrap, "kafkajs", ",".join(LOGS)]


def kafka_go(c):
    return [*programs.go("kafka-go", "read").command, c.bootstrap, *LOGS]


@pytest.mark.slow
@pytest.mark.parametrize("client", [kafkajs, kafka_go])
def test_a_client_that_cannot_skip_empty_batches_receives_each_record_once(client, tmp_path):
    lines, expected = [], {topic: list(log.offsets) for topic, log in LOGS.items()}

    def received_all():
        values = [line.decode(errors="replace").split() for line in lines[:1000]]
        received = {topic: [int(it[1]) for it in values if it[:1] == [topic]] for topic in LOGS}
        assert received == expected
        return True

    def fetches(topic):
        name = "kafka_server_brokertopicmetrics_totalfetchrequests_total"
        return Metrics(leader(c, topic))(name, topic=topic)

    def collect():
        for line in process.stdout:
            lines.append(line)  # noqa: PERF402 (another thread reads the list meanwhile)

    with released_cluster(tmp_path) as c, subprocess.Popen(client(c), stdout=subprocess.PIPE) as process:
        collector = threading.Thread(target=collect)
        collector.start()
        try:
            wait("the remaining records", received_all)
            before = fetches("expired-tombstone")
            wait("fetches at the empty end", lambda: fetches("expired-tombstone") >= before + 2)
            for topic, log in LOGS.items():
                produce_all(c.bootstrap, topic, [f"{topic} {log.end}"], key="new")
                expected[topic].append(log.end)
            wait("the new records", received_all)
        finally:
            process.kill()
            collector.join()
