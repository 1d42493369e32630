"""Hosts and disks that return after they were replaced or removed."""

import os
import random
import re
import shutil
import signal
import socket
import subprocess
import time
import urllib.request

import pytest
from clients import ask, produce_all, read_all
from cluster import BINARY, eventually
from config_support import covers
from deployment import Deployment, await_cause, await_log, mount, unmount

SUPERSEDED = "is superseded by"
FORCE = "minikafka.force.registration.over"
ACTIVE = "becoming active"
TIME = r"20\d\d-\d\d-\d\d \d\d:\d\d:\d\d UTC"


@pytest.fixture
def c():
    with Deployment() as deployment:
        yield deployment


def two_brokers(c):
    """The second has the only replica of a record."""
    nodes = [c.add("node", 1, c.static(1)), c.add("broker", 2, c.static(1))]
    for node in nodes:
        node.ready()
    c.create("single", [[2]])
    produce_all(c.bootstrap, "single", [b"old"])
    return nodes


def cordons(c):
    return [it["id"] for it in c.json("cluster info")["brokers"] if it["cordoned"]]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("role", "force"),
    [
        ("node", "setting"),
        *(pytest.param(it, "file", marks=pytest.mark.slow) for it in ("node", "controller")),
    ],
)
def test_a_replaced_host_stays_out_until_the_operator_lets_it_in(c, role, force):
    first, _, old = (c.add(role, id, c.static(1, 2, 3)) for id in (1, 2, 3))
    c.add("broker", 9, c.static(1, 2, 3))
    for node in c.nodes:
        node.ready()
    c.run("features kraft.version=1")
    c.run("wait healthy")
    old_voters = c.voters()
    old.stop()
    successor = c.add(role, 3, c.servers(1, 2, 4), host=4)
    eventually("the successor votes", lambda: c.voters() != old_voters, 30)
    c.run("wait healthy")
    voters = c.voters()
    c.create("single", [[3 if role == "node" else 9]])
    produce_all(c.bootstrap, "single", [b"new"])

    successor.stop()
    old.start()
    # The others look for controller 3 at the address in their files.
    await_log(old, "refused a connection: controller 3 at")
    if role == "node":
        await_log(old, SUPERSEDED)
    successor.start()
    successor.ready()
    assert "was replaced" in await_cause(first, "duplicate_node")["text"]
    assert c.voters() == voters and read_all(c.bootstrap, "single") == [(0, b"new")]

    old.kill()
    successor.stop()
    marker = old.data / "force-registration"
    if force == "file":
        marker.touch()
    else:
        c.configure(old, f"{c.static(1, 2, 3)}\n{FORCE}={directory_id(successor)}")
    old.start()
    if role == "node":
        # The successor's directory has the only log of this topic.
        eventually("it is released", lambda: "elected" in c.run("leader elect single --type empty"), 60)
    c.run("wait healthy")
    assert c.voters() == old_voters and not marker.exists()

    # The file does not cover the next replacement of the same process.
    if role == "controller":
        old.pause()
        unmount(successor)
        successor.start()
        eventually("the successor votes", lambda: c.voters() != old_voters, 90)
        c.run("wait healthy")
        successor.stop()
        old.go_on()
        assert "was replaced" in await_cause(first, "duplicate_node")["text"]


def directory_id(node):
    return re.search(r"directory.id=(.*)", (node.data / "meta.properties").read_text())[1]


def change_address(c, node, host):
    node.kafka = f"127.0.0.1:{c.base + host}"
    c.configure(node, c.static(1))


def test_a_start_that_ends_before_its_registration_is_saved_can_be_repeated_elsewhere(c):
    _, broker = two_brokers(c)
    broker.stop()
    before = shutil.copytree(broker.data, c.data / "before")
    broker.start()
    broker.ready()
    broker.stop()
    # Such a start has stored only its id.
    shutil.copy(broker.data / "minikafka-incarnation-checkpoint", before)
    mount(broker, before)
    change_address(c, broker, 3)
    broker.start()
    broker.ready()
    assert read_all(c.bootstrap, "single") == [(0, b"old")]


@pytest.mark.slow
@pytest.mark.parametrize("ending", [signal.SIGTERM, signal.SIGKILL], ids=["stop", "kill"])
def test_no_interrupted_start_locks_a_lone_node_out(ending):
    with Deployment({"broker.session.timeout.ms": 1500}) as c:
        node = c.add("node", 1, c.static(1))
        node.ready()
        produce_all(c.bootstrap, c.create("single", [[1]]), [b"old"])
        for attempt in range(50):
            node.stop()
            activations = node.log().count(ACTIVE)
            node.start()
            # The registration follows within milliseconds.
            eventually(
                "it has a controller", lambda n=activations: node.log().count(ACTIVE) > n, 30, every=0.001
            )
            time.sleep(random.uniform(0, random.choice([0.002, 0.02, 0.2])))
            node.signal(ending)
            node.gone(30)

            change_address(c, node, 2 + attempt % 10)
            node.start()
            node.ready()
        assert read_all(c.bootstrap, "single") == [(0, b"old")]


@covers("minikafka.force.registration.over")
def test_the_refusal_after_a_mistyped_id_says_how_to_keep_either_directory(c):
    controller, real = two_brokers(c)
    real.stop()
    mistake = c.add("broker", 2, c.static(1), host=3)
    mistake.ready()
    mistake.stop()
    real.start()
    await_log(real, SUPERSEDED)
    setting = f"{FORCE}={directory_id(mistake)}"
    for text in (real.log(), await_cause(controller, "duplicate_node")["text"]):
        assert re.search(rf"{directory_id(real)} at {real.kafka}, last ran at {TIME}", text)
        assert re.search(rf"{directory_id(mistake)} at {mistake.kafka}, which last ran at {TIME}", text)
        assert all(it in text for it in ("To keep the newer", "mistyped node.id", setting))
    controller.stop()
    controller.start()
    eventually("its start is still known", lambda: re.search(f"last ran from {TIME}", real.log()), 30)

    real.stop()
    c.configure(real, f"{c.static(1)}\n{FORCE}=true")
    real.start()
    assert real.gone() != 0 and f"{FORCE}: 'true' is not a UUID" in real.log()
    c.configure(real, f"{c.static(1)}\n{setting}")
    real.start()
    real.ready()
    assert read_all(c.bootstrap, "single") == [(0, b"old")]

    # A setting that was left in place does not cover the next replacement.
    real.stop()
    replacement = c.add("broker", 2, c.static(1), host=4)
    replacement.ready()
    replacement.stop()
    real.start()
    await_log(real, f"{SUPERSEDED} {directory_id(replacement)}")


@pytest.mark.slow
def test_an_old_host_stays_out_during_a_long_outage_of_its_replacement():
    with Deployment({"initial.broker.registration.timeout.ms": 600_000}) as c:
        controller, old = two_brokers(c)
        old.stop()
        replacement = c.add("broker", 2, c.static(1), host=3)
        replacement.ready()
        c.run("leader elect single --type empty")
        produce_all(c.bootstrap, "single", [b"new"])
        replacement.kill()
        old.start()
        time.sleep(45)
        controller.stop()
        controller.start()
        time.sleep(45)

        replacement.start()
        replacement.ready()
        assert old.alive() and read_all(c.bootstrap, "single") == [(0, b"new")]


def test_a_disk_that_is_mounted_again_returns_also_after_a_crash(c):
    _, broker = two_brokers(c)
    broker.stop()
    disk = unmount(broker)
    broker.start()
    broker.ready()
    broker.kill()
    mount(broker, disk)
    broker.start()
    broker.ready()
    c.run("wait healthy")
    assert read_all(c.bootstrap, "single") == [(0, b"old")] and cordons(c) == []
    assert "Committed records may be lost" not in broker.log()


def test_a_directory_that_ran_beside_its_successor_stays_out_at_the_same_address(c):
    controller, old = two_brokers(c)
    old.stop()
    # The name of the host has moved to the successor.
    successor = c.add("broker", 2, c.static(1), host=3)
    successor.ready()
    c.configure(old, f"{c.static(1)}\nadvertised.listeners=PLAINTEXT://{successor.kafka}")
    old.start()
    await_log(old, SUPERSEDED)

    old.kill()
    successor.stop()
    controller.stop()
    controller.start()
    old.start()
    assert "stays refused" in await_cause(controller, "duplicate_node")["text"]


def test_a_duplicate_is_reported_for_as_long_as_it_tries(c):
    controller, _ = two_brokers(c)
    duplicate = c.add("broker", 2, c.static(1), host=3)
    assert duplicate.kafka in await_cause(controller, "duplicate_node")["text"]
    with urllib.request.urlopen(f"http://{controller.http}/metrics", timeout=10) as metrics:
        assert b'minikafka_controller_refused_nodes{reason="duplicate_node"} 1' in metrics.read()
    duplicate.kill()
    c.run("wait healthy")


def test_a_removed_broker_returns_cordoned_unless_it_is_empty(c):
    controller, broker = two_brokers(c)
    c.run("cluster drain 2")
    for is_empty in (False, True):
        broker.stop()
        c.run("cluster remove 2")
        if is_empty:
            unmount(broker)
        broker.start()
        broker.ready()
        c.run("wait healthy")
        assert cordons(c) == ([] if is_empty else [2])
        assert ("running, cordoned" in c.run("cluster info")) != is_empty
        if not is_empty:
            assert "so it is cordoned" in controller.log()
            refusal = c.run("topic create wide --replication-factor 2", succeeds=False)
            assert "Broker 2 is cordoned" in refusal
            c.run(re.search(r"`minikafka (configs .*?)`", refusal)[1])
            assert cordons(c) == []


def test_an_unregistered_broker_that_still_has_replicas_returns_without_a_cordon(c):
    controller, broker = two_brokers(c)
    broker.stop()
    assert ask(controller, "UnregisterBroker", 0, {"BrokerId": 2})["ErrorCode"] == 0
    broker.start()
    broker.ready()
    assert "former directory" not in broker.log()
    c.run("topic create wide --replication-factor 2")
    assert read_all(c.bootstrap, "single") == [(0, b"old")] and cordons(c) == []


@pytest.mark.parametrize("role", ["controller", "broker"])
def test_a_start_that_cannot_serve_http_leaves_its_directory_clean(c, role):
    nodes = {role: c.add(role, id, c.static(1)) for id, role in [(1, "controller"), (2, "broker")]}
    nodes["broker"].ready()
    node = nodes[role]
    node.stop()
    votes = [it.read_bytes() for it in node.data.rglob("quorum-state")]
    with socket.create_server(("127.0.0.1", int(node.http.split(":")[1]))):
        # A slow bind gives a Raft thread that has already started the time to write.
        strace = ["strace", "-f", "-o/dev/null", "-etrace=bind", "-einject=bind:delay_enter=1s"]
        command = [*strace, BINARY, role, "--config", node.config]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and node.http in done.stderr, done.stderr
    if role == "controller":
        assert votes and [it.read_bytes() for it in node.data.rglob("quorum-state")] == votes
    else:
        assert (node.data / ".kafka_cleanshutdown").exists()


def test_a_follower_keeps_the_committed_records_that_an_accepted_loss_cuts(c):
    c.add("node", 1, c.static(1))
    leader, follower = (c.add("broker", id, c.static(1)) for id in (2, 3))
    for node in c.nodes:
        node.ready()
    c.create("pay", [[2, 3]])
    for value in (b"first", b"the last copy", b"third"):
        produce_all(c.bootstrap, "pay", [value])
    follower.stop()
    leader.stop()
    os.truncate(leader.data / "pay-0" / "00000000000000000000.log", 100)
    (leader.data / "pay-0" / "accept-data-loss").touch()
    leader.start()
    leader.ready()
    follower.start()
    c.run("wait healthy")
    assert read_all(c.bootstrap, "pay") == [(0, b"first")]
    [kept] = (follower.data / "pay-0").glob("*.torn")
    assert b"the last copy" in kept.read_bytes()
