"""The harness keeps the evidence of a failure, isolates tests, and reports what fails or skips."""

import os
import re
import shutil
import subprocess
import sys

import barrier
import pytest
import waiting
from cluster import ROOT, processes_with

FAILURES = """
import subprocess, pytest
from cluster import BINARY, Cluster
from config_support import small_cluster

@pytest.fixture
def own():
    with small_cluster() as c:
        yield c

@pytest.fixture(scope="module")
def shared():
    with small_cluster() as c:
        yield c

@pytest.fixture(scope="module")
def staged():
    with small_cluster() as c:
        c.create("staged", [[1]])

def test_passes(own):
    pass

def test_fixture(own):
    own.create("fixture", [[1]])
    own.controllers[101].pause()
    assert False

def test_ended():
    with small_cluster() as c:
        c.create("ended", [[1]])
    assert False

def test_stages(staged):
    pass

def test_staged(staged):
    assert False

def test_command(command_logs):
    with subprocess.Popen([BINARY, "lab", "scenario", "one-write"], stdout=subprocess.PIPE) as command:
        next(line for line in command.stdout if line.startswith(b"1. "))
        command_logs.scan()
        command.send_signal(2)
    assert False

def test_shared(shared):
    shared.brokers[1].kill()
"""
TEARDOWNS = """
import pytest
from config_support import small_cluster

@pytest.fixture
def own(request):
    with small_cluster() as c:
        c.create("kept", [[1]])
        yield c
        assert request.node.name != "test_inside"

@pytest.fixture
def dependent(own):
    yield
    assert False

def test_inside(own):
    pass

def test_dependent(dependent):
    pass

def test_passes(own):
    own.brokers[1].get = lambda *_, **__: pytest.fail("nothing needs the events or the state")
"""
CRASHES = """
import contextlib, os, resource, shutil, signal, subprocess, pytest
from cluster import BINARY, Cluster, eventually
from config_support import launch, small_cluster

resource.setrlimit(resource.RLIMIT_CORE, (0, 0))

@pytest.fixture
def c():
    with small_cluster({"minikafka.lab.faults.enable": "true"}, brokers=2) as c:
        yield c

def until_dead(node):
    eventually("the exit", lambda: not node.alive(), 30)

def panic(node, kind=None):
    with contextlib.suppress(ConnectionError):
        node.post("/v1/faults/panic", {"kind": kind})
    node.gone()

def test_fails_with_a_panic_in_a_follower_that_is_healed(c):
    c.create("t", [[1, 2]])
    panic(c.brokers[2], "fetching")
    c.heal()

def test_fails_with_a_panic_whose_log_is_wiped(c):
    panic(c.controllers[101])
    shutil.rmtree(c.controllers[101].data)

def test_fails_with_an_abort_in_a_cluster_that_has_ended():
    with small_cluster() as c:
        c.brokers[1].signal(signal.SIGABRT)
        c.brokers[1].gone()

def test_fails_with_an_abort_while_up_stops(c):
    c.brokers[1].pause()
    c.supervisor.terminate()
    c.event("stopping", 30)
    os.kill(c.brokers[1].pid, signal.SIGABRT)
    os.kill(c.brokers[1].pid, signal.SIGCONT)
    eventually("the end", lambda: c.events[-1]["event"] == "stopped", 60)

@pytest.mark.parametrize("name", ["KILL", "TERM"])
def test_fails_with_a_signal_from_elsewhere(c, name):
    subprocess.run(f"kill -{name} {c.brokers[1].pid}", shell=True)
    until_dead(c.brokers[1])

def test_fails_with_a_failed_start_before_a_good_one(c):
    launch(c.brokers[1], {"num.partitions": "many"})
    until_dead(c.brokers[1])
    c.heal()

def test_fails_with_a_panic_under_a_command(tmp_path, command_logs):
    (tmp_path / "server.log").write_text("thread 'network' panicked at a.rs:1:1:")
    command_logs.scan()
    (tmp_path / "server.log").unlink()

def test_fails_with_an_exit_under_a_command(tmp_path):
    with open(tmp_path / "server.log", "w") as log:
        subprocess.run([BINARY, "broker", "-Xnode.id=one"], stderr=log)

def test_fails_with_a_panic_in_its_output():
    os.write(2, b"thread 'network' panicked at a.rs:1:1:")

def test_passes_with_exits_that_it_causes_or_awaits(c):
    launch(c.brokers[1], {"num.partitions": "many"})
    assert c.brokers[1].gone() == 2
    os.kill(c.brokers[2].pid, signal.SIGKILL)
    c.controllers[101].stop()

@pytest.mark.expects_panic
def test_passes_with_an_expected_panic(c):
    panic(c.brokers[1])
"""
ISOLATION = """
import os, subprocess

def test_environment():
    assert not {"MINIKAFKA_BOOTSTRAP", "KAFKA_NODE_ID"} & set(os.environ)
    assert os.listdir() == []

def test_compiler():
    subprocess.run(["cargo", "--version"])

def test_jvm():
    subprocess.run(["java", "-version"])

def test_optional_tool():
    subprocess.run(["kcat", "-V"])
"""
TERMINATED = """
import os, signal, time
from config_support import small_cluster

def test(request):
    with small_cluster() as c:
        c.brokers[1].kill()
        c.brokers[1].start()
        is_worker = hasattr(request.config, "workerinput")
        os.kill(os.getppid() if is_worker else os.getpid(), signal.SIGTERM)
        time.sleep(60)
"""
SKIPS = {
    "mark": "@pytest.mark.skipif(True, reason='no kcat')\ndef test(): pass",
    "call": "def test(): pytest.skip('no kcat')",
    "module": "pytest.skip('no kcat', allow_module_level=True)",
}


def run_tests(directory, source, **variables):
    (directory / "test_inner.py").write_text(source)
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-rA",
        "-p",
        "no:cacheprovider",
        "-c",
        ROOT / "tests/pytest.ini",
    ]
    command += ["--rootdir", directory, directory]
    variables = {"MINIKAFKA_TEST_FAILURES": str(directory / "kept"), "MINIKAFKA_NO_SKIPS": ""} | variables
    variables["MINIKAFKA_TEST_FREEZE"] = ""
    return subprocess.run(
        command, cwd=directory, env=os.environ | variables, capture_output=True, text=True, check=False
    )


@pytest.mark.slow
def test_a_failure_prints_and_keeps_the_log_and_events_of_each_node(tmp_path):
    output = run_tests(tmp_path, FAILURES).stdout
    assert "5 failed, 2 passed" in output
    kept = {it.name.rpartition("_")[2]: it / "cluster-1" for it in (tmp_path / "kept").iterdir()}
    assert set(kept) == {"fixture", "ended", "staged", "command", "shared"}
    for directory in kept.values():
        assert str(directory.parent) in output
        for node in ("broker-1", "controller-101"):
            assert (directory / f"{node}.log").read_text().splitlines()[-1][:100] in output
    for name in ("fixture", "ended", "staged"):
        assert f'"topic": "{name}"' in (kept[name] / "broker-1.events").read_text()
    assert "end of cluster-1/broker-1.events" in output and "the node is paused" in output
    assert "needs its own cluster, but the fixture `shared` shares this one" in output


def test_a_teardown_fetches_events_and_state_only_if_it_fails(tmp_path):
    assert "3 passed, 2 errors" in run_tests(tmp_path, TEARDOWNS).stdout
    for name in ("inside", "dependent"):
        [kept] = (tmp_path / "kept").glob(f"*{name}-teardown/cluster-1")
        for file in ("broker-1.events", "broker-1.state"):
            assert '"topic": "kept"' in (kept / file).read_text()


@pytest.mark.slow
@pytest.mark.expects_panic
@pytest.mark.expects_exit
def test_a_crash_fails_a_test_whose_assertions_hold(tmp_path):
    output = run_tests(tmp_path, CRASHES).stdout
    assert "10 failed, 2 passed in" in output
    assert len(re.findall(r"_ test_fails_\S+ _+\na node has crashed", output)) == 10
    assert "injected panic in fetching" in output and "was ended by SIGABRT" in output


@pytest.mark.mostly_slow
@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_no_node_outlives_a_terminated_run(tmp_path, workers):
    done = run_tests(tmp_path, TERMINATED, MARK=str(tmp_path), PYTEST_ADDOPTS=workers)
    assert done.returncode == pytest.ExitCode.INTERRUPTED
    assert processes_with("environ", f"MARK={tmp_path}") == []


def test_tests_are_isolated_from_the_machine(tmp_path):
    variables = {"MINIKAFKA_BOOTSTRAP": "127.0.0.1:1", "KAFKA_NODE_ID": "7", "PATH": str(tmp_path)}
    output = run_tests(tmp_path, ISOLATION, **variables).stdout
    assert "2 failed, 1 passed, 1 skipped" in output
    assert "cargo would delay" in output and "must be marked `slow`" in output and "needs kcat" in output


@pytest.mark.mostly_slow
@pytest.mark.parametrize("how", SKIPS)
def test_a_skip_fails_where_every_tool_is_required(tmp_path, how):
    done = run_tests(tmp_path, f"import pytest\n{SKIPS[how]}", MINIKAFKA_NO_SKIPS="1")
    assert "no kcat. MINIKAFKA_NO_SKIPS is set" in done.stdout
    assert done.returncode not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)


class Clock:
    now = 0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


def test_a_wait_outlasts_slow_progress_but_neither_a_stall_nor_a_cycle(monkeypatch):
    def wait(position):
        clock = Clock()
        monkeypatch.setattr(waiting, "time", clock)
        return waiting.eventually("the end", lambda: clock.now >= 100, 10, 1, lambda: position(clock.now))

    assert wait(lambda now: now // 9)
    for position in (lambda now: min(now, 50), lambda now: now % 2):
        with pytest.raises(AssertionError, match="no progress for 10 s: the end"):
            wait(position)


@pytest.mark.parametrize(
    ("leader", "follower", "pending"),
    [
        ({}, {}, []),
        ({}, {"topic": "other"}, ["2 does not exist"]),
        ({}, {"leader_epoch": 3}, ["2 is in another leader epoch"]),
        ({}, {"leader_epoch": None, "offline_reason": "the disk is full"}, []),
        ({"takes_writes": False}, {}, ["1 accepts no writes"]),
        ({"followers": [{"broker": 2, "asked_ms_ago": None}]}, {}, ["2 has not fetched"]),
        ({"followers": [{"broker": 3, "asked_ms_ago": None}]}, {}, []),
        ({"isr": [1]}, {}, ["1 has the ISR [1]"]),
    ],
)
def test_what_the_barrier_waits_for_while_broker_3_is_down(leader, follower, pending):
    partition = {
        "PartitionIndex": 0,
        "LeaderId": 1,
        "LeaderEpoch": 4,
        "ReplicaNodes": [1, 2, 3],
        "IsrNodes": [1, 2],
    }
    ready = {
        "topic": "t",
        "partition": 0,
        "leader_epoch": 4,
        "isr": [1, 2],
        "followers": [],
        "takes_writes": True,
        "offline_reason": None,
    }
    states = {1: {"replicas": [ready | leader]}, 2: {"replicas": [ready | follower]}}
    found = barrier.pending_replicas("t", partition, states, in_sync=True)
    assert [it.removeprefix("t-0 on broker ") for it in found] == pending


@pytest.mark.parametrize(
    ("cargo", "no_skips", "code", "ending"),
    [
        ("true", "", 0, "all steps passed"),
        ('[ "$2" != --all ]', "", 1, "FAILED: format"),
        ('[ "$1" != build -a "$1" != test ]', "", 1, "FAILED: build\n"),
        ('[ "$1 $2" != "clippy -q" -a "$1" != test ]', "", 1, "FAILED: lints rust"),
        ('[ "$1" != clippy ]', "", 0, "lints: without clippy, skips the Rust lints\nall steps passed"),
        ('[ "$1" != clippy ]', "1", 2, "skips the Rust lints\nFAILED: MINIKAFKA_NO_SKIPS"),
        ("echo cargo 1.9.0; exit", "", 2, "or later (found 1.9.0)"),
    ],
)
def test_the_runner_ends_with_what_failed_or_was_skipped(tmp_path, cargo, no_skips, code, ending):
    (tmp_path / "tests/harness").mkdir(parents=True)
    for file in ("Cargo.toml", "tests/run", "tests/harness/prerequisites.py"):
        shutil.copy(ROOT / file, tmp_path / file)
    (tmp_path / "cargo").write_text(f"#!/bin/sh\n{cargo} && echo cargo 1.999.0\n")
    (tmp_path / "cargo").chmod(0o755)
    (tmp_path / "python3").symlink_to(sys.executable)
    command = [tmp_path / "tests/run", "format", "lints", "build", "rust"]
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "MINIKAFKA_NO_SKIPS": no_skips}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert ending in "".join((done.stdout + done.stderr).splitlines(keepends=True)[-2:])
    assert done.returncode == code
