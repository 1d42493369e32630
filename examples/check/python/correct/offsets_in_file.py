"""At least once: it commits nothing, and stores the offsets of delivered records in an SQLite file."""

import os
import sqlite3
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


database = sqlite3.connect(sys.argv[1], isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS offsets (partition PRIMARY KEY, delivered)")


def on_assign(consumer: Consumer, partitions: list[TopicPartition]) -> None:
    stored = dict(database.execute("SELECT partition, delivered + 1 FROM offsets"))
    for it in partitions:
        it.offset = stored.get(it.partition, OFFSET_BEGINNING)
    consumer.assign(partitions)


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"], on_assign=on_assign)
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    delivered = {record.partition(): record.offset() for record in records}
    database.executemany("REPLACE INTO offsets VALUES (?, ?)", delivered.items())
