"""More hung files than a pool has threads hold up no other partition, and a slow disk gets no more threads."""

import contextlib
import os
import re

import barrier
import pytest
from clients import TOPIC, Raw, ask, codec, configure, produce_all, read_all
from cluster import LAB, Cluster
from config_support import now
from disk_faults import WRITES, failing_calls
from isolation import require
from runner import minikafka
from stalled_writes import Pipeline
from waiting import wait

FOREVER = "delay_enter=3600s"
READS = "pread64,preadv"
# No operation times out, so whatever succeeds has not waited for a file.
TIMERS = {
    "broker.heartbeat.interval.ms": 200,
    "broker.session.timeout.ms": 600_000,
    "replica.lag.time.max.ms": 600_000,
}
CONFIG = {
    "auto.leader.rebalance.enable": "false",
    "log.flush.offset.checkpoint.interval.ms": 200,
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 200,
    "log.segment.delete.delay.ms": 0,
    "minikafka.log.scrub.bytes.per.second": 0,
    "num.replica.fetchers": 1,
    "replica.high.watermark.checkpoint.interval.ms": 200,
}


@contextlib.contextmanager
def cluster(hung, replicas=(1,), **config):
    """The topic `hung` has that many partitions, and `other` has one."""
    require("strace")
    with Cluster("--controllers=1", f"--brokers={len(replicas)}", timers=TIMERS, config=CONFIG) as c:
        c.create("hung", [list(replicas)] * hung, **config)
        c.create("other", [list(replicas)], **config)
        yield c


def files(broker, name=f"{0:020}.log"):
    """The file of this name in each partition of `hung`."""
    return [directory / name for directory in broker.data.glob("hung-*")]


def write(c, topic, partitions=1, acks=-1, at=1, value=b"v"):
    with contextlib.closing(Raw(c.brokers[at], 60)) as raw:
        for index in range(partitions):
            assert raw.produce(topic, value, index, acks=acks, timeout=50_000)[0] == 0


def start_writes(c, stack, partitions):
    """Sends a write to each partition of `hung`, and returns the connection on which the response comes."""
    pipeline = stack.enter_context(Pipeline(c))
    records = codec.batch(1, ts=now())
    data = [
        {"Name": "hung", "PartitionData": [{"Index": it, "Records": records} for it in range(partitions)]}
    ]
    request = {"TransactionalId": None, "Acks": -1, "TimeoutMs": 60_000, "TopicData": data}
    pipeline.connection.send("Produce", 8, request)
    return pipeline


def await_calls(trace, count):
    wait(f"{count} calls have started", lambda: trace.read_text().count("(") >= count)


def test_syncs_that_writes_wait_for():
    with cluster(40, flush_messages=1) as c, contextlib.ExitStack() as stack:
        trace = stack.enter_context(failing_calls(c.brokers[1], files(c.brokers[1]), "fdatasync", FOREVER))
        start_writes(c, stack, 40)
        await_calls(trace, 16)
        write(c, "other")


@pytest.mark.slow
def test_a_disk_that_is_slow_as_a_whole_gets_no_more_syncs_at_once():
    with cluster(40, flush_messages=1) as c, contextlib.ExitStack() as stack:
        # The first write to a log also syncs its directory, one log after another.
        write(c, "hung", 40)
        with failing_calls(c.brokers[1], None, "fsync,fdatasync", "delay_enter=700ms") as trace:
            assert start_writes(c, stack, 40).codes(1) == [0]
        running = most = 0
        for line in trace.read_text().splitlines():
            running += line.count("<unfinished") - line.count("resumed>")
            most = max(most, running)
        # The probe and the checkpoints sync too.
        assert 15 <= most <= 20


@pytest.mark.slow
def test_background_syncs():
    with cluster(20) as c:
        broker = c.brokers[1]
        write(c, "hung", 20)
        with failing_calls(broker, files(broker), "fdatasync", FOREVER) as trace:
            assert configure(broker, TOPIC, "hung", segment_ms=1)[0] == 0
            assert configure(broker, TOPIC, "other", segment_ms=1)[0] == 0
            barrier.await_metadata(c)
            write(c, "hung", 20)
            await_calls(trace, 16)

            def is_synced():
                write(c, "other")
                checkpoint = (broker.data / "recovery-point-offset-checkpoint").read_text()
                return re.search(r"(?m)^other 0 [1-9]", checkpoint)

            wait("the other log is synced", is_synced)


@pytest.mark.slow
def test_removals():
    with cluster(20) as c:
        broker = c.brokers[1]
        write(c, "hung", 20)
        write(c, "other")
        with failing_calls(
            broker, files(broker, f"{0:020}.log.deleted"), "unlink,unlinkat", FOREVER
        ) as trace:
            assert configure(broker, TOPIC, "hung", retention_ms=1)[0] == 0
            await_calls(trace, 16)
            assert configure(broker, TOPIC, "other", retention_ms=1)[0] == 0
            wait("the segment is gone", lambda: not list(broker.data.glob(f"other-0/{0:020}.log*")))


@pytest.mark.slow
def test_maintenance_ticks():
    with cluster(20, segment_bytes=1 << 20) as c:
        broker = c.brokers[1]
        with failing_calls(broker, files(broker, "prepared.log"), "open,openat", FOREVER) as trace:
            # Once a segment is half full, a tick creates the next one's file.
            write(c, "hung", 20, value=bytes(600_000))
            await_calls(trace, 16)
            write(c, "other")
            checkpoint = broker.data / "replication-offset-checkpoint"
            wait("checkpoints go on", lambda: "other 0 1" in checkpoint.read_text())


def test_epoch_checkpoints():
    with cluster(12, replicas=(1, 2), min_insync_replicas=1) as c:
        second = c.brokers[2]
        with failing_calls(second, files(second, "leader-epoch-checkpoint.tmp"), WRITES, FOREVER) as trace:
            c.brokers[1].stop()
            await_calls(trace, 12)
            write(c, "other", at=2)


@pytest.mark.slow
def test_appends_of_a_follower():
    with cluster(10, replicas=(1, 2), min_insync_replicas=2) as c:
        write(c, "hung", 10)
        with failing_calls(c.brokers[2], files(c.brokers[2]), WRITES, FOREVER) as trace:
            write(c, "hung", 10, acks=1)
            await_calls(trace, 9)
            write(c, "other")


@pytest.mark.slow
def test_reads_for_a_follower():
    with cluster(20, replicas=(1, 2), min_insync_replicas=1) as c:
        c.brokers[2].stop()
        write(c, "hung", 20)
        with failing_calls(c.brokers[1], files(c.brokers[1]), READS, FOREVER) as trace:
            c.brokers[2].start()
            await_calls(trace, 17)
            wait("the other topic is in sync", lambda: c.partition("other")["isr"] == [1, 2])
            write(c, "other")


def test_expensive_requests():
    def describe_producers(topic):
        return "DescribeProducers", 0, {"Topics": [{"Name": topic, "PartitionIndexes": [0]}]}

    with cluster(1) as c, contextlib.ExitStack() as stack:
        broker = c.brokers[1]
        trace = stack.enter_context(failing_calls(broker, files(broker), WRITES, FOREVER))
        start_writes(c, stack, 1)
        await_calls(trace, 1)
        # Each of these has a worker while it waits for the replica.
        for _ in range(2 * max(os.cpu_count(), 4)):
            stack.enter_context(Pipeline(c)).connection.send(*describe_producers("hung"))
        for _ in range(10):
            assert ask(broker, *describe_producers("other"))["Topics"][0]["Partitions"][0]["ErrorCode"] == 0


def test_retention_passes_over_a_hung_rename():
    with cluster(1) as c:
        broker = c.brokers[1]
        write(c, "hung")
        write(c, "other")
        with failing_calls(broker, files(broker), "rename,renameat,renameat2", FOREVER) as trace:
            assert configure(broker, TOPIC, "hung", retention_ms=1)[0] == 0
            await_calls(trace, 1)
            assert configure(broker, TOPIC, "other", retention_ms=1)[0] == 0
            wait("the segment is gone", lambda: not list(broker.data.glob(f"other-0/{0:020}.log*")))


@pytest.mark.slow
def test_compaction_passes_over_a_hung_file():
    require("strace")
    compacted = {"cleanup_policy": "compact", "segment_ms": 1, "min_cleanable_dirty_ratio": 0}
    with Cluster("--controllers=1", "--brokers=1", timers=LAB, config={"log.cleaner.backoff.ms": 100}) as c:
        broker = c.brokers[1]

        def overwrite(topic):
            for value in (b"a", b"b", b"c"):
                assert not produce_all(c.bootstrap, topic, [value], key=b"k")[0][1]

        c.create("hung", [[1]], **compacted)
        c.create("other", [[1]], **compacted)
        with failing_calls(broker, files(broker, "cleaned.tmp"), "openat", FOREVER) as trace:
            overwrite("hung")
            await_calls(trace, 1)
            overwrite("other")
            wait("the other log is compacted", lambda: read_all(c.bootstrap, "other")[0][0] > 0)


def create_large_topic(c, replicas):
    """Starts to create 1,000 partitions on these brokers."""
    assignments = [{"PartitionIndex": it, "BrokerIds": replicas} for it in range(1000)]
    topic = {"Name": "large", "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": assignments}
    created = ask(c.brokers[1], "CreateTopics", 7, {"Topics": [topic | {"Configs": []}], "timeoutMs": 30_000})
    assert not created["Topics"][0]["ErrorCode"]


def count_large_logs(broker):
    return len(list(broker.data.glob("large-*/partition.metadata")))


@pytest.mark.slow
@pytest.mark.parametrize(("condition", "replicas"), [("healthy", [1, 2]), ("leader large", [2, 1])])
def test_wait_waits_for_the_logs_of_created_topics(condition, replicas):
    with cluster(1, replicas=(1, 2)) as c:
        slow = c.brokers[2]
        with failing_calls(slow, None, "mkdir,mkdirat", "delay_enter=20ms"):
            create_large_topic(c, replicas)
            minikafka(f"wait {condition} --timeout 120s", bootstrap=c.bootstrap)
            assert count_large_logs(slow) == 1000


@pytest.mark.slow
def test_a_failover_does_not_wait_for_the_logs_of_a_large_topic():
    with cluster(1, replicas=(1, 2), min_insync_replicas=1) as c:
        slow = c.brokers[2]
        with failing_calls(slow, None, "mkdir,mkdirat", "delay_enter=100ms") as trace:
            create_large_topic(c, [2])
            await_calls(trace, 1)
            c.brokers[1].stop()
            wait("broker 2 takes a write", lambda: write(c, "other", at=2) is None)
            assert count_large_logs(slow) < 1000
        wait("it creates the others", lambda: count_large_logs(slow) == 1000)


@pytest.mark.slow
def test_clients_see_a_large_topic_before_all_its_logs_exist():
    with cluster(1) as c:
        broker = c.brokers[1]

        def listed():
            topics = ask(broker, "Metadata", 12, {"Topics": None})["Topics"]
            return [len(it["Partitions"]) for it in topics if it["Name"] == "large"]

        with failing_calls(broker, None, "mkdir,mkdirat", "delay_enter=100ms"):
            create_large_topic(c, [1])
            assert wait("the topic is listed", listed) == [1000]
            assert count_large_logs(broker) < 1000
        assert not produce_all(c.bootstrap, "large", [b"a"], partition=999)[0][1]
