"""At least once: it takes half a second for each record."""

import os
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    record = consumer.poll(0.1)
    if record is None or record.error():
        continue
    time.sleep(0.5)  # Stands for a call to another service.
    producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    consumer.commit(message=record, asynchronous=False)
