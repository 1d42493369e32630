"""Mistake: it marks a record as seen before it writes it, and so skips it after a crash."""

import os
import sqlite3
import sys

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


database = sqlite3.connect(sys.argv[1], isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS seen (value PRIMARY KEY)")
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        if database.execute("INSERT OR IGNORE INTO seen VALUES (?)", [record.value()]).rowcount:
            producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    if records:
        consumer.commit(asynchronous=False)
