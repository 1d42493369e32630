"""Mistake: it starts an asynchronous commit, and then appends the batch to the file in its argument."""

import os
import sys
import time

from confluent_kafka import Consumer, Message


def store(record: Message) -> None:
    time.sleep(0.01)  # Stands for a call to another service.
    with open(sys.argv[1], "ab") as file:
        file.write((record.value() or b"") + b"\n")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "archive", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    if records:
        consumer.commit()
    for record in records:
        store(record)
