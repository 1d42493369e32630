"""Mistake: after three attempts it logs the error, and commits."""

import os
from functools import partial

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, record: Message, attempt: int = 1) -> None:
    if error and attempt < 3:
        again = partial(on_delivery, attempt=attempt + 1)
        producer.produce("out", record.value(), record.key(), on_delivery=again)
    elif error:
        print(f"giving up: {error}")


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
