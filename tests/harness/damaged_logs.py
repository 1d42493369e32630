"""Damages the log of a replica, and observes its repair."""

import os

import cluster as lab
from clients import Raw, ask

CORRUPT_MESSAGE = 2
VALUES = [b"%04d" % n + b"." * 200 for n in range(400)]
RECORDS = list(enumerate(VALUES))
SCRUB_RATE, SCRUB_INTERVAL = "minikafka.log.scrub.bytes.per.second", "minikafka.log.scrub.interval.ms"


def segments(directory):
    return sorted(directory.glob("[0-9]*.log"))


def contents(directory):
    return b"".join(path.read_bytes() for path in segments(directory))


def flip(path, position=None):
    with open(path, "r+b") as file:
        position = path.stat().st_size // 2 + 300 if position is None else position
        byte = os.pread(file.fileno(), 1, position)[0]
        os.pwrite(file.fileno(), bytes([byte ^ 1]), position)


def start(node):
    node.start()
    node.ready()


def kinds(c, topic, broker):
    return [event["kind"] for event in c.kinds(c.brokers[broker]) if event.get("topic") == topic]


def blocked(c, topic, broker):
    def condition():
        state = c.state(topic, 0, broker)
        return state["leader"] == broker and (state["repair"] or {}).get("stage") == "blocked"

    lab.eventually("the damaged replica leads for lack of another", condition, 30)


def fetch(node, topic, offset):
    partition = {"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20}
    body = {"ReplicaId": -1, "MaxBytes": 1 << 20, "Topics": [{"Topic": topic, "Partitions": [partition]}]}
    return ask(node, "Fetch", 4, body)["Responses"][0]["Partitions"][0]


def write(node, topic):
    raw = Raw(node)
    try:
        return raw.produce(topic, b"more", acks=1)[:2]
    finally:
        raw.close()


def wait(what, condition):
    return lab.eventually(what, condition, 60)


def reassign(c, topic, replicas):
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Replicas": replicas}]}]
    node = next(it for it in c.brokers.values() if it.alive())
    response = ask(node, "AlterPartitionReassignments", 0, {"TimeoutMs": 10000, "Topics": topics})
    assert response["Responses"][0]["Partitions"][0]["ErrorCode"] == 0
