"""At least once: it assigns itself all partitions, and uses the group only to store offsets."""

import os
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})


def assign_new_partitions() -> None:
    assigned = {it.partition for it in consumer.assignment()}
    if added := consumer.list_topics("in").topics["in"].partitions.keys() - assigned:
        consumer.incremental_assign([TopicPartition("in", partition) for partition in added])


next_refresh = time.monotonic()
while True:
    if time.monotonic() >= next_refresh:
        assign_new_partitions()
        next_refresh = time.monotonic() + 5
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    if records:
        consumer.commit(asynchronous=False)
