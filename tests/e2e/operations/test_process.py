"""A node as a process: panics, and the limit on open files."""

import contextlib
import resource
import socket

import pytest
from clients import BROKER, Raw, configure
from cluster import eventually
from standalone import Standalone


def inject_panic(node, kind):
    # The process may exit before it responds.
    with contextlib.suppress(ConnectionError):
        node.post("/v1/faults/panic", {"kind": kind})


def assert_exits(node, thread):
    assert node.gone(30) == 101
    assert f"FATAL the node is exiting: thread '{thread}' panicked at " in node.log()
    assert not (node.data / ".kafka_cleanshutdown").exists()


@pytest.mark.parametrize("command", ["controller", "node", "container"])
@pytest.mark.expects_panic
def test_a_panic_in_an_http_handler_exits(command, tmp_path):
    with Standalone(tmp_path) as c:
        node = c.add(command)
        inject_panic(node, None)
        assert_exits(node, "http")


@pytest.mark.parametrize(
    ("victim", "kind", "thread"),
    [
        (1, "heartbeats", "controller-io"),
        (2, "heartbeats", "controller-link"),
        (2, "replication", "network"),
        (3, "fetching", "fetcher-2-0"),
    ],
)
@pytest.mark.expects_panic
def test_a_panic_in_a_background_task_exits(victim, kind, thread, tmp_path):
    with Standalone(tmp_path) as c:
        for command in ("controller", "broker", "broker"):
            c.add(command)
        c.create("t", [[2, 3]])
        inject_panic(c.nodes[victim - 1], kind)
        assert_exits(c.nodes[victim - 1], thread)


def test_the_soft_file_limit_is_raised(tmp_path):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with Standalone(tmp_path) as c:
        for command in ("controller", "broker"):
            node = c.add(command, ulimit="-Sn 128")
            assert resource.prlimit(node.pid, resource.RLIMIT_NOFILE) == (hard, hard)
        c.create("wide", [[2]] * 60)
        assert Raw(c.brokers[2]).produce("wide", b"x", partition=59)[0] == 0


@contextlib.contextmanager
def no_descriptors(node):
    """The node keeps what it has open and can open nothing more."""
    limits = resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, (0, limits[1]))
    yield
    resource.prlimit(node.pid, resource.RLIMIT_NOFILE, limits)


def test_listeners_outlast_exhausted_descriptors(tmp_path):
    with Standalone(tmp_path) as c:
        node = c.add("node")
        with no_descriptors(node):
            for port in (c.base, c.base + 100, c.base + 200):
                socket.create_connection(("127.0.0.1", port)).close()
                warning = f"cannot accept connections on 127.0.0.1:{port}"
                eventually(warning, lambda warning=warning: warning in node.log(), 30)
        node.ready()
        c.add("broker")
        c.create("t", [[1, 2]], min_insync_replicas=2)
        assert Raw(node).produce("t", b"x")[0] == 0


def test_fetchers_outlast_exhausted_descriptors(tmp_path):
    with Standalone(tmp_path) as c:
        leader, follower = c.add("node"), c.add("broker")
        c.create("t", [[1, 2]] * 2, min_insync_replicas=2)
        assert [Raw(leader).produce("t", b"x", partition)[0] for partition in (0, 1)] == [0, 0]
        with no_descriptors(follower):
            assert configure(leader, BROKER, "", num_replica_fetchers=2) == (0, None)
            eventually("a thread fails to start", lambda: "cannot start" in follower.log(), 30)
            leader.post("/v1/faults", {"kind": "replication", "action": "drop", "for_ms": 60000})
            failed_dial = f"could not open a stream to {leader.kafka}: Too many open files"
            eventually("a dial fails", lambda: failed_dial in follower.log(), 30)
            leader.post("/v1/faults", {}, "DELETE")
        assert [Raw(leader).produce("t", b"y", partition, timeout=14000)[0] for partition in (0, 1)] == [0, 0]
