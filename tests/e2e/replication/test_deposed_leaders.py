"""A leader that gets its metadata late commits nothing by a mix of the old metadata and the new."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from clients import TOPIC, Raw, configure, described, read_all
from cluster import Cluster, eventually
from disk_faults import segment
from error_codes import ErrorCode
from shared_machine import SharedMachine
from stalled_writes import log_end

pytestmark = pytest.mark.short_timers

TIMERS = {"broker.session.timeout.ms": 5000, "broker.heartbeat.interval.ms": 300}


@contextlib.contextmanager
def two_replicas(min_isr, config=None):
    with Cluster("--brokers=3", "--controllers=1", "--lab", timers=TIMERS, config=config) as c:
        c.create("t", [[1, 2]], min_insync_replicas=min_isr)
        assert write(c, b"first") == 0
        yield c


def write(c, value, acks=-1, timeout=120_000):
    with contextlib.closing(Raw(c.brokers[1], 150)) as raw:
        return raw.produce("t", value, acks=acks, timeout=timeout)[0]


def set_config(c, **changes):
    """Changes the topic through broker 3, which hosts no replica and has no fault."""
    assert configure(c.brokers[3], TOPIC, "t", **changes)[0] == 0


def partition(c):
    return described(c.brokers[3], "t")


def metadata_offset(node):
    return node.get("/v1/state")["broker"]["metadata_offset"]


def add_fault(node, kind, action):
    node.post("/v1/faults", {"kind": kind, "action": action, "for_ms": 600_000})


def leave_leader_alone(c, pool):
    """Freezes the follower, and returns a write that waits for it on a leader that is alone in the ISR."""
    # Otherwise the frozen follower would find the record in its socket.
    add_fault(c.brokers[1], "replication", "drop")
    c.brokers[2].pause()
    waiting = pool.submit(write, c, b"waits")
    eventually("the write is appended", lambda: log_end(c, "t") == 2, 30)
    eventually("broker 1 is alone", lambda: c.state("t", 0, 1)["isr"] == [1], 30)
    return waiting


def depose_leader_and_lower_minimum(c):
    c.brokers[1].pause()
    c.brokers[2].go_on()
    eventually("broker 2 leads", lambda: partition(c)["leader"] == 2, 30)
    set_config(c, min_insync_replicas=1)


def assert_refused_and_truncated(c, waiting):
    assert waiting.result() == ErrorCode.NOT_LEADER_OR_FOLLOWER
    c.heal()
    assert read_all(c.bootstrap, "t") == [(0, b"first")]


def test_a_deposed_leader_acknowledges_nothing_after_a_snapshot_with_a_lower_minimum():
    config = {"metadata.log.max.snapshot.interval.ms": 500}
    with ThreadPoolExecutor() as pool, two_replicas(2, config) as c:
        waiting = leave_leader_alone(c, pool)
        add_fault(c.brokers[1], "metadata", "drop")
        depose_leader_and_lower_minimum(c)

        lowered_at = metadata_offset(c.brokers[3])
        snapshots = c.controllers[101].data.glob
        eventually(
            "a snapshot has both changes",
            lambda: any(int(it.name[:20]) > lowered_at for it in snapshots("*/*.checkpoint")),
            30,
        )
        c.brokers[1].go_on()
        c.brokers[1].post("/v1/faults", {}, "DELETE")

        assert_refused_and_truncated(c, waiting)


def test_a_deposed_leader_acknowledges_nothing_after_a_slow_append_and_a_lower_minimum(tmp_path, monkeypatch):
    machine = SharedMachine(tmp_path)
    monkeypatch.setenv("LD_PRELOAD", machine.library)
    with ThreadPoolExecutor() as pool, two_replicas(2) as c:
        leader = c.brokers[1]
        waiting = leave_leader_alone(c, pool)

        machine.stall_disk(segment(leader, "t"))
        pool.submit(write, c, b"slow", acks=1)
        # A replica whose lock waits for the disk shows no followers.
        eventually("the append is slow", lambda: not c.state("t", 0, 1)["followers"], 30)
        # This change is the first to wait for the replica, so the later ones queue up behind it.
        set_config(c, retention_ms=-1)
        depose_leader_and_lower_minimum(c)

        lowered_at = metadata_offset(c.brokers[3])
        leader.go_on()
        eventually("broker 1 has both changes", lambda: metadata_offset(leader) >= lowered_at, 30)
        machine.resume_disk()

        assert_refused_and_truncated(c, waiting)


def test_a_leader_that_has_missed_a_higher_minimum_does_not_commit_ahead_of_the_elr():
    with two_replicas(1, {"replica.lag.time.max.ms": 1000}) as c:
        add_fault(c.brokers[1], "metadata", "drop")
        set_config(c, min_insync_replicas=2)
        add_fault(c.brokers[2], "fetching", "stop")

        assert write(c, b"only on broker 1", acks=1) == 0
        eventually("broker 2 is in the ELR", lambda: partition(c)["elr"] == [2], 30)
        assert write(c, b"needs broker 2", timeout=1000) == ErrorCode.REQUEST_TIMED_OUT

        c.brokers[1].post("/v1/faults", {}, "DELETE")
        eventually("broker 1 is alone", lambda: c.state("t", 0, 1)["isr"] == [1], 30)
        assert write(c, b"refused") == ErrorCode.NOT_ENOUGH_REPLICAS
