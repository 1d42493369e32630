"""`explain` says why a client does not reach a broker, or is not let in."""

import json
from contextlib import suppress

import pytest
from clients import read_all
from cluster import BINARY, eventually, free_base
from confluent_kafka import Consumer, KafkaException
from findings import (
    SINGLE_REPLICAS,
    await_listed,
    await_no_problem,
    await_problem,
    explain,
    problems,
    producer,
    repeating,
    send,
)
from isolation import require
from published_port import published
from runner import minikafka
from secured import Setup
from standalone import Standalone


def add_with_host_listener(c, advertised_port):
    """Starts a broker with a second listener, HOST, and returns the address on which that listens."""
    index = len(c.nodes)
    inside, outside = f"127.0.0.1:{c.base + 2 * index}", f"127.0.0.1:{c.base + 2 * index + 1}"
    controller = "" if index else f",CONTROLLER://127.0.0.1:{c.base + 100}"
    config = {
        "listeners": f"PLAINTEXT://{inside},HOST://{outside}{controller}",
        "advertised.listeners": f"PLAINTEXT://{inside},HOST://127.0.0.1:{advertised_port}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT",
    }
    c.add("broker" if index else "node", SINGLE_REPLICAS | config)
    return outside


def test_an_advertised_port_is_unreachable(tmp_path):
    with Standalone(tmp_path) as c:
        closed_port = c.base + 19
        outside = add_with_host_listener(c, closed_port)
        c.create("orders", [[1]])
        assert send(producer(outside, message_timeout_ms=1000), "orders") == {"_MSG_TIMED_OUT"}

        words = f"Broker 1 advertises 127.0.0.1:{closed_port}", "advertised.listeners"
        for subject in ("orders", ""):
            await_problem(outside, subject, "address_unreachable", *words)
        # The clients of the other listener are not affected.
        await_no_problem(c.brokers[1].kafka, "orders")


def test_all_brokers_advertise_one_port(tmp_path):
    with Standalone(tmp_path) as c:
        outside, *_ = [add_with_host_listener(c, c.base + 1) for _ in range(3)]
        c.create("orders", [[1], [2], [3]])
        assert send(producer(outside, message_timeout_ms=1000), "orders", partition=1) == {"_MSG_TIMED_OUT"}

        for subject in ("orders", ""):
            words = "Brokers 1, 2", f"all advertise {outside}", "advertised.listeners"
            await_problem(outside, subject, "address_shared", *words)


def test_a_container_with_a_remapped_port_is_healthy(tmp_path):
    require("namespaces")
    base = free_base()
    address = f"127.0.0.1:{base + 1}"
    environment = {
        "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{base},CONTROLLER://127.0.0.1:{base + 100}",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{address}",
        "KAFKA_LOG_DIRS": str(tmp_path / "data"),
    }
    with (
        open(tmp_path / "server.log", "wb") as log,
        published(base + 1, base, [BINARY, "container"], environment, cwd=tmp_path, stdout=log, stderr=log),
    ):
        eventually(
            "the container is healthy", lambda: minikafka("health", bootstrap=address).stdout, 60, every=0.5
        )
        minikafka("topic create orders", bootstrap=address)
        client = producer(address, client_id="shop")
        assert not send(client, "orders", partition=0)
        assert read_all(address, "orders") == [(0, b"v")]

        answer = await_no_problem(address, "orders")
        assert answer["cause"] == "nothing" and "connect" in answer["checked"]
        assert "No problem found" in minikafka("explain orders", bootstrap=address).stdout
        await_no_problem(address)
        minikafka("wait healthy", bootstrap=address)

        def lists_the_producer():
            clients = minikafka("clients -o json", bootstrap=address).json()["clients"]
            return any(it["client_id"] == "shop" and it["produces_to"] == ["orders"] for it in clients)

        eventually("`clients` lists the producer", lists_the_producer, 60, every=0.5)


@pytest.fixture
def s(tmp_path):
    """A failed handshake concerns every topic, so no test shares this node."""
    with Standalone(tmp_path) as c:
        s = Setup(c.data, c.base)
        acls = {
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
        }
        s.address = c.add(
            "node", s.server() | SINGLE_REPLICAS | acls | {"minikafka.lab.faults.enable": None}
        ).kafka
        minikafka("topic create orders", bootstrap=s.address)
        yield s


def keeps_trying(config):
    client = producer(config["bootstrap.servers"], **config, message_timeout_ms=1000)

    def write():
        # Once the client knows that the topic is denied, it refuses the record itself.
        with suppress(KafkaException):
            send(client, "orders")

    return repeating(write, every=0.5)


def test_a_wrong_password(s):
    with keeps_trying(s.librdkafka("SASL_PLAINTEXT", "PLAIN", password="not-the-password")):
        await_problem(
            s.address, "orders", "handshake_failed", "127.0.0.1", "alice", "password", "credentials"
        )
        assert "not-the-password" not in json.dumps(explain(s.address))


@pytest.mark.parametrize(("listener", "protocol"), [("SSL", "PLAINTEXT"), ("PLAINTEXT", "SSL")])
def test_only_one_side_uses_tls(s, listener, protocol):
    with keeps_trying(s.librdkafka(listener) | {"security.protocol": protocol}):
        finding = await_problem(s.address, "orders", "handshake_failed", "127.0.0.1", "security.protocol")
        assert "TLS" in finding["seen"]


def test_an_acl_denies_a_producer_and_a_consumer(s):
    alice = s.librdkafka("SASL_PLAINTEXT", "PLAIN")
    with keeps_trying(alice):
        await_problem(s.address, "orders", "access_denied", "User:alice", "orders", "kafka-acls.sh")
    minikafka("topic create other", bootstrap=s.address)
    assert not problems(explain(s.address, "other"))

    consumer = Consumer(alice | {"group.id": "billing", "log_level": 0})
    try:
        consumer.subscribe(["orders"])
        with repeating(lambda: consumer.poll(0.5), every=0.1):
            await_problem(s.address, "--group billing", "access_denied", "User:alice")
            await_listed(s.address, "--group billing", "access_denied", "billing", group="billing")
    finally:
        consumer.close()
