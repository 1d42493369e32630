"""A node's own stall or pause counts against nobody else, and its log file holds up no response."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from clients import Raw
from cluster import Cluster, eventually
from config_support import Log, create_topic
from shared_machine import SharedMachine

NOT_LEADER = 6
LAG_SECONDS = SESSION_SECONDS = 4
HEARTBEATS = {"broker.heartbeat.interval.ms": 200}


@pytest.fixture
def machine(tmp_path):
    return SharedMachine(tmp_path)


@contextlib.contextmanager
def cluster_on(machine, timers):
    with pytest.MonkeyPatch.context() as patched, contextlib.ExitStack() as stack:
        patched.setenv("LD_PRELOAD", machine.library)
        c = stack.enter_context(Cluster("--brokers=2", "--controllers=1", timers=HEARTBEATS | timers))
        patched.undo()
        stack.callback(machine.resume_disk)
        yield c


def test_a_leader_whose_append_outlasts_the_lag_time_keeps_its_followers(machine):
    timers = {"replica.lag.time.max.ms": LAG_SECONDS * 1000, "broker.session.timeout.ms": 60_000}
    with cluster_on(machine, timers) as c, ThreadPoolExecutor() as pool:
        log = Log(c, {"min.insync.replicas": 2}, replicas=(1, 2))
        log.append(acks=-1)
        machine.stall_disk(c.data)
        waiting = pool.submit(log.produce, acks=-1)
        time.sleep(LAG_SECONDS * 1.5)
        machine.resume_disk()

        assert [waiting.result(), log.produce(acks=-1)] == [0, 0]
        assert "isr_shrink" not in {it["kind"] for it in c.kinds(log.broker)}


def test_a_controller_that_is_paused_in_a_write_fences_nobody(machine):
    with (
        cluster_on(machine, {"broker.session.timeout.ms": SESSION_SECONDS * 1000}) as c,
        ThreadPoolExecutor() as pool,
    ):
        controller = c.controllers[101]
        (metadata,) = controller.data.glob("__cluster_metadata-*")
        machine.stall_disk(metadata)
        created = pool.submit(create_topic, c.brokers[1], "t", {})
        time.sleep(0.5)
        controller.pause()
        machine.resume_disk()
        time.sleep(SESSION_SECONDS + 1)
        controller.go_on()

        assert created.result()["ErrorCode"] == 0
        c.create("later", [[1, 2]])
        assert "Fencing" not in controller.log()


def test_a_broker_whose_log_takes_no_writes_sends_its_clients_on(machine):
    with cluster_on(machine, {"broker.session.timeout.ms": 60_000}) as c:
        log = Log(c, replicas=(2, 1))
        machine.stall_disk(c.brokers[1].data / "server.log")
        with contextlib.closing(Raw(c.brokers[1], 20)) as raw:
            assert raw.produce(log.name, b"v")[0] == NOT_LEADER
        assert "Refused a write" not in c.brokers[1].log()

        machine.resume_disk()
        eventually("the line is written later", lambda: "Refused a write" in c.brokers[1].log(), 30)


def test_a_broker_whose_log_takes_no_writes_hands_over_and_exits(machine):
    with cluster_on(machine, {"broker.session.timeout.ms": 600_000}) as c:
        log = Log(c, replicas=(1, 2))
        machine.stall_disk(c.brokers[1].data / "server.log")
        c.brokers[1].stop(60)
        assert c.partition(log.name)["leader"] == 2
