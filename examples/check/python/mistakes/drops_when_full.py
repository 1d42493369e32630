"""Checks its delivery results, but skips a record when the producer's queue is full."""

import os

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
queue = {"queue.buffering.max.messages": 10}
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, **queue})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(10, timeout=0.1) if not record.error()]
    for record in records:
        try:
            producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
        except BufferError:
            print("the queue is full")
    producer.flush(3)
    if records:
        consumer.commit(asynchronous=False)
