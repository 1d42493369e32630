"""Listeners and connections: address families, advertised names, limits and slow links."""

import contextlib
import socket
import threading
import time

import pytest
from clients import BROKER, DELETE, SET, Raw, ask, codec, produce_all, read_all
from cluster import eventually, probe
from config_support import covers
from connections import admitted, must_wait
from prerequisites import has
from standalone import Standalone

needs_ipv6 = pytest.mark.skipif(not has("IPv6"), reason="needs IPv6")


def fill(address, count):
    """Opens exactly as many connections as the broker still admits."""
    connections = [admitted(address) for _ in range(count)]
    assert all(connections) and must_wait(address)
    return connections


def test_listeners_without_a_host(tmp_path):
    with Standalone(tmp_path, bind="") as c:
        c.add("node")
        for host in ["127.0.0.1", "::1"] if has("IPv6") else ["127.0.0.1"]:
            assert admitted((host, c.base))
            for port in (c.base + 100, c.base + 200):
                socket.create_connection((host, port)).close()
        [broker] = eventually("the broker is listed", lambda: c.metadata()["Brokers"], 30)
        assert broker["Host"] in (socket.gethostname(), socket.getfqdn())


@needs_ipv6
def test_a_cluster_on_ipv6_literals(tmp_path):
    with Standalone(tmp_path, host="[::1]") as c:
        for command in ("controller", "broker", "broker"):
            c.add(command)
        c.create("t", [[2, 3]], min_insync_replicas=2)
        assert produce_all(c.brokers[3].kafka, "t", [b"x"], acks="all") == [(b"x", None, 0)]
        assert read_all(c.brokers[3].kafka, "t") == [(0, b"x")]
        for node in c.nodes:
            eventually(
                f"{node} reaches the others",
                lambda node=node: node.get("/v1/explain?topic=t")["cause"] == "nothing",
                30,
            )


@pytest.mark.parametrize("dedicated", [False, True])
def test_max_connections_never_shuts_out_a_follower(dedicated, tmp_path):
    with Standalone(tmp_path) as c, contextlib.ExitStack() as silent:
        c.add("controller")
        config, address = {"max.connections": 3}, ("127.0.0.1", c.base + 2)
        if dedicated:
            address = ("127.0.0.1", c.base + 3)
            config["listeners"] = f"PLAINTEXT://127.0.0.1:{c.base + 2},CLIENT://127.0.0.1:{c.base + 3}"
            config["listener.security.protocol.map"] = (
                "PLAINTEXT:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT"
            )
        leader, follower = c.add("broker", config), c.add("broker")
        c.create("t", [[2, 3]])
        follower.stop()
        clients = fill(address, 3)
        assert admitted(leader.address()) if dedicated else must_wait(leader.address())
        flood = [silent.enter_context(socket.create_connection(address, 30)) for _ in range(200)]
        assert flood[0].recv(1) == b"", "connections above the limit do not pile up"
        assert c.state("t", 0, 2)["isr"] == [2]
        follower.start()
        eventually("the follower rejoins", lambda: len(c.state("t", 0, 2)["isr"]) == 2, 30)
        assert all(client.call("ApiVersions", 0)["ErrorCode"] == 0 for client in clients)


@covers("max.connections")
def test_max_connections_follows_dynamic_config(tmp_path):
    with Standalone(tmp_path) as c:
        node = c.add("node", {"max.connections": 2})
        admin = fill(node.address(), 2)[0]
        # The cluster default, this broker's override, and the removal of each.
        for name, value, limit in [("", "4", 4), ("1", "1", 1), ("1", None, 4), ("", None, 2)]:
            change = {"Name": "max.connections", "ConfigOperation": SET if value else DELETE, "Value": value}
            resource = {"ResourceType": BROKER, "ResourceName": name, "Configs": [change]}
            response = admin.call("IncrementalAlterConfigs", 1, {"Resources": [resource]})
            assert response["Responses"][0]["ErrorCode"] == 0
            committed = node.get("/v1/state")["raft"]["commit"]
            eventually(
                "the broker has the change",
                lambda end=committed: node.get("/v1/state")["broker"]["metadata_offset"] >= end - 1,
                30,
            )
            for client in fill(node.address(), limit - 1):
                client.s.close()


def test_a_higher_connection_limit_admits_a_waiting_client(tmp_path):
    with Standalone(tmp_path) as c:
        node = c.add("node", {"max.connections": 1})
        admin, waiting = admitted(node.address()), probe.Conn(node.address(), 30)
        waiting.send("ApiVersions", 0, {})
        eventually("it waits", lambda: "has to wait: max.connections (1)" in node.log(), 30)
        change = {"Name": "max.connections", "Value": "2"}
        resource = {"ResourceType": BROKER, "ResourceName": "", "Configs": [change]}
        admin.call("IncrementalAlterConfigs", 1, {"Resources": [resource]})
        assert waiting.answer("ApiVersions", 0)["ErrorCode"] == 0


def test_only_silence_closes_a_connection(tmp_path):
    request = codec.frame(codec.header(18, 0, 1))
    with Standalone(tmp_path) as c:
        node = c.add("node", {"connections.max.idle.ms": 2000})
        silent = [probe.Conn(node.address()) for _ in range(3)]
        for connection, sent in zip(silent, (0, 2, 6)):
            connection.raw(request[:sent])
        slow = admitted(node.address())
        for byte in request:
            slow.raw(bytes([byte]))
            time.sleep(4 / len(request))
        assert slow.answer("ApiVersions", 0)["ErrorCode"] == 0
        assert [connection.read() for connection in silent] == ["closed"] * 3


@pytest.mark.slow
def test_a_batch_above_the_default_request_size_replicates(tmp_path):
    size, limit = 112_000_000, 120_000_000
    with Standalone(tmp_path) as c:
        # The follower keeps the default limits.
        leader, _ = c.add("node", {"socket.request.max.bytes": limit}), c.add("broker")
        c.create("t", [[1, 2]], min_insync_replicas=2, max_message_bytes=limit)
        [(_, error, _)] = produce_all(leader.kafka, "t", [b"x" * size], message_max_bytes=limit, retries=0)
        assert error is None
        assert c.state("t", 0, 2)["log_end_offset"] == 1


@contextlib.contextmanager
def slow_proxy(port, target, bytes_per_second):
    def copy(source, destination):
        with contextlib.suppress(OSError), source:
            while data := source.recv(4096):
                destination.sendall(data)
                time.sleep(len(data) / bytes_per_second)
            destination.shutdown(socket.SHUT_RDWR)

    def accept():
        with contextlib.suppress(OSError):
            while True:
                ends = (listener.accept()[0], socket.create_connection(target))
                for direction in (ends, ends[::-1]):
                    threading.Thread(target=copy, args=direction, daemon=True).start()

    with socket.create_server(("127.0.0.1", port)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)


@pytest.mark.no_stall  # A fetcher gives a silent link 3 s.
def test_a_follower_keeps_a_slow_link_and_drops_a_silent_one(tmp_path):
    with Standalone(tmp_path) as c, slow_proxy(c.base + 1, ("127.0.0.1", c.base), 100_000):
        leader = c.add("node", {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{c.base + 1}"})
        follower = c.add("broker")
        c.create("t", [[1, 2]], min_insync_replicas=2)
        # Pings wait behind this batch for six seconds.
        assert Raw(leader, 30).produce("t", b"x" * 600_000, timeout=25000)[0] == 0
        assert "lost the stream" not in follower.log()
        leader.pause()
        eventually("the follower gives the connection up", lambda: "lost the stream" in follower.log(), 20)


def test_a_broker_loads_a_large_metadata_entry_over_a_slow_link(tmp_path):
    with Standalone(tmp_path) as c, slow_proxy(c.base + 101, ("127.0.0.1", c.base + 100), 30_000):
        node = c.add("node")
        # One entry of 240 KB takes eight seconds, longer than a silent stream is kept.
        config = {"Name": "leader.replication.throttled.replicas", "Value": ",".join(["0:1"] * 7500)}
        topics = [
            {"Name": f"t{n}", "NumPartitions": 1, "ReplicationFactor": 1, "Configs": [config]}
            for n in range(8)
        ]
        response = ask(node, "CreateTopics", 4, {"Topics": topics, "timeoutMs": 30000})
        assert [topic["ErrorCode"] for topic in response["Topics"]] == [0] * 8
        broker = c.add("broker", {"controller.quorum.voters": f"1@127.0.0.1:{c.base + 101}"})
        assert len(c.metadata(at=broker.id)["Topics"]) == 8
