"""The broker keys whose effect one observation shows after a restart."""

import contextlib
import json
import pathlib
import socket

from clients import ask
from cluster import probe
from config_support import Log
from metrics import Metrics


def connect(address):
    return contextlib.closing(socket.create_connection(address, 20))


def threads(node):
    return len(list(pathlib.Path(f"/proc/{node.pid}/task").iterdir()))


def batches_per_fetch(c):
    log = Log(c)
    for _ in range(3):
        log.append(value=b"x" * 2000)
    return sum("base" in batch for batch in log.batches())


def fetch_sessions(c):
    log = Log(c)
    for _ in range(3):
        log.fetch(session_epoch=0)
    return Metrics(log.broker)("kafka_server_fetchsessioncache_numincrementalfetchsessions")


def partitions_per_page(c):
    log = Log(c, partitions=3)
    request = {"Topics": [{"Name": log.name}], "ResponsePartitionLimit": 100, "Cursor": None}
    return len(ask(log.broker, "DescribeTopicPartitions", 0, request)["Topics"][0]["Partitions"])


def closes_on_a_5_kb_request(c):
    connection = probe.Conn(c.brokers[1].address())
    with connection.s:
        request = {"Topics": [{"Name": "x" * 100}] * 50, "AllowAutoTopicCreation": False}
        return connection.call("Metadata", 12, request) == "closed"


def logs_json(c):
    line = [line for line in c.brokers[1].log().splitlines() if "Awaiting socket connections" in line][-1]
    return line.startswith("{") and bool(json.loads(line))


def has_32_threads(c):
    return threads(c.brokers[1]) >= 32


# Key, observation, and its result for each value.
LIMITS = [
    ("fetch.max.bytes", batches_per_fetch, {1024: 1, 5000: 2}),
    ("max.incremental.fetch.session.cache.slots", fetch_sessions, {0: 0, 2: 2}),
    ("max.request.partition.size.limit", partitions_per_page, {1: 1, 2: 2}),
    ("minikafka.front.threads", has_32_threads, {32: True, 1: False}),
    ("minikafka.log.format", logs_json, {"json": True, "text": False}),
    ("socket.request.max.bytes", closes_on_a_5_kb_request, {4000: True, 8000: False}),
]
