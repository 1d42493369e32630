"""The first SIGTERM stops a node cleanly, and the second ends it, also while it starts or closes its logs."""

import json
import os
import shutil
import signal
import subprocess

import disk_faults
import pytest
from cluster import BINARY, free_base
from disk_faults import await_call, injected_calls
from isolation import require
from runner import run_program
from standalone import Standalone
from waiting import wait

BROKERS = ["minikafka-broker", "broker", "node", "container"]
CONTROLLERS = ["minikafka-controller", "controller"]
MARKER = ".kafka_cleanshutdown"
ENDED_BY_SIGTERM = 128 + signal.SIGTERM


@pytest.fixture
def c(tmp_path):
    with Standalone(tmp_path) as cluster:
        yield cluster


def stopped_node(c, entry):
    """A node of the kind that `entry` runs, after a clean shutdown."""
    command = entry.removeprefix("minikafka-")
    if command == "broker":
        c.add("controller")
    # No disk operation times out.
    node = c.add(command, {"minikafka.ready.file": c.data / "ready", "broker.session.timeout.ms": 600_000})
    node.stop()
    (node.data / "server.log").write_text("")
    return node


def start(node, entry):
    command = [BINARY.with_name(entry)] if entry.startswith("minikafka-") else [BINARY, entry]
    with open(node.data / "server.log", "ab") as log:
        node.adopt(subprocess.Popen([*command, "--config", node.config], stdout=log, stderr=log))


def lock_holder(node):
    return (node.data / ".lock").read_text().strip()


def hold_start(c, node, entry):
    """Starts a node that opens its directory, and then waits until the returned pipe is read."""
    pipe = c.data / "ready.tmp"
    os.mkfifo(pipe)
    previous = lock_holder(node)
    start(node, entry)
    wait("it has the directory", lambda: lock_holder(node) != previous and not (node.data / MARKER).exists())
    return pipe


def terminate(node, logged):
    node.signal(signal.SIGTERM)
    wait(f"it logs {logged}", lambda: logged in node.log() or not node.alive())
    assert logged in node.log()


@pytest.mark.parametrize("entry", BROKERS + CONTROLLERS)
def test_a_signal_during_the_start_stops_the_node_cleanly(c, entry):
    node = stopped_node(c, entry)
    pipe = hold_start(c, node, entry)
    terminate(node, "SIGTERM: shutting down")
    pipe.read_bytes()
    assert node.gone(60) == 0
    assert (node.data / MARKER).exists() == (entry in BROKERS)


def test_a_signal_during_the_registration_leaves_the_new_broker_epoch_in_the_marker(c):
    """With the previous epoch, the controller would take the next start for one after a crash."""
    controller = c.add("controller")
    node = c.add("broker", {"broker.heartbeat.interval.ms": 60_000, "broker.session.timeout.ms": 600_000})
    node.stop()
    (node.data / "server.log").write_text("")
    before = json.loads((node.data / MARKER).read_text())["brokerEpoch"]

    controller.signal(signal.SIGSTOP)
    start(node, "broker")
    wait("it has the directory", lambda: not (node.data / MARKER).exists())
    terminate(node, "Starting controlled shutdown")
    controller.signal(signal.SIGCONT)
    assert node.gone(60) == 0
    assert json.loads((node.data / MARKER).read_text())["brokerEpoch"] > before


@pytest.mark.parametrize("entry", ["broker", "controller", "container"])
def test_a_second_signal_ends_a_start_that_hangs(c, entry):
    node = stopped_node(c, entry)
    hold_start(c, node, entry)
    terminate(node, "SIGTERM: shutting down")
    terminate(node, "second SIGTERM")
    assert node.gone() == ENDED_BY_SIGTERM


@pytest.mark.parametrize("entry", BROKERS)
def test_a_second_signal_ends_a_node_that_closes_its_logs(c, entry):
    require("strace")
    node = stopped_node(c, entry)
    start(node, entry)
    node.ready()
    trace = c.data / "calls"
    marker = node.data / MARKER
    with injected_calls(int(lock_holder(node)), marker, "fsync,fdatasync", "delay_enter=600s", trace):
        terminate(node, "SIGTERM: shutting down")
        await_call(trace)
        terminate(node, "second SIGTERM")
    assert node.gone() == ENDED_BY_SIGTERM


@pytest.mark.parametrize("entry", ["controller", "node"])
def test_a_signal_ends_the_wait_for_space(c, entry):
    node = stopped_node(c, entry)
    for path in node.data.glob("[!.]*"):
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    disk_faults.limit(node)
    start(node, entry)
    wait("it waits", lambda: "waits for space" in node.log())
    terminate(node, "SIGTERM: shutting down")
    assert node.gone() == 0


def run_with_signal_at(call, tmp_path, *arguments):
    """Runs `minikafka`, which gets SIGTERM when it first makes this system call, and must exit with 0."""
    require("strace")
    strace = ["strace", "-o", tmp_path / "calls", "-e", f"inject={call}:signal=TERM:when=1"]
    return run_program(*strace, BINARY, *arguments)


def test_up_stops_cleanly_while_it_creates_the_cluster(tmp_path):
    flags = ["--base-port", free_base(), "--data-dir", tmp_path / "data", "--json"]
    assert '"stopped"' in run_with_signal_at("flock", tmp_path, "up", *flags).stdout


def test_the_entry_point_stops_cleanly_while_it_reads_its_settings(c, tmp_path):
    node = stopped_node(c, "container")
    run_with_signal_at("uname", tmp_path, "container", "--config", node.config)
    assert (node.data / MARKER).exists()
