"""Mistake: it commits only consecutive offsets, so it waits for ever at the gap that a transaction leaves."""

import os

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

MAX_UNCOMMITTED = 200


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
next_offsets: dict[int, int] = {}
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()

    for record in records:
        partition = record.partition() or 0
        offset = record.offset() or 0
        if offset == next_offsets.setdefault(partition, offset):
            next_offsets[partition] += 1
        elif offset > next_offsets[partition] + MAX_UNCOMMITTED:
            consumer.pause([TopicPartition("in", partition)])

    if records:
        offsets = [TopicPartition("in", partition, offset) for partition, offset in next_offsets.items()]
        consumer.commit(offsets=offsets, asynchronous=False)
