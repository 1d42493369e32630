"""Mistake: in a rebalance it commits its position, and forgets what it has not written yet.

Its arguments are a file and the assignor.
"""

import os
import sys
import time

from confluent_kafka import Consumer, KafkaException, TopicPartition

buffer: list[bytes] = []


def commit(consumer: Consumer) -> None:
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print(f"a commit failed during a rebalance: {error}")


def on_revoke(consumer: Consumer, _: list[TopicPartition]) -> None:
    if buffer:
        commit(consumer)
        buffer.clear()


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "archive", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, "partition.assignment.strategy": sys.argv[2], **group})
consumer.subscribe(["in"], on_revoke=on_revoke)
written_at = time.monotonic()
while True:
    record = consumer.poll(0.1)
    if record and not record.error():
        buffer.append((record.value() or b"") + b"\n")
    if buffer and time.monotonic() > written_at + 1:
        with open(sys.argv[1], "ab") as file:
            file.writelines(buffer)
        buffer.clear()
        commit(consumer)
        written_at = time.monotonic()
