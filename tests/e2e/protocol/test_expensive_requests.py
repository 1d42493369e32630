"""No request holds a network thread for long. The tests compare shares of CPU time, not durations."""

import contextlib
import gzip
import os
import pathlib
import re
import struct

import pytest
from clients import BROKER, ask, codec
from cluster import probe
from config_support import now, small_cluster
from group_support import Group

GZIP, SNAPPY, LZ4, ZSTD = 1, 2, 3, 4
MIB = 1 << 20
UNKNOWN_TOPIC, MESSAGE_TOO_LARGE, INVALID_REQUEST = 3, 10, 42


@pytest.fixture(scope="module")
def c():
    with small_cluster({"minikafka.front.threads": 1, "message.max.bytes": 8 * MIB}) as cluster:
        yield cluster


def cpu_ticks(directory):
    fields = (directory / "stat").read_text().rsplit(")", 1)[1].split()
    return int(fields[11]) + int(fields[12])


def ticks_of_other_threads(node):
    """The CPU time of each thread but the network threads, by thread id."""
    names = node.threads()
    return {
        thread: int(times.split()[0]) * os.sysconf("SC_CLK_TCK") / 1e9
        for thread, times in node.threads("schedstat").items()
        if names.get(thread) != "network"
    }


@contextlib.contextmanager
def off_the_network_thread(node):
    """Checks that other threads do most of the work. Yields a function that tells if there was enough.

    A network thread exits after a long poll, so its time is what the other threads leave unexplained.
    """
    process = pathlib.Path(f"/proc/{node.pid}")
    others_before = ticks_of_other_threads(node)
    before = cpu_ticks(process)
    others = {}

    def total():
        ticks = cpu_ticks(process) - before
        others.update(ticks_of_other_threads(node))
        return ticks

    yield lambda: total() >= 60
    spent = total()
    network = spent - sum(ticks - others_before.get(thread, 0) for thread, ticks in others.items())
    assert network < spent / 3


def peak_memory(node):
    return int(re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[1]) << 10


def zeros(kind, mebibytes):
    """A batch of one record whose value is zeros."""
    size = mebibytes * MIB - 1
    fields = b"\0\0\0" + codec.varint(-1) + codec.varint(size)
    # The last zero is the record's header count.
    head = codec.varint(len(fields) + size + 1) + fields
    if kind == GZIP:
        payload = gzip.compress(head) + gzip.compress(bytes(MIB)) * mebibytes
    elif kind == SNAPPY:
        block = (
            codec.uvarint(MIB) + b"\xfc" + struct.pack("<I", 63) + bytes(64) + b"\xfe\x01\0" * (MIB // 64 - 1)
        )
        payload = codec.compress(SNAPPY, head) + (struct.pack(">i", len(block)) + block) * mebibytes
    elif kind == LZ4:
        # One literal, a match of 65,530 bytes and five literals fill a block of 64 KiB.
        block = b"\x1f\0\x01\0" + b"\xff" * 256 + bytes([231]) + b"\x50" + bytes(5)
        blocks = (struct.pack("<I", len(block)) + block) * (mebibytes * 16)
        payload = codec.compress(LZ4, head)[:-4] + blocks + bytes(4)
    else:
        runs = [struct.pack("<I", 128 << 13 | 2 | last)[:3] + b"\0" for last in (0, 1)]
        frame = b"\x28\xb5\x2f\xfd\x00\x58" + runs[0] * (mebibytes * 8 - 1) + runs[1]
        payload = codec.compress(ZSTD, head) + frame
    return codec.batch(1, codec=kind, payload=payload, ts=now())


def produce_request(topic, batches):
    partitions = [{"Index": index, "Records": batch} for index, batch in enumerate(batches)]
    topics = [{"Name": topic, "PartitionData": partitions}]
    return {"TransactionalId": None, "Acks": 1, "TimeoutMs": 20000, "TopicData": topics}


def results(response):
    return response["Responses"][0]["PartitionResponses"]


def codes(node, topic, batches):
    return [it["ErrorCode"] for it in results(ask(node, "Produce", 9, produce_request(topic, batches)))]


@pytest.mark.parametrize("kind", [GZIP, SNAPPY, LZ4, ZSTD])
def test_a_compressed_batch_is_validated_as_a_stream_on_another_thread(c, topic, kind):
    broker, mebibytes = c.brokers[1], 40 if kind == SNAPPY else 120
    c.create(topic, [[1]])
    batch, before = zeros(kind, mebibytes), peak_memory(broker)
    with off_the_network_thread(broker) as enough:
        while not enough():
            assert codes(broker, topic, [batch]) == [0]
    assert peak_memory(broker) - before < 30 * MIB


def test_a_request_has_a_budget_and_keeps_its_place(c, topic):
    c.create(topic, [[1]] * 60)
    connection = probe.Conn(c.brokers[1].address(), 60)
    for batches in ([zeros(ZSTD, 120)] * 60, [codec.batch(ts=now())] * 3):
        connection.send("Produce", 9, produce_request(topic, batches))
    large, small = (results(connection.answer("Produce", 9)) for _ in range(2))
    assert [it["ErrorCode"] for it in large] == [0, 0] + [MESSAGE_TOO_LARGE] * 58
    assert "Send fewer of them" in large[2]["ErrorMessage"]
    assert [it["BaseOffset"] for it in small] == [1, 1, 0]


def test_recompression_runs_on_another_thread(c, topic):
    broker, batch = c.brokers[1], zeros(ZSTD, 4)
    c.create(topic, [[1]], compression_type="gzip")
    with off_the_network_thread(broker) as enough:
        while not enough():
            assert codes(broker, topic, [batch]) == [0]


@pytest.mark.parametrize("timestamp", [0, -3])
def test_a_search_by_time_runs_on_another_thread(c, topic, timestamp):
    broker = c.brokers[1]
    c.create(topic, [[1]])
    assert codes(broker, topic, [zeros(ZSTD, 60)]) == [0]
    request = {"ReplicaId": -1, "Topics": [{"Name": topic, "Partitions": [{"Timestamp": timestamp}]}]}
    with off_the_network_thread(broker) as enough:
        while not enough():
            assert ask(broker, "ListOffsets", 7, request)["Topics"][0]["Partitions"][0]["Offset"] == 0


def numbered(field, count):
    return [{field: index} for index in range(count)]


LARGE = {
    "Metadata": (9, {"Topics": [{"Name": f"n{n}"} for n in range(30_000)], "AllowAutoTopicCreation": False}),
    "Fetch": (12, {"Topics": [{"Topic": "none", "Partitions": numbered("Partition", 20_000)}]}),
    "Produce": (9, produce_request("none", [None] * 30_000)),
    "DescribeConfigs": (4, {"Resources": [{"ResourceType": BROKER, "ResourceName": "1"}] * 100}),
    "ElectLeaders": (2, {"ElectionType": 9, "TopicPartitions": [{"Partitions": list(range(15_000))}]}),
}


@pytest.mark.parametrize("api", LARGE)
def test_a_request_with_many_items_runs_on_another_thread(c, api):
    (version, body), key = LARGE[api], codec.BY_NAME[api]
    frame = codec.frame(codec.header(key, version, 1) + codec.body(key, version, body))
    connection = probe.Conn(c.brokers[1].address(), 60)
    with off_the_network_thread(c.brokers[1]) as enough:
        while not enough():
            connection.raw(frame)
            assert isinstance(connection.read(), bytes)


def test_a_group_that_has_become_expensive_is_served_on_other_threads():
    config = {"minikafka.front.threads": 1, "offsets.topic.replication.factor": 1}
    with small_cluster(config | {"offsets.topic.num.partitions": 1}) as c:
        group, members = Group(c), (f"m{n}" for n in range(1000))
        process = pathlib.Path(f"/proc/{group.node.pid}")
        join = {"RebalanceTimeoutMs": 60_000, "TopicPartitions": []}

        def ticks_to_join(topics):
            before, member = cpu_ticks(process), next(members)
            response = group.ask(
                "ConsumerGroupHeartbeat", 1, MemberId=member, SubscribedTopicNames=topics, **join
            )
            assert response["ErrorCode"] == 0
            return cpu_ticks(process) - before

        # Each join visits all subscriptions. They grow until that is slow on this machine.
        while ticks_to_join(["t"]) < 30:
            ticks_to_join([f"{n:x}" for n in range(100_000)])
        with off_the_network_thread(group.node) as enough:
            while not enough():
                ticks_to_join(["t"])


def test_repeated_topics_do_not_hold_the_controller(c):
    """Names that come twice cost about as much as names that come once. A search for each would be quadratic."""
    controller = pathlib.Path(f"/proc/{c.controllers[101].pid}")
    names = [f"n{n}" for n in range(75_000)]

    def ticks_to_refuse(topics, code):
        before = cpu_ticks(controller)
        response = ask(c.brokers[1], "DeleteTopics", 5, {"TopicNames": topics, "TimeoutMs": 20000})
        assert [it["ErrorCode"] for it in response["Responses"]] == [code] * len(names)
        return cpu_ticks(controller) - before

    once = ticks_to_refuse(names, UNKNOWN_TOPIC)
    twice = ticks_to_refuse([name for name in names for _ in range(2)], INVALID_REQUEST)
    # An optimised controller needs only a few ticks, so allow for their rounding.
    assert twice < 10 * (once + 2)


def test_a_small_request_cannot_cause_a_huge_response(c):
    broker = c.brokers[1]
    resources = [{"ResourceType": BROKER, "ResourceName": "0" * n + "1"} for n in range(150)]
    resources = [{**it, "ConfigurationKeys": ["node.id"]} for it in resources]
    described = ask(broker, "DescribeConfigs", 4, {"Resources": resources})["Results"]
    assert [it["ErrorCode"] for it in described] == [0] * 101 + [INVALID_REQUEST] * 49
    request = {"Topics": [{"Topic": "n" * MIB, "Partitions": list(range(1000))}]}
    assert probe.Conn(broker.address()).call("DescribeLogDirs", 2, request) == "closed"
    # Decoded, these names would take ten times their size.
    names = codec.uvarint(3_000_001) + b"\x04abc\0" * 3_000_000 + b"\0\0\0\0"
    connection = probe.Conn(broker.address())
    connection.raw(codec.frame(codec.header(3, 9, 1) + names))
    assert connection.read() == "closed"


def test_a_fetch_session_cannot_grow_without_bounds(c):
    def fetch(session, epoch, first, count):
        partitions = [{"Partition": index} for index in range(first, first + count)]
        topics = [{"Topic": "n" * 2560, "Partitions": partitions}]
        response = ask(
            c.brokers[1], "Fetch", 12, {"SessionId": session, "SessionEpoch": epoch, "Topics": topics}
        )
        return response["ErrorCode"], response["SessionId"]

    # Each partition of this long name counts as eleven.
    assert fetch(0, 0, 0, 2000) == (0, 0)
    _, session = fetch(0, 0, 0, 1000)
    assert [fetch(session, 1, 1000, 500), fetch(session, 2, 1500, 500)] == [(0, session), (70, 0)]
