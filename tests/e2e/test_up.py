"""`minikafka up`: what it prints, what it refuses, what it leaves behind."""
import json, os, pathlib, re, signal, socket, subprocess, time

import clients
import pytest
from cluster import BINARY, Cluster, eventually, free_base


def up(*words, timeout=20):
    return subprocess.run([BINARY, "up", *words], capture_output=True, text=True, timeout=timeout, stdin=subprocess.DEVNULL)


def test_ready_lists_every_process(c):
    ready = next(e for e in c.events if e["event"] == "ready")
    assert [(p["role"], p["id"]) for p in sorted(ready["processes"], key=lambda p: p["id"])] == [("broker", 1), ("broker", 2), ("broker", 3), ("controller", 101), ("controller", 102), ("controller", 103)]
    for process in ready["processes"]:
        assert os.path.exists(f"/proc/{process['pid']}") and pathlib.Path(process["data"]).is_dir()
    assert [n.kafka for n in c.brokers.values()] == [f"127.0.0.1:{c.base + 2 * i}" for i in range(3)]
    for i, node in enumerate(c.brokers.values()):
        assert node.http == f"127.0.0.1:{c.base + 200 + i}"
    for i, node in enumerate(c.controllers.values()):
        assert node.http == f"127.0.0.1:{c.base + 300 + i}"


def test_every_broker_lists_all_brokers_as_soon_as_the_cluster_is_ready():
    with Cluster("--brokers", "6") as c:
        assert [len(c.metadata(at=at)["Brokers"]) for at in c.brokers] == [6] * 6


def test_fetcher_threads_per_source(c):
    """num.replica.fetchers (1) threads for each of the two other brokers, once there is something to fetch."""
    c.create("threads", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])

    def names():
        return sorted(name for name in c.brokers[1].threads().values() if name.startswith("fetcher-"))
    eventually("a thread per source", lambda: names() == ["fetcher-2-0", "fetcher-3-0"], 20)


def test_a_port_in_use_is_named(tmp_path):
    base = free_base()
    with socket.socket() as taken:
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", base + 2))
        taken.listen()
        result = up("--base-port", str(base), "--data-dir", str(tmp_path / "d"))
    assert result.returncode != 0 and str(base + 2) in result.stderr, result


def test_a_directory_in_use_or_foreign_is_refused(c, tmp_path):
    result = up("--base-port", str(free_base()), "--data-dir", str(c.data))
    assert result.returncode != 0 and str(c.data) in result.stderr, result
    foreign = tmp_path / "photos"
    foreign.mkdir()
    (foreign / "cat.jpg").write_text("a cat")
    result = up("--base-port", str(free_base()), "--data-dir", str(foreign), "--fresh")
    assert result.returncode != 0 and (foreign / "cat.jpg").read_text() == "a cat", "nothing of somebody else's is removed"


def test_a_bad_config_is_named_with_its_neighbour(tmp_path):
    result = up("--base-port", str(free_base()), "--data-dir", str(tmp_path / "d"), "-X", "min.insync.replica=2")
    assert result.returncode != 0 and "min.insync.replicas" in result.stderr, result


def test_what_describes_one_node_does_not_reach_a_cluster(tmp_path, monkeypatch):
    """As in a container, whose environment is that of the node which runs there; other keys hold for the whole cluster."""
    for name, value in {"KAFKA_PROCESS_ROLES": "broker", "KAFKA_NODE_ID": "1", "KAFKA_LISTENERS": "INSIDE://:19092", "CLUSTER_ID": "c",
                        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "101@controller1:9093", "KAFKA_NUM_PARTITIONS": "5"}.items():
        monkeypatch.setenv(name, value)
    with Cluster(data=tmp_path) as running:
        assert sorted(running.brokers) == [1, 2, 3]
        eventually("the warning is read", lambda: "no effect on a cluster" in "".join(running.talk), 20)
        said = "".join(running.talk)
        assert "KAFKA_NODE_ID" in said and "no effect on a cluster" in said and "KAFKA_NUM_PARTITIONS" not in said
        for broker in running.brokers.values():
            assert "num.partitions = 5" in broker.log()


def test_children_end_with_their_supervisor(tmp_path):
    with Cluster(data=tmp_path) as running:
        pids = [n.pid for n in running.nodes]
        running.supervisor.kill()
        running.supervisor.wait()
        for node in running.nodes:
            node.gone(20)
    assert len(pids) == 6


@pytest.mark.smoke
def test_ctrl_c_stops_brokers_first_and_a_restart_finds_everything(tmp_path, topic):
    with Cluster(data=tmp_path) as running:
        running.create(topic, [[1, 2, 3]], min_insync_replicas=2)
        clients.produce_all(running.bootstrap, topic, [b"%d" % n for n in range(100)], acks="all")
        running.supervisor.send_signal(signal.SIGINT)
        assert running.supervisor.wait(45) in (0, 130)
        for broker in running.brokers.values():
            assert (broker.data / ".kafka_cleanshutdown").exists(), f"{broker} stopped in order"
        running.events.clear()
        running.up()
        assert [v for _, v in clients.read_all(running.bootstrap, topic, count=100)] == [b"%d" % n for n in range(100)]


def test_two_threads_per_source_when_configured(tmp_path):
    with Cluster(data=tmp_path, config={"num.replica.fetchers": 2}) as running:
        running.create("threads", [[2, 1], [2, 1], [3, 1], [3, 1]])

        def names():
            return sorted(name for name in running.brokers[1].threads().values() if name.startswith("fetcher-"))
        eventually("two threads per source", lambda: names() == ["fetcher-2-0", "fetcher-2-1", "fetcher-3-0", "fetcher-3-1"], 20)
