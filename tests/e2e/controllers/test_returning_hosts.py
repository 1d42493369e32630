"""Hosts and disks that return after they were replaced or removed."""

import os
import shutil
import urllib.request

import pytest
from clients import produce_all, read_all
from cluster import eventually
from deployment import Deployment, await_cause, await_log, mount, unmount

SUPERSEDED = "is superseded by"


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


@pytest.mark.parametrize("role", ["node", pytest.param("controller", marks=pytest.mark.slow)])
def test_a_replaced_host_stays_out_until_the_operator_lets_it_in(c, role):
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
    marker.touch()
    old.start()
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


def test_a_directory_moves_to_another_host_but_its_source_stays_out(c):
    _, source = two_brokers(c)
    source.stop()
    shutil.copytree(source.data, c.data / "host-3")
    moved = c.add("broker", 2, c.static(1), host=3)
    moved.ready()
    produce_all(c.bootstrap, "single", [b"new"])
    moved.stop()
    source.start()
    await_log(source, SUPERSEDED)
    moved.start()
    moved.ready()
    assert read_all(c.bootstrap, "single") == [(0, b"old"), (1, b"new")]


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
    _, broker = two_brokers(c)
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
