"""Checked client traffic and the feature level, for tests that upgrade or resize a cluster."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from clients import read_all
from cluster import eventually
from confluent_kafka import Consumer, Producer
from runner import minikafka

FEATURE = "minikafka.version"
HIGHEST = 4


def level(c):
    features = minikafka("features -o json", bootstrap=c.bootstrap, code=None).json()["features"]
    return sum(it["level"] for it in features if it["name"] == FEATURE)


@contextlib.contextmanager
def stock_clients(c, replicas=([1, 2, 3], [2, 3, 1], [3, 1, 2]), name="orders"):
    """Runs an idempotent producer and a group consumer. Yields a function that waits for more records."""
    topic = c.create(name, replicas, min_insync_replicas=2)
    common = {"bootstrap.servers": c.bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}
    producer = Producer(common | {"enable.idempotence": True})
    consumer = Consumer(common | {"group.id": "reader", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    sent, outcomes, received, stop = [], [], [], threading.Event()

    def poll():
        producer.poll(0)
        received.extend(int(it.value()) for it in consumer.consume(1000, 0.02) if not it.error())
        return len(received) >= len(sent)

    def work():
        while not stop.is_set():
            n = len(sent)
            producer.produce(topic, b"%d" % n, partition=n % 3, on_delivery=lambda e, _: outcomes.append(e))
            sent.append(n)
            poll()

    def advance():
        count = len(sent) + 3
        eventually("the consumer receives new records", lambda: len(received) >= count, 60)

    with contextlib.closing(consumer), ThreadPoolExecutor() as pool:
        worker = pool.submit(work)
        try:
            advance()
            yield advance
        finally:
            stop.set()
            worker.result()
        assert producer.flush(60) == 0
        eventually("the consumer has every record", poll, 60)
    assert outcomes == [None] * len(sent)
    for partition in range(3):
        assert [n for n in received if n % 3 == partition] == sent[partition::3]
        assert [int(value) for _, value in read_all(c.bootstrap, topic, partition)] == sent[partition::3]
