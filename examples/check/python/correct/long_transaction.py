"""Exactly once: each transaction stays open for three seconds."""

import os
import signal
import time

from confluent_kafka import Consumer, Producer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "transactional.id": "billing"})
producer.init_transactions()
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(1000, timeout=0.1) if not record.error()]
    if not records:
        continue
    producer.begin_transaction()
    for record in records:
        producer.produce("out", record.value(), record.key())
    time.sleep(3)  # Stands for a call to another service.
    offsets = consumer.position(consumer.assignment())
    # After a coordinator's restart, librdkafka can hang here despite a timeout. The alarm ends the process.
    signal.alarm(20)
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
    producer.commit_transaction()
    signal.alarm(0)
