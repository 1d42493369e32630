"""Mistake: it commits a batch before it appends it to the file in its argument."""

import os
import sys

from confluent_kafka import Consumer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({"bootstrap.servers": servers, "group.id": "archive", "enable.auto.commit": False})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    if records:
        consumer.commit(asynchronous=False)
        with open(sys.argv[1], "ab") as file:
            file.writelines((record.value() or b"") + b"\n" for record in records)
