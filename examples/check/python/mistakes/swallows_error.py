"""Mistake: it logs a failed write to the file in its argument, and commits the record."""

import os
import sys

from confluent_kafka import Consumer, Message


def store(record: Message) -> None:
    with open(sys.argv[1], "ab") as file:
        file.write((record.value() or b"") + b"\n")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "archive", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        try:
            store(record)
        except OSError as error:
            print(f"could not store a record: {error}", file=sys.stderr)
    if records:
        consumer.commit(asynchronous=False)
