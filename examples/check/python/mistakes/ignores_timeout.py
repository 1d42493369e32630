"""Mistake: it expects the client to retry a write that has timed out, but the client has given up."""

import os
import sys

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error and error.code() == KafkaError._MSG_TIMED_OUT:
        print(f"the cluster is slow: {error}", file=sys.stderr)
    elif error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "message.timeout.ms": 10000})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    if records:
        consumer.commit(asynchronous=False)
