"""Shared by the tests of writes that wait for a follower."""

import clients
import confluent_kafka
from config_support import now, small_cluster, wait

# A paused follower stays in the ISR until the test removes it.
NO_EXPIRY = {"broker.session.timeout.ms": 120_000, "replica.lag.time.max.ms": 120_000}


def cluster_without_expiry(config=None, brokers=3):
    return small_cluster(
        {**NO_EXPIRY, "minikafka.lab.faults.enable": "true", **(config or {})}, brokers=brokers
    )


def log_end(c, topic, at=1):
    return (c.state(topic, 0, at) or {}).get("log_end_offset", 0)


def move(c, topic, replicas, partition=0):
    """Reassigns a partition of broker 1, and waits until that is complete."""
    assert clients.reassign(c.brokers[1], topic, replicas, partition) == 0
    wait("the move", lambda: c.partition(topic, partition, at=1)["replicas"] == replicas)


def slow_disk(node, delay_ms):
    node.post("/v1/faults", {"kind": "disk", "action": "slow", "delay_ms": delay_ms, "for_ms": 120_000})


def stored(c, topic, count=0):
    return [value for _, value in clients.read_all(c.brokers[1].kafka, topic, count=count)]


class Producer:
    """A librdkafka producer that sends each record in a request of its own."""

    def __init__(self, c, config=None):
        defaults = {
            "bootstrap.servers": c.brokers[1].kafka,
            "linger.ms": 0,
            "batch.num.messages": 1,
            "log_level": 0,
        }
        self.client = confluent_kafka.Producer({**defaults, **(config or {})})
        self.errors = []

    def send(self, topic, *values):
        for value in values:
            self.client.produce(
                topic, value, partition=0, on_delivery=lambda error, _: self.errors.append(error)
            )

    def flush(self):
        assert self.client.flush(60) == 0
        assert not any(self.errors), [error for error in self.errors if error]


class Pipeline:
    """A connection to broker 1 that sends requests without waiting for responses."""

    def __init__(self, c):
        self.connection = clients.probe.Conn(c.brokers[1].address(), 30)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.connection.s.close()

    def send(self, *topics, timeout=60_000, backlog=(), **batch):
        """Sends a write to each topic, after those of `backlog` with acks=1, all with one system call."""
        frames = []
        self.connection.raw = frames.append
        for topic, acks in [(it, 1) for it in backlog] + [(it, -1) for it in topics]:
            records = clients.codec.batch(1, ts=now(), **batch)
            data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": records}]}]
            request = {"TransactionalId": None, "Acks": acks, "TimeoutMs": timeout, "TopicData": data}
            self.connection.send("Produce", 8, request)
        del self.connection.raw
        self.connection.raw(b"".join(frames))

    def codes(self, count):
        responses = [self.connection.answer("Produce", 8) for _ in range(count)]
        return [it["Responses"][0]["PartitionResponses"][0]["ErrorCode"] for it in responses]
