"""Exactly once: each row in SQLite has its offset. Its automatic commits run ahead, and it ignores them."""

import os
import sqlite3
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

database = sqlite3.connect(sys.argv[1])
database.execute("PRAGMA journal_mode = WAL")
database.execute("CREATE TABLE IF NOT EXISTS rows (part, position, value, PRIMARY KEY (part, position))")


def on_assign(consumer: Consumer, partitions: list[TopicPartition]) -> None:
    stored = dict(database.execute("SELECT part, MAX(position) + 1 FROM rows GROUP BY part"))
    for it in partitions:
        it.offset = stored.get(it.partition, OFFSET_BEGINNING)
    consumer.assign(partitions)


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({"bootstrap.servers": servers, "group.id": "archive", "auto.commit.interval.ms": 100})
consumer.subscribe(["in"], on_assign=on_assign)
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    time.sleep(0.3)
    rows = [(record.partition(), record.offset(), record.value()) for record in records]
    with database:
        database.executemany("INSERT OR IGNORE INTO rows VALUES (?, ?, ?)", rows)
