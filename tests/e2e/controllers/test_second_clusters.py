"""Two clusters with one cluster id: "A second cluster" in docs/operating/lost-quorum.md, and restored copies."""

import re
import shutil
import socket

import pytest
from clients import produce_all, read_all
from cluster import eventually
from config_support import covers
from deployment import Deployment, await_cause, await_log, mount, unmount
from upgrade_fixture import unpack

DYNAMIC = "features kraft.version=1"
NO_SNAPSHOTS = {"metadata.log.max.record.bytes.between.snapshots": 1 << 20}


@pytest.fixture
def c():
    with Deployment(NO_SNAPSHOTS) as deployment:
        yield deployment


def founding(node):
    return eventually(f"{node} has a founding", lambda: node.get("/v1/state")["controller"]["founding"], 30)


def write(c, value):
    [(_, error, _)] = produce_all(c.bootstrap, "orders", [value], enable_idempotence=True)
    assert error is None


def values(c):
    return [value for _, value in read_all(c.bootstrap, "orders")]


def fill(c):
    for node in c.nodes:
        node.ready()
    c.create("orders", [list(c.brokers)])
    write(c, b"kept")


def grow_with_a_stale_file(c, role):
    """Returns three voters, of which the first still lists only itself."""
    voters = [c.add(role, 1, c.static(1))]
    if role == "controller":
        c.add("broker", 9, c.servers(1, 2, 3)).ready()
    voters[0].ready()
    c.run(DYNAMIC)
    for id in (2, 3):
        voters.append(c.add(role, id, c.servers(1, 2, 3)))
        c.run(f"quorum add {id} --timeout 60s")
    fill(c)
    return voters


def rejoin_empty(c, node):
    node.kill()
    shutil.rmtree(node.data)
    node.data.mkdir()
    c.configure(node, c.servers(1, 2, 3))
    node.start()
    c.run("wait healthy")


def test_a_wiped_voter_with_a_higher_term_leaves_the_majority_alone(c):
    first, second, third = grow_with_a_stale_file(c, "controller")
    first.kill()
    unmount(first)
    for _ in range(5):
        first.start()
        await_cause(first, "second_cluster")
        eventually("it leads", lambda: first.get("/v1/state")["controller"]["active"], 30)
        first.kill()
    c.configure(first, c.servers(1, 2, 3))
    first.start()

    text = await_cause(second, "second_cluster")["text"]
    assert f"newer founding {founding(first)}" in text and f"older founding {founding(third)}" in text
    # The broker meets the wrong controller first.
    c.brokers[9].stop()
    c.brokers[9].start()
    c.brokers[9].ready()
    c.create("later", [[9]])

    rejoin_empty(c, first)
    assert founding(first) == founding(second) and values(c) == [b"kept"]


@pytest.mark.slow
def test_a_sole_voter_refuses_clients_for_as_long_as_the_older_cluster_claims_it(c):
    first, second, third = grow_with_a_stale_file(c, "node")
    first.stop()
    unmount(first)
    first.start()
    await_log(first, "Clients are refused")
    written = [b"%d" % number for number in range(6)]
    for value in written:
        write(c, value)
    assert "A second cluster" in c.run("wait healthy --timeout 5s", succeeds=False)
    assert "Clients are refused" in await_cause(first, "second_cluster")["text"]

    third.kill()
    second.pause()
    first.ready()
    assert [it["NodeId"] for it in c.metadata(at=1)["Brokers"]] == [1]
    assert "Warning" in await_cause(first, "nothing")["details"][0]
    with socket.create_connection(first.address(), 30) as connection:
        second.go_on()
        third.start()
        assert connection.recv(1) == b""

    rejoin_empty(c, first)
    assert values(c) == [b"kept", *written]


def test_a_forgotten_voter_of_a_discarded_cluster_is_only_a_warning(c):
    old = [c.add("controller", id, c.static(1, 2, 3)) for id in (1, 2, 3)]
    assert len({founding(node) for node in old}) == 1
    for node in old:
        node.kill()
    unmount(old[0])
    node = c.add("node", 1, c.static(1))
    node.ready()
    old[2].start()

    def warnings():
        return [it for it in await_cause(node, "nothing")["details"] if it.startswith("Warning")]

    assert "controller 3 belongs to the older founding" in eventually("a warning", warnings, 30)[0]
    c.create("orders", [[1]])
    write(c, b"accepted")


def test_the_leader_of_a_newer_cluster_stops_nobody_but_neither_is_healthy(c):
    older = c.add("node", 1, c.static(1))
    fill(c)
    older.stop()
    disk = unmount(older)
    newer = [c.add("controller", id, c.static(1, 2, 3)) for id in (1, 2, 3)]
    assert len({founding(node) for node in newer}) == 1
    newer[0].stop()
    mount(older, disk)
    c.configure(older, c.static(1))
    older.start()

    for node in (older, newer[1]):
        await_cause(node, "second_cluster")
    write(c, b"accepted")


@pytest.mark.slow
@pytest.mark.parametrize("role", ["controller", "node"])
def test_disks_that_are_mounted_again_one_by_one_are_not_overwritten(c, role):
    voters = [c.add(role, id, c.static(1, 2, 3)) for id in (1, 2, 3)]
    broker = c.add("broker", 9, c.static(1, 2, 3))
    fill(c)
    original = founding(voters[0])
    for node in voters:
        node.kill()
    disks = [unmount(node) for node in voters]
    for node in voters:
        node.start()
    [second] = {founding(node) for node in voters}
    broker.gone(60)
    assert all(it in broker.log().splitlines()[-1] for it in (original, second, "A second cluster"))

    for node, disk in zip(voters, disks, strict=True):
        node.kill()
        mount(node, disk)
        node.start()
        if node is not voters[-1]:
            await_log(node, second)
    # Meeting the wrong cluster must not make the broker suspect the changes that it has missed.
    c.add("broker", 8, c.static(1, 2, 3)).ready()
    c.run("configs set orders retention.ms=-1")
    broker.start()
    c.run("wait healthy")
    assert values(c) == [b"kept"] and c.json("cluster info")["versions"]["founding"] == original


def test_a_broker_adopts_a_new_founding_once_its_checkpoint_is_deleted(c):
    controller = c.add("controller", 1, c.static(1))
    broker = c.add("broker", 9, c.static(1))
    fill(c)
    controller.kill()
    unmount(controller)
    controller.start()
    broker.gone(60)
    broker.start()
    broker.gone(60)
    assert (broker.data / "orders-0").exists()

    (broker.data / "minikafka-metadata-checkpoint").unlink()
    broker.start()
    c.run("wait healthy")
    assert founding(controller) in (broker.data / "minikafka-used-ids").read_text()
    assert len(list(broker.data.glob("orders-0.*-stray"))) == 1


def test_a_controller_that_a_restore_left_out_keeps_its_metadata(c):
    *restored, forgotten = (c.add("controller", id, c.static(1, 2, 3)) for id in (1, 2, 3))
    broker = c.add("broker", 9, c.static(1, 2, 3))
    broker.ready()
    c.run("wait healthy")
    for node in restored:
        node.kill()
    copies = [shutil.copytree(node.data, node.data.with_suffix(".copy")) for node in restored]
    for node in restored:
        node.start()
    fill(c)
    eventually("it has the topic", lambda: forgotten.get("/v1/state")["controller"]["topics"], 30)
    term = forgotten.get("/v1/state")["raft"]["term"]
    broker.kill()
    forgotten.stop()
    [segment] = (forgotten.data / "__cluster_metadata-0").glob("0*.log")
    before = segment.read_bytes()

    for node, copy in zip(restored, copies, strict=True):
        node.kill()
        mount(node, copy)
    for _ in range(term):
        for node in restored:
            if node.alive():
                node.kill()
        for node in restored:
            node.start()
        restored[0].ready()
    for _ in range(2):
        forgotten.start()
        forgotten.gone(30)
        assert "Two histories" in forgotten.log().splitlines()[-1] and segment.read_bytes() == before


def test_metadata_that_a_snapshot_replaces_can_be_recovered():
    with Deployment({"metadata.log.max.record.bytes.between.snapshots": 1}) as c:
        *others, late = (c.add("controller", id, c.static(1, 2, 3)) for id in (1, 2, 3))
        broker = c.add("broker", 9, c.static(1, 2, 3))
        fill(c)
        eventually("it has the topic", lambda: late.get("/v1/state")["controller"]["topics"], 30)
        late.stop()
        c.run("topic delete orders")
        broker.stop()
        late.start()
        await_log(late, "installed the leader's snapshot")

        for node in others:
            node.kill()
            unmount(node)
        late.kill()
        shutil.rmtree(late.data / "__cluster_metadata-0")
        for name in ("quorum-state", "quorum-checkpoint"):
            (late.data / name).unlink()
        (late.data / "metadata-replaced").rename(late.data / "__cluster_metadata-0")
        (late.data / "force-recovery").touch()
        for node in (*others, late):
            node.start()
        await_log(late, "(1 topics)")


@pytest.mark.slow
def test_a_sole_voter_that_a_cluster_without_an_id_claims_is_not_healthy(c, tmp_path):
    unpack("release-0.3.0-stopped", tmp_path)
    stored = tmp_path / "controller-102"
    cluster_id = re.search(r"cluster\.id=(.*)", (stored / "meta.properties").read_text())[1]
    c.overrides += ["-X", f"minikafka.cluster.id={cluster_id}"]

    node = c.add("node", 101, f"controller.quorum.voters=101@{c.endpoint(1)}", host=1)
    node.ready()
    voters = ",".join(f"{100 + host}@{c.endpoint(host)}" for host in (1, 2, 3))
    for host in (2, 3):
        (tmp_path / f"controller-{100 + host}").rename(c.data / f"host-{host}")
        c.add("controller", 100 + host, f"controller.quorum.voters={voters}", host=host)
    assert "older founding (no id yet)" in await_cause(node, "second_cluster")["text"]


@covers("minikafka.cluster.copy.name")
@pytest.mark.slow
def test_a_named_copy_stays_apart_from_its_running_original(c):
    nodes = [c.add("node", id, c.static(1, 2, 3)) for id in (1, 2, 3)]
    fill(c)
    c.run(DYNAMIC)
    for node in nodes:
        eventually(
            "it has the endpoints", lambda it=node: "endpoints" in (it.data / "quorum-state").read_text(), 30
        )

    with Deployment({"minikafka.cluster.copy.name": "drill"}) as copy:
        for node in nodes:
            node.kill()
        for node in nodes:
            shutil.copytree(node.data, copy.data / node.data.name)
        # The copy of node 3 finds its place in the original vacant.
        for node in nodes[:2]:
            node.start()
        nodes[0].ready()
        await_log(copy.add("node", 3, copy.servers(1, 2, 3)), "minikafka.cluster.copy.name is not set on")
        for id in (1, 2):
            copy.add("node", id, copy.servers(1, 2, 3))
        nodes[2].start()

        for cluster, value in [(copy, b"copy"), (c, b"original")]:
            cluster.run("wait healthy")
            write(cluster, value)
            assert values(cluster) == [b"kept", value]
            addresses = {it["address"] for it in cluster.json("cluster info")["brokers"]}
            assert addresses == set(cluster.bootstrap.split(","))


@pytest.mark.slow
def test_a_restore_holds_if_the_nodes_that_are_newer_than_the_backup_are_emptied(c):
    nodes = [c.add("node", id, c.static(1, 2, 3)) for id in (1, 2, 3)]
    fill(c)
    c.run(DYNAMIC)
    for node in nodes:
        node.kill()
    copies = [shutil.copytree(node.data, node.data.with_suffix(".copy")) for node in nodes]
    for node in nodes:
        node.start()
    c.run("wait healthy")
    newer = [c.add("controller", id, c.servers(1, 2, 3)) for id in (4, 5)]
    for node in newer:
        c.run(f"quorum add {node.id} --timeout 60s")
    c.run("topic delete orders")

    for node in c.nodes:
        node.kill()
    for node, copy in zip(nodes, copies, strict=True):
        mount(node, copy)
    for node in newer:
        unmount(node)
    for node in c.nodes:
        node.start()
    c.run("wait healthy")
    assert values(c) == [b"kept"] and sorted(c.voters()) == [1, 2, 3]
