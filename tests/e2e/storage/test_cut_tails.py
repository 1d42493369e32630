"""The tail that a follower keeps of a cut neither outlives its records nor holds up other partitions."""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

import barrier
from clients import TOPIC, Raw, ask, configure, produce_all
from cluster import LAB, Cluster, eventually
from confluent_kafka import Producer
from damaged_logs import start
from disk_faults import failing_calls
from isolation import require
from waiting import wait

PARTITIONS = 24
PAYLOAD = b"to-be-erased"
CONFIG = {
    "auto.leader.rebalance.enable": "false",
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 500,
    "log.segment.delete.delay.ms": 0,
}


@contextlib.contextmanager
def load(c, topic):
    """Writes with acks=all, and requires that every record is acknowledged."""
    producer = Producer(
        {"bootstrap.servers": c.bootstrap, "enable.idempotence": True, "linger.ms": 0, "log_level": 0}
    )
    errors, stop = set(), threading.Event()

    def work():
        for partition in itertools.cycle(range(PARTITIONS)):
            producer.produce(
                topic,
                PAYLOAD,
                partition=partition,
                on_delivery=lambda error, _: errors.add(error and error.name()),
            )
            producer.poll(0.01 if len(producer) > 2000 else 0)
            if stop.is_set():
                return producer.flush(60)

    with ThreadPoolExecutor() as pool:
        unsent = pool.submit(work)
        try:
            yield
        finally:
            stop.set()
    assert (unsent.result(), errors) == (0, {None})


def files_with(c, payload):
    found = []
    for path in c.data.glob("broker-*/**/*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            if "index" not in path.suffix and payload in path.read_bytes():
                found.append(path)
    return found


def test_no_file_holds_a_deleted_record_after_a_rolling_restart():
    with Cluster("--controllers=1", config=CONFIG) as c:
        c.create("t", [[1, 2, 3], [2, 3, 1], [3, 1, 2]] * (PARTITIONS // 3), min_insync_replicas=2)

        def restart_all():
            for broker in c.brokers.values():
                broker.stop()
                start(broker)
                barrier.await_replicas(c, in_sync=True)
            return list(c.data.rglob("*.unconfirmed.torn"))

        with load(c, "t"):
            tails = eventually("a restart has left a tail", restart_all, 120)
        assert set(tails) <= set(files_with(c, PAYLOAD))

        # As in Kafka, DeleteRecords leaves the active segment, so another one has to begin.
        assert configure(c.brokers[1], TOPIC, "t", segment_ms=1)[0] == 0
        barrier.await_metadata(c)
        for index in range(PARTITIONS):
            [(_, _, end)] = produce_all(c.bootstrap, "t", [b"stays"], partition=index)
            topics = [{"Name": "t", "Partitions": [{"PartitionIndex": index, "Offset": end}]}]
            leader = c.brokers[c.partition("t", index)["leader"]]
            response = ask(leader, "DeleteRecords", 2, {"Topics": topics, "TimeoutMs": 20000})
            assert response["Topics"][0]["Partitions"][0]["ErrorCode"] == 0

        def holds_payload_in_a_segment():
            return any(".log" in path.suffixes for path in files_with(c, PAYLOAD))

        wait("the segments are gone", lambda: not holds_payload_in_a_segment())
        assert files_with(c, PAYLOAD) == []
        logs = "".join(broker.log() for broker in c.brokers.values())
        assert all(f"Deleted {tail}, because it is below the log start offset" in logs for tail in tails)


def test_tails_that_are_slow_to_sync_hold_up_no_other_partition():
    require("strace")
    # With a long lag, no write succeeds by a smaller ISR.
    timers = LAB | {"broker.session.timeout.ms": 6000, "replica.lag.time.max.ms": 600_000}
    with Cluster(
        "--controllers=1", "--brokers=2", timers=timers, config=CONFIG | {"num.replica.fetchers": 1}
    ) as c:
        first, second = c.brokers[1], c.brokers[2]
        c.create("cut", [[1, 2]] * PARTITIONS, min_insync_replicas=1)
        c.create("other", [[2, 1]], min_insync_replicas=2)

        # Broker 2 takes over without the last records of broker 1, which are more than its fetches in flight.
        second.pause()
        with contextlib.closing(Raw(first)) as raw:
            for index in list(range(PARTITIONS)) * 20:
                assert raw.produce("cut", b"uncommitted", index, acks=1)[0] == 0
        first.pause()
        second.go_on()

        def states():
            return [c.state("cut", index, 2) for index in range(PARTITIONS)]

        wait("broker 2 leads", lambda: all(it["role"] == "leader" for it in states()))
        tails = [
            first.data / f"cut-{it['partition']}" / f"{it['log_end_offset']:020}.0.unconfirmed.torn"
            for it in states()
        ]

        with (
            failing_calls(first, tails, "fsync,fdatasync", "delay_enter=600s"),
            contextlib.closing(Raw(second)) as raw,
        ):
            first.go_on()
            wait("it keeps a tail", lambda: any(it.exists() for it in tails))
            wait("the other topic is replicated", lambda: raw.produce("other", b"new")[0] == 0)
            # A fetcher that cuts a log itself meets one more of them with each round.
            assert {raw.produce("other", b"new", timeout=14_000)[0] for _ in range(2 * PARTITIONS)} == {0}
            wait("no cut waits for those that hang", lambda: all(it.exists() for it in tails))
        barrier.await_replicas(c, in_sync=True)
