"""Mistake: it writes three items for each record, and checks no result."""

import os

from confluent_kafka import Consumer, Producer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        for item in ("invoice", "receipt", "label"):
            producer.produce("out", record.value(), item)
    producer.flush()
    if records:
        consumer.commit(asynchronous=False)
