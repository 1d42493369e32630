"""Mistake: in a rebalance it commits its position, even if its last flush has timed out."""

import os

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


def commit(consumer: Consumer) -> None:
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print(f"a commit failed: {error}")


def on_revoke(consumer: Consumer, _: list[TopicPartition]) -> None:
    producer.flush(5)
    commit(consumer)


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"], on_revoke=on_revoke)
has_uncommitted = False
while True:
    for record in consumer.consume(100, timeout=0.1):
        if not record.error():
            producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
            has_uncommitted = True

    if has_uncommitted and producer.flush(1) == 0:
        commit(consumer)
        has_uncommitted = False
