"""Mistake: it keeps the file on which a write has failed, and makes dead letters of all later records."""

import os
import sys

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
file = None
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        try:
            file = file or os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND)
            os.write(file, (record.value() or b"") + b"\n")
            os.close(file)
            file = None
        except OSError as error:
            print(f"cannot store a record: {error}")
            producer.produce("dead", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    if records:
        consumer.commit(asynchronous=False)
