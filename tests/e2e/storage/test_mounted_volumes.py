"""A node keeps to the directory that it has locked, whatever its path comes to name."""

import subprocess

import pytest
from clients import produce_all, read_all
from cluster import LAB, Cluster
from damaged_logs import start
from deployment import unmount
from namespaces import in_namespaces

VALUES = [b"%d" % n for n in range(100)]
# A node that went by its path would soon write each checkpoint, and delete a segment.
BUSY = {
    "log.flush.offset.checkpoint.interval.ms": 50,
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 50,
    "log.segment.delete.delay.ms": 0,
    "replica.high.watermark.checkpoint.interval.ms": 50,
}
REASON = "no longer names the directory that this node has locked"


def contents(directory):
    """The bytes and the time of the last change of everything below `directory`."""
    entries = [directory, *directory.rglob("*")]
    return {it: (it.is_file() and it.read_bytes(), it.stat().st_mtime_ns) for it in entries}


def start_all(nodes):
    for node in nodes:
        node.start()
    for node in nodes:
        node.ready()


def stop_all(c):
    for node in sorted(c.nodes, key=lambda it: it.role == "controller"):
        node.stop()


@pytest.mark.mostly_slow
@pytest.mark.parametrize(
    "layout",
    ["--brokers=1 --controllers=1", "--combined --brokers=1", "--brokers=3 --controllers=3", "--combined"],
)
@in_namespaces()
def test_a_volume_that_is_mounted_under_a_running_node_is_unchanged_and_then_served(request, layout):
    with Cluster(*layout.split(), timers=LAB, config=BUSY) as c:
        replicas = [list(c.brokers)]
        c.create("t", replicas, retention_ms=-1)
        assert not any(error for _, error, _ in produce_all(c.bootstrap, "t", VALUES))
        stop_all(c)
        volumes = {node: unmount(node) for node in c.nodes}
        before = [contents(volume) for volume in volumes.values()]

        start_all(c.nodes)
        c.create("t", replicas, retention_ms=300)
        produce_all(c.bootstrap, "t", [b"below the mount point"])
        logs = [(node.data / "restarts.log").open() for node in c.nodes]
        c.allow_fault()
        try:
            for node, volume in volumes.items():
                subprocess.run(["mount", "--bind", volume, node.data], check=True)
            assert [node.gone(60) for node in c.nodes] == [1] * len(c.nodes)
            for log in logs:
                with log:
                    assert REASON in log.read()
            assert [contents(volume) for volume in volumes.values()] == before

            start_all(c.nodes)
            assert produce_all(c.bootstrap, "t", [b"new"]) == [(b"new", None, len(VALUES))]
            assert read_all(c.bootstrap, "t") == list(enumerate([*VALUES, b"new"]))
            stop_all(c)
        finally:
            subprocess.run(["umount", "--lazy", *(node.data for node in c.nodes)], check=False)


def test_a_node_runs_through_a_symbolic_link_until_that_leads_elsewhere():
    with Cluster("--brokers=1", "--controllers=1", timers=LAB, config=BUSY) as c:
        broker = c.brokers[1]
        c.create("t", [[1]])
        broker.stop()
        volume = broker.data.rename(c.data / "volume")
        broker.data.symlink_to(volume)
        (volume / "t-0").rename(c.data / "elsewhere")
        (volume / "t-0").symlink_to(c.data / "elsewhere")
        start(broker)
        assert not any(error for _, error, _ in produce_all(c.bootstrap, "t", VALUES))

        other = c.data / "other"
        other.mkdir()
        (c.data / "link").symlink_to(other)
        c.allow_fault()
        (c.data / "link").replace(broker.data)
        assert broker.gone(60) == 1
        assert not list(other.iterdir())
        assert REASON in (volume / "restarts.log").read_text()
        assert (volume / ".kafka_cleanshutdown").exists()

        broker.data.unlink()
        broker.data.symlink_to(volume)
        start(broker)
        assert read_all(c.bootstrap, "t") == list(enumerate(VALUES))
