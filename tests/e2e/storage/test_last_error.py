"""A node that exits over its disk names the file and the system's error in its last line."""

import contextlib

import pytest
from clients import Raw, ask
from disk_faults import WRITES, failing_calls, segment
from isolation import require
from standalone import Standalone

SYNCS = "fsync,fdatasync"


@pytest.fixture
def c(tmp_path):
    require("strace")
    with Standalone(tmp_path) as cluster:
        yield cluster


def broker_with_topic(c, command):
    if command == "broker":
        c.add("controller")
    node = c.add(command)
    c.create("t", [[node.id]], flush_messages=1)
    return node


def delete_topic(node):
    # The node may exit before it responds.
    with contextlib.suppress(Exception):
        ask(node, "DeleteTopics", 4, {"TopicNames": ["t"], "TimeoutMs": 1000})


def assert_exits_with(node, path, error):
    assert node.gone(30) == 1
    last = node.log().strip().splitlines()[-1]
    assert last.startswith("error: ") and str(path) in last and error in last, last


@pytest.mark.parametrize(("command", "calls"), [("broker", WRITES), ("broker", SYNCS), ("node", WRITES)])
def test_a_failed_segment(c, command, calls):
    node = broker_with_topic(c, command)
    with failing_calls(node, segment(node, "t"), calls, "error=EIO"), contextlib.closing(Raw(node)) as raw:
        raw.produce("t", b"v")
        assert_exits_with(node, segment(node, "t"), "Input/output error")
    assert any("WARN" in line and "The log directory is offline" in line for line in node.log().splitlines())


def test_a_directory_that_overlayfs_does_not_rename(c):
    node = broker_with_topic(c, "broker")
    with failing_calls(node, node.data / "t-0", "rename,renameat,renameat2", "error=EXDEV"):
        delete_topic(node)
        assert_exits_with(node, node.data / "t-0", "Invalid cross-device link")


@pytest.mark.parametrize("command", ["broker", "node"], ids=["controller", "node"])
def test_a_failed_metadata_log(c, command):
    broker = broker_with_topic(c, command)
    controller = c.nodes[0]
    file = segment(controller, "__cluster_metadata")
    with failing_calls(controller, file, SYNCS, "error=EIO"):
        delete_topic(broker)
        assert_exits_with(controller, file, "Input/output error")
