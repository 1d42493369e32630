"""What read_committed consumers get from a replica that has copied a compacted log."""

import shutil

import pytest
from barrier import await_replicas
from clients import BROKER, TOPIC, configure, read_all, reassign
from cluster import eventually
from config_support import DAY, Log, restart, small_cluster, wait
from confluent_kafka import Producer
from stored_batches import stored

CONFIG = {
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 3,
    "transaction.state.log.min.isr": 1,
    "log.cleaner.backoff.ms": 20,
    "replica.fetch.max.bytes": 10_000,
}
EAGER = {"cleanup.policy": "compact", "max.compaction.lag.ms": 1, "delete.retention.ms": 1}
ABORTED_RECORDS = 40


@pytest.fixture
def c():
    with small_cluster(CONFIG, brokers=3) as running:
        yield running


class Writer:
    """A transactional producer that writes one batch for each record, whose value begins with its key."""

    def __init__(self, log):
        self.topic = log.name
        config = {"bootstrap.servers": log.cluster.bootstrap, "transactional.id": log.name, "linger.ms": 0}
        self.client = Producer(config)
        self.client.init_transactions(60)
        self.client.list_topics(log.name, 60)

    def write(self, keys, padding=0, commit=True):
        self.client.begin_transaction()
        for key in keys:
            self.client.produce(self.topic, key + b" " * padding, key=key, partition=0)
            assert self.client.flush(60) == 0
        if commit:
            self.client.commit_transaction(60)
        else:
            self.client.abort_transaction(60)

    def cause_rounds_until(self, what, condition):
        """Keeps the log dirty, because a marker gets its delete horizon one round after its records have gone."""

        def after_a_write():
            self.write([b"filler"])
            return condition()

        eventually(what, after_a_write, 60, every=0.1)


def committed(log):
    return {value.strip() for _, value in read_all(log.cluster.bootstrap, log.name)} - {b"filler"}


def await_isr(log, isr):
    eventually(f"the ISR is {isr}", lambda: sorted(log.cluster.partition(log.name)["isr"]) == isr, 60)
    await_replicas(log.cluster, log.name)


@pytest.mark.mostly_slow
@pytest.mark.parametrize("cause", ["reassignment", "replaced disk", "replaced disk and a crash"])
def test_a_copy_from_two_leaders_shows_no_aborted_record(c, cause):
    first, second, copier = c.brokers.values()
    restart(first, {"log.cleaner.enable": "false"})
    replicas = (1, 2) if cause == "reassignment" else (1, 2, 3)
    log = Log(c, EAGER | {"follower.replication.throttled.replicas": "0:3"}, replicas)
    writer = Writer(log)
    writer.write([b"aborted"] * ABORTED_RECORDS, padding=10_000, commit=False)
    writer.write([b"a"])
    wait("the transactions have ended", lambda: log.state(2)["last_stable_offset"] == ABORTED_RECORDS + 3)
    writer.cause_rounds_until("broker 2 lacks the marker", lambda: stored(log, second)[0] > ABORTED_RECORDS)

    assert configure(copier, BROKER, "3", follower_replication_throttled_rate=1000)[0] == 0
    if cause == "reassignment":
        assert reassign(first, log.name, [1, 2, 3]) == 0
    else:
        copier.stop()
        shutil.rmtree(copier.data)
        copier.data.mkdir()
        copier.start()
        copier.ready()
    wait("the copy has begun", lambda: 0 < log.state(3).get("log_end_offset", 0) < ABORTED_RECORDS)

    if "crash" in cause:
        copier.kill()
    first.stop()
    if "crash" in cause:
        copier.start()
        copier.ready()
    assert configure(second, TOPIC, log.name, follower_replication_throttled_replicas=None) == (0, None)
    eventually("the copy is in sync", lambda: 3 in c.partition(log.name, at=2)["isr"], 60)

    second.stop()
    assert committed(log) == {b"a"}


def test_a_leftover_transaction_index_hides_no_committed_record(c):
    node = c.brokers[2]
    restart(c.brokers[1], {"log.cleaner.max.compaction.lag.ms": 1})
    log = Log(c, {"cleanup.policy": "compact", "delete.retention.ms": 1}, (1, 2))
    writer = Writer(log)
    writer.write([b"a"])
    writer.write([b"aborted"], commit=False)
    writer.write([b"b"])
    writer.cause_rounds_until("broker 1 lacks the first ABORT marker", lambda: stored(log)[:3] == [0, 1, 4])

    log.alter(TOPIC, log.name, {"delete.retention.ms": DAY})
    wait(
        "the last marker is written",
        lambda: log.state()["last_stable_offset"] == log.state()["log_end_offset"],
    )
    record = log.state()["log_end_offset"]
    writer.write([b"aborted"], commit=False)
    writer.cause_rounds_until(
        "only the second ABORT marker is left",
        lambda: {record, record + 1} & set(stored(log)) == {record + 1},
    )

    # Broker 2 has all records in one segment, whose index has both aborts.
    wait("broker 2 has the marker", lambda: log.state(2)["log_end_offset"] > record + 1)
    node.stop()
    copy = shutil.copytree(node.data, c.data / "copy")
    restart(node, {})
    assert reassign(log.broker, log.name, [1]) == 0
    wait("the replica has left", lambda: not (node.data / f"{log.name}-0").exists())
    assert reassign(log.broker, log.name, [1, 2]) == 0
    await_isr(log, [1, 2])

    node.stop()
    shutil.copytree(node.data, copy, dirs_exist_ok=True)
    shutil.rmtree(node.data)
    copy.rename(node.data)
    restart(node, {})
    await_isr(log, [1, 2])
    log.broker.stop()
    assert committed(log) == {b"a", b"b"}
