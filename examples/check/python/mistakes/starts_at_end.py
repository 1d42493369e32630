"""Mistake: it stores its position nowhere, and starts at the end of each partition."""

import os

from confluent_kafka import OFFSET_END, Consumer, KafkaError, Message, Producer, TopicPartition


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
partitions = consumer.list_topics("in").topics["in"].partitions
consumer.assign([TopicPartition("in", partition, OFFSET_END) for partition in partitions])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
