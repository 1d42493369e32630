"""A laptop's sleep stops neither compaction nor retention, and a wrong date expires nothing at once."""

import os

import pytest
from config_support import Log, small_cluster, wait
from damaged_logs import contents, start
from deployment import await_log
from group_support import Group
from shared_machine import SharedMachine
from stored_batches import stored

DAY = 86_400
CONFIG = {
    "log.cleaner.backoff.ms": 20,
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 20,
    "offsets.retention.check.interval.ms": 20,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
}
COMPACTED = {"cleanup.policy": "compact", "max.compaction.lag.ms": 1}


@pytest.fixture
def machine(tmp_path):
    return SharedMachine(tmp_path)


@pytest.fixture
def c(machine, monkeypatch):
    monkeypatch.setenv("LD_PRELOAD", machine.library)
    with small_cluster(CONFIG) as running:
        monkeypatch.delenv("LD_PRELOAD")
        yield running


def assert_compacts(c, ahead_seconds):
    log = Log(c, COMPACTED)
    for _ in range(10):
        log.append(key=b"same", age=1000 - ahead_seconds * 1000)
    wait("one record is left", lambda: list(stored(log)) == [9])


@pytest.mark.parametrize("seconds", [600, DAY - 60])
def test_a_sleep_counts_at_once(c, machine, seconds):
    older = Log(c, {"retention.ms": 300_000})
    older.append()
    group = Group(c)
    assert group.commit(older.name, 1, retention=300_000) == 0

    machine.sleep(seconds)
    wait("the record has expired", lambda: older.state()["log_start_offset"] == 1)
    wait("the offset has expired", lambda: group.offsets() == [])
    assert_compacts(c, seconds)
    (jump,) = [it for it in c.kinds(c.brokers[1]) if it["kind"] == "clock_jumped"]
    assert abs(jump["by_ms"] - seconds * 1000) < 1000 and jump["trusted_in_ms"] == 0
    assert "The clock jumped ahead by" in c.brokers[1].log()


@pytest.mark.parametrize("seconds", [30 * DAY, -30 * DAY], ids=["ahead", "back"])
def test_compaction_goes_on_while_the_date_is_in_doubt(c, machine, seconds):
    kept = Log(c, COMPACTED)
    kept.append(key=b"deleted", value=b"v", age=1000)
    kept.append(key=b"deleted", value=None, age=1000)
    wait("only the tombstone is left", lambda: list(stored(kept)) == [1])

    machine.move_clock(seconds)
    wait("the jump is logged", lambda: "data expires by the earlier time" in c.brokers[1].log())
    assert_compacts(c, seconds)
    for _ in range(2):
        kept.append(key=b"other", age=1000 - seconds * 1000)
    wait("a round has kept the tombstone", lambda: list(stored(kept)) == [1, 3])


def test_an_unconfirmed_tail_of_a_compacted_topic_goes_a_week_after_the_first_start(c, machine, monkeypatch):
    log = Log(c, COMPACTED)
    log.append(key=b"erased")
    broker = c.brokers[1]
    broker.stop()
    # A segment that an earlier release has renamed keeps its old modification time.
    tail = broker.data / f"{log.name}-0" / f"{0:020}.0.unconfirmed.torn"
    tail.write_bytes(contents(tail.parent))
    os.utime(tail, (0, 0))
    with monkeypatch.context() as patch:
        patch.setenv("LD_PRELOAD", machine.library)
        start(broker)

    def jumps():
        return [it["kind"] for it in c.kinds(broker)].count("clock_jumped")

    for day in range(1, 9):
        assert_compacts(c, (day - 1) * (DAY - 600))
        assert tail.exists(), day
        machine.sleep(DAY - 600)
        wait("the sleep is noticed", lambda day=day: jumps() == day)
    await_log(broker, f"Deleted {tail}, because it was cut from the log more than seven days ago")
    assert not tail.exists()
