"""At least once: it stores a failed write in SQLite, commits, and sends it again after ten seconds."""

import os
import sqlite3
import sys
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer

database = sqlite3.connect(sys.argv[1], isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS retries (id INTEGER PRIMARY KEY AUTOINCREMENT, key, value, due)")


def on_delivery(error: KafkaError | None, record: Message) -> None:
    if error:
        row = (record.key(), record.value(), time.time() + 10)
        database.execute("INSERT INTO retries (key, value, due) VALUES (?, ?, ?)", row)


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    if records:
        consumer.commit(asynchronous=False)
    due = database.execute("SELECT id, key, value FROM retries WHERE due < ?", [time.time()]).fetchall()
    for retry, key, value in due:
        producer.produce("out", value, key, on_delivery=on_delivery)
        producer.flush()
        database.execute("DELETE FROM retries WHERE id = ?", [retry])
