"""The procedures of docs/operating/deploy.md and docs/operating/resize.md, while stock clients run."""

import shutil

import pytest
from clients import ask, produce_all, read_all
from cluster import eventually
from deployment import Deployment
from maintenance import stock_clients

pytestmark = pytest.mark.slow


def replicas(c):
    return [it["ReplicaNodes"] for topic in c.metadata()["Topics"] for it in topic["Partitions"]]


def test_one_node_grows_replaces_a_host_and_shrinks():
    with Deployment() as c:
        first = c.add("node", 1, c.static(1))
        first.ready()
        with stock_clients(c, replicas=[[1]] * 3) as advance:
            c.run("features kraft.version=1")
            servers = c.servers(1, 2, 3)
            c.configure(first, servers)
            for id in (2, 3):
                c.add("node", id, servers).ready()
                c.run(f"quorum add {id}")
            for id in (4, 5, 6):
                c.add("broker", id, servers).ready()
            c.run("cluster balance --replication-factor 3")
            assert {len(it) for it in replicas(c)} == {3}
            assert set().union(*replicas(c)) == {1, 2, 3, 4, 5, 6}
            advance()

            c.run("wait safe-to-stop 1")
            first.stop()
            c.add("node", 1, c.servers(7, 2, 3), host=7).ready()
            c.run("wait healthy")
            advance()

            c.run("cluster drain 4 5 6")
            for id in (4, 5, 6):
                c.brokers[id].stop()
                c.run(f"cluster remove {id}")
            c.run("wait healthy")
            assert all(sorted(it) == [1, 2, 3] for it in replicas(c))
            # Only with the new host's vote and replicas does the cluster survive this.
            c.run("wait safe-to-stop 2")
            c.brokers[2].stop()
            advance()
            assert list(c.voters()) == [1, 2, 3]


def test_a_backup_is_restored_on_other_hosts():
    with Deployment() as c:
        old = [c.add("node", id, c.static(1, 2, 3)) for id in (1, 2, 3)]
        for node in old:
            node.ready()
        c.create("kept", [[1, 2, 3]], min_insync_replicas=2)
        produce_all(c.bootstrap, "kept", [b"before"])
        c.run("features kraft.version=1")
        for node in old:
            node.stop()
            shutil.copytree(node.data, c.data / f"host-{node.id + 3}")
        # The hosts have other names, which the controller listeners do not give.
        servers = c.servers(4, 5, 6).replace("127.0.0.1", "127.0.0.2")
        for host in (4, 5, 6):
            settings = [
                servers,
                f"listeners=PLAINTEXT://:{c.base + host},CONTROLLER://:{c.base + 100 + host}",
                f"advertised.listeners=PLAINTEXT://127.0.0.2:{c.base + host}",
            ]
            c.add("node", host - 3, "\n".join(settings), host=host)
        state = c.brokers[1].data / "quorum-state"
        eventually("the new names are stored", lambda: state.read_text().count("127.0.0.2") == 3, 60)
        c.run("wait healthy")
        produce_all(c.bootstrap, "kept", [b"after"])
        assert read_all(c.bootstrap, "kept") == [(0, b"before"), (1, b"after")]


def test_a_drained_broker_does_not_hold_up_the_first_group():
    with Deployment() as c:
        first = c.add("node", 1, c.static(1))
        for node in [first, c.add("broker", 2, c.static(1)), c.add("broker", 3, c.static(1))]:
            node.ready()
        c.run("cluster drain 3")
        eventually(
            "a coordinator", lambda: ask(first, "FindCoordinator", 3, {"Key": "g"})["ErrorCode"] == 0, 60
        )
