"""A node's own stall or pause counts against nobody else, and its log file holds up no response."""

import contextlib
import shlex
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import barrier
import pytest
from clients import Raw, read_all
from cluster import BINARY, Cluster, eventually
from config_support import Log, create_topic
from confluent_kafka import Producer
from error_codes import ErrorCode
from shared_machine import SharedMachine

LAG_SECONDS = SESSION_SECONDS = 4
HEARTBEATS = {"broker.heartbeat.interval.ms": 200}


@pytest.fixture
def machine(tmp_path):
    return SharedMachine(tmp_path)


@contextlib.contextmanager
def cluster_on(machine, timers, controllers=1, brokers=2):
    with pytest.MonkeyPatch.context() as patched, contextlib.ExitStack() as stack:
        patched.setenv("LD_PRELOAD", machine.library)
        shape = (f"--brokers={brokers}", f"--controllers={controllers}")
        c = stack.enter_context(Cluster(*shape, timers=HEARTBEATS | timers))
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


def assert_the_cluster_goes_on_without(controller, machine):
    c, topic = controller.cluster, f"without-{controller.id}"
    machine.stall_disk(controller.data)

    assert create_topic(c.brokers[1], topic, {})["ErrorCode"] == 0
    eventually(
        "all brokers know the topic",
        lambda: all(c.metadata(topic, at)["Topics"][0]["Partitions"] for at in c.brokers),
        30,
    )
    health = [BINARY, "health", "-b", c.brokers[1].kafka]
    problem = f"Controller {controller.id} has not caught up"
    eventually("health names it", lambda: problem in subprocess.getoutput(shlex.join(map(str, health))), 30)

    machine.resume_disk()
    controller.ready()


def test_brokers_leave_an_active_controller_whose_disk_hangs(machine):
    with cluster_on(machine, {"broker.session.timeout.ms": 60_000}, controllers=3) as c:
        active = next(it for it in c.controllers.values() if it.get("/v1/state")["raft"]["role"] == "leader")
        assert_the_cluster_goes_on_without(active, machine)


@pytest.mark.slow
def test_brokers_leave_whichever_controller_feeds_them_when_its_disk_hangs(machine):
    with cluster_on(machine, {"broker.session.timeout.ms": 60_000}, controllers=3) as c:
        for controller in c.controllers.values():
            assert_the_cluster_goes_on_without(controller, machine)


def test_a_broker_whose_log_takes_no_writes_sends_its_clients_on(machine):
    with cluster_on(machine, {"broker.session.timeout.ms": 60_000}) as c:
        log = Log(c, replicas=(2, 1))
        machine.stall_disk(c.brokers[1].data / "server.log")
        with contextlib.closing(Raw(c.brokers[1], 20)) as raw:
            assert raw.produce(log.name, b"v")[0] == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert "Refused a write" not in c.brokers[1].log()

        machine.resume_disk()
        eventually("the line is written later", lambda: "Refused a write" in c.brokers[1].log(), 30)


def test_a_broker_whose_log_takes_no_writes_hands_over_and_exits(machine):
    with cluster_on(machine, {"broker.session.timeout.ms": 600_000}) as c:
        log = Log(c, replicas=(1, 2))
        machine.stall_disk(c.brokers[1].data / "server.log")
        c.brokers[1].stop(60)
        assert c.partition(log.name)["leader"] == 2


@pytest.mark.slow
@pytest.mark.parametrize("partitions", [1, 6])
def test_equally_slow_disks_lose_no_write_with_acks_1(machine, partitions, record_property):
    with cluster_on(machine, {"broker.heartbeat.interval.ms": 2000}, brokers=3) as c:
        c.create("t", ([[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 2)[:partitions], min_insync_replicas=2)
        producer = Producer({"bootstrap.servers": c.bootstrap, "acks": 1, "log_level": 0})
        acknowledged = set()

        def on_delivery(error, record):
            if not error:
                acknowledged.add(record.value())

        machine.slow_down_brokers(c.data, percent=3, max_delay_ms=25_000)
        for n in range(1800):
            producer.produce("t", b"%d" % n, partition=n % partitions, on_delivery=on_delivery)
            producer.poll(0)
            time.sleep(1 / 30)
        machine.resume_disk()
        assert producer.flush(120) == 0
        barrier.await_replicas(c, in_sync=True)

        def lost():
            return acknowledged - {it for p in range(partitions) for _, it in read_all(c.bootstrap, "t", p)}

        epochs = sum(c.partition("t", index)["epoch"] for index in range(partitions))
        record_property(
            "summary", f"slow disks: {epochs} new epochs, {len(lost())} of {len(acknowledged)} missing"
        )
        assert len(acknowledged) == 1800
        eventually("every record is readable", lambda: not lost(), 10)
