"""Mistake: a full batch takes longer than max.poll.interval.ms, so its commit always fails."""

import os
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
timeouts = {"session.timeout.ms": 6000, "max.poll.interval.ms": 6000}
consumer = Consumer({"bootstrap.servers": servers, **timeouts, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(200, timeout=0.1) if not record.error()]
    for record in records:
        time.sleep(0.05)  # Stands for a call to another service.
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    if records:
        try:
            consumer.commit(asynchronous=False)
        except KafkaException as error:
            print(f"could not commit: {error}", file=sys.stderr)
