"""Mistake: in a rebalance it commits its position, even if it could not store its buffer."""

import os
import sys

from confluent_kafka import Consumer, KafkaException, TopicPartition

buffer: list[bytes] = []


def store() -> bool:
    try:
        with open(sys.argv[1], "ab") as file:
            file.writelines(buffer)
    except OSError as error:
        print(f"keeping {len(buffer)} records for a retry: {error}")
        return False
    buffer.clear()
    return True


def commit(consumer: Consumer) -> None:
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print(f"a commit failed: {error}")


def on_revoke(consumer: Consumer, _: list[TopicPartition]) -> None:
    store()
    commit(consumer)
    buffer.clear()


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "archive", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["in"], on_revoke=on_revoke)
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    buffer.extend((record.value() or b"") + b"\n" for record in records)
    if buffer and store():
        commit(consumer)
