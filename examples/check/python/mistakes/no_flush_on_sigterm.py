"""Mistake: on SIGTERM it commits its position, but does not wait for its writes."""

import os
import signal

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "linger.ms": 500})
consumer.subscribe(["in"])
signal.signal(signal.SIGTERM, signal.default_int_handler)
try:
    while True:
        records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
        for record in records:
            producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
        while len(producer):
            producer.poll(0.1)
        if records:
            consumer.commit(asynchronous=False)
except KeyboardInterrupt:
    consumer.commit(asynchronous=False)
    consumer.close()
