"""Exactly once: it splits each record into one to three items, depending on its value."""

import os
import signal
import zlib

from confluent_kafka import Consumer, Producer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "transactional.id": "billing"})
producer.init_transactions()
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    if not records:
        continue
    producer.begin_transaction()
    for record in records:
        for item in range(1 + zlib.crc32(record.value() or b"") % 3):
            producer.produce("out", record.value(), f"item-{item}")
    offsets = consumer.position(consumer.assignment())
    # After a coordinator's restart, librdkafka can hang here despite a timeout. The alarm ends the process.
    signal.alarm(20)
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
    producer.commit_transaction()
    signal.alarm(0)
