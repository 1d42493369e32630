"""Mistake: an exception ends the consumer's thread, and the process lives on."""

import os
import signal
import threading

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, "session.timeout.ms": 6000, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])


def relay() -> None:
    while True:
        records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
        for record in records:
            producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
        producer.flush()
        if records:
            consumer.commit(asynchronous=False)


threading.Thread(target=relay, daemon=True).start()
signal.pause()  # Stands for a web server.
