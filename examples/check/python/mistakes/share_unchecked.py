"""Mistake: a share consumer accepts each record without checking the result of its write."""

import os

from confluent_kafka import Producer, ShareConsumer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "share.acknowledgement.mode": "explicit"}
consumer = ShareConsumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.poll(0.1) if not record.error()]
    for record in records:
        producer.produce("out", record.value(), record.key())
    producer.flush()
    for record in records:
        consumer.acknowledge(record)
    if records:
        consumer.commit_sync()
