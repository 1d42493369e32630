"""The nodes of `up` bound their logs, and `server.log` stays the file to read."""

import contextlib
import http.client
import os
import signal

import pytest
from cluster import Cluster, eventually
from lab_client import Lab

MAX_BYTES = 20 << 20


@pytest.fixture
def node():
    with Cluster("--lab", "--combined", "--brokers=1", "--controllers=1") as c:
        yield c.brokers[1]


def fill(node, left=0):
    """Lengthens the current file, without taking space, until `left` bytes remain."""
    node.await_log()
    os.truncate(node.data / "server.log", MAX_BYTES - left)


def rotate(node, topic):
    fill(node)
    node.cluster.create(topic, [[1]])
    eventually("the log is rotated", lambda: (node.data / "server.log").stat().st_size < MAX_BYTES, 30)


@pytest.mark.slow
def test_no_line_is_lost_and_two_earlier_files_are_kept(node):
    fill(node, left=2000)
    for number in range(30):
        node.cluster.create(f"topic-{number}", [[1]])
    events = [it["text"] for it in node.get("/v1/events?limit=1000")["events"] if "topic-" in it["text"]]
    node.await_log()

    earlier, current = ((node.data / name).read_text() for name in ("server.log.1", "server.log"))
    assert "topic-0" in earlier and earlier.endswith("\n") and "topic-29" in current
    assert len(events) >= 30 and [text for text in events if text not in earlier + current] == []

    for topic in ("second", "third", "fourth"):
        rotate(node, topic)
    assert sorted(path.name for path in node.data.glob("server.log*")) == [
        "server.log",
        "server.log.1",
        "server.log.2",
    ]


@pytest.mark.slow
@pytest.mark.expects_panic
@pytest.mark.expects_exit
def test_a_panic_and_a_fatal_signal_reach_the_current_file(node):
    log = node.data / "server.log"
    rotate(node, "first")
    with contextlib.suppress(OSError, http.client.HTTPException):
        node.post("/v1/faults/panic", {})
    assert "FATAL the node is exiting" in "\n".join(node.cluster.event("ended", 30)["log"])
    assert "panicked at" in log.read_text()

    # The supervisor opens a full log for the new process, which rotates it before its first line.
    fill(node)
    Lab.of(node.cluster).act("start", 1)
    node.ready()
    assert "starting, pid" in log.read_text().splitlines()[0]
    os.kill(int(log.read_text().split("starting, pid ")[1].split()[0]), signal.SIGABRT)
    eventually("the signal is noted", lambda: "FATAL the node was ended by signal 6" in log.read_text(), 30)
