"""An internal topic that fills a disk is compacted, although all of it is in the active segment."""

import contextlib
import time

import disk_faults
import pytest
from clients import Raw
from cluster import eventually, probe
from standalone import Standalone

# isort: split
from cases_transactions import Producer

CONFIG = {
    "log.cleaner.backoff.ms": 3_600_000,
    "offset.metadata.max.bytes": 30_000,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
}
# The latest records of all keys are larger than the smallest reserve.
KEYS, PADDING = 10, "x" * 30_000


def commit(producer, number, keys=KEYS):
    partitions = [{"PartitionIndex": 0, "CommittedOffset": number, "CommittedMetadata": PADDING}]
    request = {"GroupId": f"g{number % keys}", "Topics": [{"Name": "t", "Partitions": partitions}]}
    return producer.ask("OffsetCommit", 8, request, group=True)["Topics"][0]["Partitions"][0]["ErrorCode"]


def initialize(producer, number):
    request = {"TransactionalId": f"{number % KEYS}{PADDING}", "TransactionTimeoutMs": 1000}
    return producer.ask("InitProducerId", 4, request)["ErrorCode"]


@pytest.mark.mostly_slow
@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize(("write", "opens_first"), [(commit, False), (commit, True), (initialize, False)])
def test_writes_resume_without_an_operator(tmp_path, write, opens_first, restarts):
    with Standalone(tmp_path) as c, contextlib.ExitStack() as stack:

        def connect():
            return stack.enter_context(contextlib.closing(probe.Ctx([(2, broker.address())], "full")))

        c.add("controller")
        broker = c.add("broker", CONFIG)
        c.create("t", [[2]])
        producer = Producer(connect(), True, probe.Topic("t", None, 1))
        # An aborted transaction needs its index written, and an open one needs space to end.
        assert producer.commit_offset(1)["ErrorCode"] == producer.end(False)["ErrorCode"] == 0
        assert not opens_first or producer.commit_offset(2)["ErrorCode"] == 0
        assert [write(producer, number) for number in range(80)] == [0] * 80
        assert opens_first or producer.commit_offset(2)["ErrorCode"] == 0
        reserve = broker.data / "minikafka-reserve"
        eventually("the reserve has grown", lambda: reserve.stat().st_size > 2 << 20, 30)
        if restarts:
            broker.kill()
        disk_faults.limit(broker, free=0)
        if restarts:
            broker.start()
            broker.ready()
            producer.x = connect()
        eventually("the coordinator writes", lambda: write(producer, 80) == 0, 30)
        with contextlib.closing(Raw(broker)) as raw:
            eventually("another topic has space", lambda: raw.produce("t", b"x" * 900_000)[0] == 0, 30)
        assert producer.end(True)["ErrorCode"] == 0
        eventually("the transaction has its effect", lambda: producer.offset()["CommittedOffset"] == 2, 30)


def test_the_reserve_for_compaction_does_not_fill_the_disk(tmp_path):
    with Standalone(tmp_path) as c:
        c.add("controller")
        broker = c.add("broker", CONFIG)
        c.create("t", [[2]])
        with contextlib.closing(probe.Ctx([(2, broker.address())], "full")) as context:
            producer = Producer(context, True, probe.Topic("t", None, 1))
            assert producer.commit_offset(1)["ErrorCode"] == producer.end(True)["ErrorCode"] == 0
            assert [commit(producer, number) for number in range(60)] == [0] * 60
            reserve = broker.data / "minikafka-reserve"
            eventually("the reserve has grown", lambda: reserve.stat().st_size > 1 << 20, 30)
            # The log passes 2 MiB, for which the reserve would take another MiB.
            disk_faults.limit(broker, free=1_200_000)
            for number in range(20):
                assert commit(producer, number) == 0
                time.sleep(0.1)
        assert not [it for it in c.kinds(broker) if it["kind"] == "storage_unavailable"]


def test_a_reserve_that_cannot_double_grows_in_part(tmp_path):
    with Standalone(tmp_path) as c:
        c.add("controller")
        broker = c.add("broker", CONFIG)
        c.create("t", [[2]])
        with contextlib.closing(probe.Ctx([(2, broker.address())], "full")) as context:
            producer = Producer(context, True, probe.Topic("t", None, 1))
            assert producer.commit_offset(1)["ErrorCode"] == producer.end(True)["ErrorCode"] == 0
            reserve = broker.data / "minikafka-reserve"
            # The latest records of 45 keys need more than the first MiB of the reserve.
            assert [commit(producer, number, 45) for number in range(60)] == [0] * 60
            eventually("the reserve has grown", lambda: reserve.stat().st_size > 1 << 20, 30)
            disk_faults.limit(broker, free=1_900_000)
            assert [commit(producer, number, 45) for number in range(60, 72)] == [0] * 12
            eventually("it has grown again", lambda: reserve.stat().st_size > 3 << 19, 30)
            for number in range(72, 150):
                eventually("the commit", lambda number=number: commit(producer, number, 45) == 0, 30)
