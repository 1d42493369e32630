"""Mistake: librdkafka is not idempotent by default, so a retry lands behind later writes."""

import os

from confluent_kafka import Consumer, Producer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing", "auto.commit.interval.ms": 1000})
producer = Producer({"bootstrap.servers": servers})
consumer.subscribe(["in"])
while True:
    record = consumer.poll(0.1)
    if record and not record.error():
        producer.produce("out", record.value(), record.key())
    producer.poll(0)
