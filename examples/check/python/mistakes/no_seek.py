"""Mistake: it expects to get an uncommitted batch again, but the consumer moves on without a seek."""

import os

from confluent_kafka import Consumer, Message, Producer


def deliver(records: list[Message]) -> bool:
    errors = []
    for record in records:
        producer.produce(
            "out", record.value(), record.key(), on_delivery=lambda error, _: errors.append(error)
        )
    producer.flush()
    return not any(errors)


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    if records and deliver(records):
        consumer.commit(asynchronous=False)
