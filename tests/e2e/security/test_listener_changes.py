"""Replication moves to another listener, and to TLS, in the rolling restarts of docs/operating/secure.md."""

import socket
from pathlib import Path

import barrier
import pytest
from clients import Raw
from cluster import HTTP_ACCESS, LAB, Cluster
from deployment import await_log
from maintenance import stock_clients
from runner import minikafka
from secured import Setup, write_properties
from waiting import wait

# Each listener's protocol, and the distance of its port from the broker's first.
LISTENERS = {"PLAINTEXT": ("PLAINTEXT", 0), "OLD": ("PLAINTEXT", 10), "TLS": ("SSL", 310)}
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


def port(node, listener):
    return node.address()[1] + LISTENERS[listener][1]


def configure(node, names, serving, settings=None):
    """Gives a broker these listeners. Clients keep using PLAINTEXT."""
    listeners = [f"{name}://127.0.0.1:{port(node, name)}" for name in names]
    controller = [f"CONTROLLER://{node.facts['controller']}"] if node.role == "node" else []
    changes = {
        "listeners": ",".join(listeners + controller),
        "advertised.listeners": ",".join(listeners),
        "listener.security.protocol.map": ",".join(
            ["CONTROLLER:PLAINTEXT", *(f"{name}:{LISTENERS[name][0]}" for name in names)]
        ),
        "inter.broker.listener.name": serving,
    }
    lines = [it for it in Path(node.config).read_text().splitlines() if not it.startswith("#")]
    write_properties(Path(node.config), dict(it.split("=", 1) for it in lines) | changes | (settings or {}))


def restart(node):
    node.stop()
    node.start()
    node.ready(60)


def roll(c, advance, *configuration):
    for node in c.brokers.values():
        minikafka("wait safe-to-stop", str(node.id), bootstrap=c.bootstrap)
        configure(node, *configuration)
        restart(node)
        barrier.await_replicas(c, in_sync=True)
        minikafka("wait healthy", bootstrap=c.bootstrap)
        advance()


def serves_replication(node, listener):
    with socket.create_connection(("127.0.0.1", port(node, listener)), 10) as connection:
        connection.sendall(HTTP2_PREFACE)
        try:
            return bool(connection.recv(9))
        except ConnectionResetError:
            return False


@pytest.mark.mostly_slow
@pytest.mark.parametrize("layout", ["--controllers=1", "--combined"])
def test_replication_moves_to_another_listener_and_then_to_tls_under_load(layout, tmp_path):
    setup = Setup(tmp_path, 0)
    setup.issue("node", "subjectAltName=IP:127.0.0.1")
    stores = setup.key_store("node") | setup.trust_store() | HTTP_ACCESS

    with Cluster(layout, config={"offsets.topic.num.partitions": 2}) as c, stock_clients(c) as advance:
        roll(c, advance, ["PLAINTEXT", "OLD"], "PLAINTEXT")
        roll(c, advance, ["PLAINTEXT", "OLD"], "OLD")
        assert [serves_replication(c.brokers[1], it) for it in ("PLAINTEXT", "OLD")] == [False, True]

        roll(c, advance, ["PLAINTEXT", "OLD", "TLS"], "OLD", stores)
        roll(c, advance, ["PLAINTEXT", "OLD", "TLS"], "TLS")
        roll(c, advance, ["PLAINTEXT", "TLS"], "TLS")
        assert not serves_replication(c.brokers[1], "PLAINTEXT")


def test_a_broker_does_not_dial_a_listener_that_it_lacks():
    with Cluster("--controllers=1", "--brokers=2", timers=LAB) as c:
        leader, follower = c.brokers.values()
        configure(leader, ["PLAINTEXT", "OLD"], "OLD")
        restart(leader)
        minikafka("topic create t --assignment 1:2 -c min.insync.replicas=2", bootstrap=c.bootstrap)

        await_log(
            follower, "broker 1 serves other nodes on listener OLD (PLAINTEXT), but this node has no such"
        )
        assert Raw(leader).produce("t", b"v", timeout=500)[0] != 0
        wait(
            "explain names the listener",
            lambda: (
                "listener OLD"
                in " ".join(minikafka("explain t", bootstrap=c.bootstrap, code=None).stdout.split())
            ),
        )
