"""A node returns the memory of a burst, and reports what it has allocated."""

import contextlib
import socket

import pytest
from clients import Writer
from cluster import Cluster, eventually, probe
from node_memory import MB, anonymous_bytes, live_bytes, write_backlog

PARTITIONS = 16
READERS = 16


@contextlib.contextmanager
def unread_fetches(broker, topic):
    """The broker holds a response for each of these connections, because they do not read it."""
    partitions = [{"Partition": index, "PartitionMaxBytes": 1 << 20} for index in range(PARTITIONS)]
    request = {"MaxBytes": 50 << 20, "Topics": [{"Topic": topic, "Partitions": partitions}]}
    with contextlib.ExitStack() as stack:
        for _ in range(READERS):
            connection = probe.Conn(broker.address())
            stack.enter_context(connection.s).settimeout(60)
            connection.send("Fetch", 12, request)
            assert connection.s.recv(1, socket.MSG_PEEK)
        yield


@pytest.mark.slow
@pytest.mark.parametrize("layout", ["--controllers=1", "--combined"])
def test_the_memory_of_a_burst_is_returned_while_light_traffic_goes_on(layout):
    with Cluster("--brokers=1", layout) as c:
        broker = c.brokers[1]
        c.create("backlog", [[1]] * PARTITIONS)
        c.create("light", [[1]])
        before, live_before = anonymous_bytes(broker), live_bytes(broker)
        write_backlog(c.bootstrap, "backlog", megabytes=32, record_bytes=100_000)

        writer = Writer(broker, "light")
        try:
            with unread_fetches(broker, "backlog"):
                assert live_bytes(broker) > live_before + 50 * MB
                assert anonymous_bytes(broker) > before + 50 * MB

            eventually("the responses are freed", lambda: live_bytes(broker) < live_before + 10 * MB, 120)
            eventually("the memory is returned", lambda: anonymous_bytes(broker) < before + 20 * MB, 120)
        finally:
            writer.end()
