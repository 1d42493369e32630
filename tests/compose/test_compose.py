"""Both compose files: up with one command, reachable from both sides, whole again after stop, kill, pause, down and a lost volume."""
import json
import time

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import AdminClient, NewTopic

import clients
from lab_client import Lab
from lab import INSIDE, OUTSIDE, Compose, eventually

# Kafka's: after so many seconds without its heartbeats the controllers give a broker up.
SESSION = 9


@pytest.fixture(params=["separate", "combined"])
def c(request):
    if request.param == "separate":
        request.getfixturevalue("compose_v1")
    with Compose(request.param) as running:
        yield running


def write(topic, values):
    outcomes = clients.produce_all(OUTSIDE, topic, values, acks="all")
    assert not [error for _, error, _ in outcomes if error]


def test_reached_from_both_sides(c):
    print(f"{c.layout}: healthy {c.healthy_after:.1f} s after `up`")
    c.inside("kafka1", "minikafka", "topic", "create", "sides", "--partitions", "1", "-b", INSIDE)
    write("sides", [b"from outside"])
    c.inside("kafka3", "sh", "-c", f"echo from inside | minikafka produce sides --acks all -b {INSIDE}")
    assert [value for _, value in clients.read_all(OUTSIDE, "sides")] == [b"from outside", b"from inside"]
    assert c.inside("kafka2", "minikafka", "consume", "sides", "--from", "beginning", "--exit-eof", "-b", INSIDE).splitlines()[:2] == ["from outside", "from inside"]


@pytest.mark.parametrize("way, back", [("stop", "start"), ("kill", "start"), ("pause", "unpause")])
def test_a_broker_goes_and_returns(c, way, back):
    topic = f"one-{way}"
    c.inside("kafka1", "minikafka", "topic", "create", topic, "--assignment", "3:1:2", "--config", "min.insync.replicas=2", "-b", INSIDE)
    write(topic, [b"before"])
    c(way, "kafka3")
    begun = time.monotonic()
    if way == "stop":
        # It left the ISR before it ended, and nobody had to miss it.
        assert c.partitions(topic) == [(1, [1, 2])]
    else:
        eventually("the others are in sync without it", lambda: c.partitions(topic) == [(1, [1, 2])], 5 * SESSION, every=0.2)
    print(f"{c.layout}, {way}: out of the ISR after {time.monotonic() - begun:.1f} s")
    write(topic, [b"meanwhile"])
    c(back, "kafka3")
    c.whole(topic)
    c.healthy()
    assert [value for _, value in clients.read_all(OUTSIDE, topic, count=2)] == [b"before", b"meanwhile"]


def test_a_stock_client_starts_the_first_group_while_a_broker_is_stopped(c):
    assert "__consumer_offsets" not in AdminClient({"bootstrap.servers": OUTSIDE}).list_topics(timeout=30).topics
    c.inside("kafka1", "minikafka", "topic", "create", "led-by-3", "--assignment", "3:1:2", "-b", INSIDE)
    c("stop", "kafka3")
    admin = AdminClient({"bootstrap.servers": OUTSIDE})
    admin.create_topics([NewTopic("while-stopped", 1, 3)])["while-stopped"].result(60)
    write("while-stopped", [b"read by the first group"])
    consumer = Consumer({"bootstrap.servers": OUTSIDE, "group.id": "first", "auto.offset.reset": "earliest"})
    consumer.subscribe(["while-stopped"])
    record = eventually("the group reads it", lambda: consumer.consume(1, 1), 60)[0]
    assert record.value() == b"read by the first group"
    consumer.commit(asynchronous=False)
    consumer.close()
    c("start", "kafka3")
    c.whole("while-stopped")
    c.healthy()


def test_the_web_ui_stops_and_starts_a_node(c):
    c.inside("lab", "minikafka", "health", "--wait", "60s")
    status = c.inside("lab", "minikafka", "lab", "status", "-o", "json")
    ui = Lab(json.loads(status[status.index("{"):].splitlines()[0])["ui"])
    assert ui.url in c("logs", "lab")
    ui.until("all nodes have connected", lambda t: len(t["nodes"]) == len(c.nodes))
    ui.heal()
    ui.call("PUT", "/v1/lab/producer", {})
    ui.act("cut", 2, peer=1)
    c.inside("lab", "minikafka", "lab", "slow-link", "kafka1", "--rate", "1MB")
    ui.until("the link is slow", lambda t: [it["bytes_per_s"] for it in t["nodes"]["1"]["faults"]] == [10**6])
    ui.act("stop", 3)
    ui.until("the fault is set and the node is gone", lambda t: t["nodes"]["2"]["faults"] and t["nodes"]["3"]["state"] == "exited")
    assert "no response" in c.inside("kafka3", "minikafka", "health", check=False)
    ui.heal()
    ui.until("a write succeeds", lambda t: t["meta"]["producer"]["counts"]["ok"])
    ui.call("DELETE", "/v1/lab/producer")
    c.healthy()


def test_the_lab_fails_a_client_request(c):
    c.inside("lab", "minikafka", "health", "--wait", "60s")
    c.inside("kafka1", "minikafka", "topic", "create", "ruled", "--partitions", "1", "-b", INSIDE)
    c.inside("lab", "minikafka", "lab", "fail", "produce", "--topic", "ruled", "--error", "INVALID_RECORD", "--count", "1")
    [(_, error, _)] = clients.produce_all(OUTSIDE, "ruled", [b"rejected"], acks="all")
    assert "INVALID_RECORD" in str(error)
    write("ruled", [b"accepted"])
    c.inside("lab", "minikafka", "lab", "heal", "--wait")
    assert [value for _, value in clients.read_all(OUTSIDE, "ruled")] == [b"accepted"]


def test_an_emptied_broker_takes_nothing_along(c):
    """The leader crashes and comes back with an empty disk, sooner than anybody has missed it: it must follow, not lead with nothing."""
    values = [b"kept %d" % n for n in range(100)]
    c.inside("kafka1", "minikafka", "topic", "create", "emptied", "--assignment", "3:1:2", "-b", INSIDE)
    write("emptied", values)
    c("kill", "kafka3")
    c("run", "--rm", "--no-deps", "-T", "kafka3", "sh", "-c", "rm -rf ${KAFKA_LOG_DIRS:-/var/lib/kafka/data}/*")
    c("start", "kafka3")
    c.healthy()
    c.whole("emptied")
    assert [value for _, value in clients.read_all(OUTSIDE, "emptied", count=len(values))] == values
    # What it has now is what it read from the others.
    c.inside("kafka1", "minikafka", "leader", "elect", "emptied", "-b", INSIDE)
    eventually("it leads again", lambda: c.partitions("emptied")[0][0] == 3, 30, every=0.2)
    assert [value for _, value in clients.read_all(OUTSIDE, "emptied", count=len(values))] == values


def test_down_and_up_in_any_order_keep_the_data(c):
    values = [b"kept %d" % n for n in range(100)]
    c.inside("kafka1", "minikafka", "topic", "create", "kept", "--partitions", "1", "-b", INSIDE)
    write("kept", values)
    c("down")
    # First those who need others, long before these exist: even their names mean nothing yet.
    early = ["kafka3"] if c.layout == "combined" else ["kafka1", "kafka2", "kafka3"]
    c("up", "-d", *early)
    waits = eventually("it says that it is not ready", lambda: "not ready" in (said := c.inside("kafka3", "minikafka", "health", check=False)) and said, 60, every=0.5)
    print(f"{c.layout}, before the others are there: {waits.strip()}")
    c("up", "-d")
    c.healthy()
    c.whole("kept")
    assert [value for _, value in clients.read_all(OUTSIDE, "kept", count=len(values))] == values
