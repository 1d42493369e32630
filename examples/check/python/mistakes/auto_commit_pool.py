"""Mistake: auto-commit covers the records that still wait for a thread of the pool."""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, Message


def store(record: Message) -> None:
    time.sleep(0.05)  # Stands for a call to another service.
    with open(sys.argv[1], "ab") as file:
        file.write((record.value() or b"") + b"\n")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "archive", "auto.commit.interval.ms": 1000, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["in"])
pool = ThreadPoolExecutor(4)
while True:
    record = consumer.poll(0.1)
    if record is None or record.error():
        continue
    pool.submit(store, record)
