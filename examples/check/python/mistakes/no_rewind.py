"""Mistake: after aborting a transaction, it goes on from where it was."""

import os

from confluent_kafka import Consumer, KafkaException, Producer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing", "enable.auto.commit": False})
producer = Producer({"bootstrap.servers": servers, "transactional.id": "billing"})
producer.init_transactions()
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    if not records:
        continue
    producer.begin_transaction()
    try:
        for record in records:
            producer.produce("out", record.value(), record.key())
        producer.flush()
        offsets = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
        producer.commit_transaction()
    except KafkaException:
        producer.abort_transaction()
