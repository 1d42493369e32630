"""Mistake: it commits the highest offset that a worker has finished, while lower ones are unfinished."""

import os
import threading
from concurrent.futures import Future, ThreadPoolExecutor, wait

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["in"])
worker = threading.local()


def connect() -> None:
    worker.producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})


def relay(record: Message) -> Message:
    worker.producer.produce("out", record.value(), on_delivery=on_delivery)
    worker.producer.flush()
    return record


pool = ThreadPoolExecutor(4, initializer=connect)
running: set[Future[Message]] = set()
highest: dict[int, int] = {}
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    running.update(pool.submit(relay, record) for record in records)
    finished, running = wait(running, timeout=0)
    for future in finished:
        record = future.result()
        partition = record.partition() or 0
        highest[partition] = max(highest.get(partition, 0), record.offset() or 0)
    if finished:
        offsets = [TopicPartition("in", partition, offset + 1) for partition, offset in highest.items()]
        consumer.commit(offsets=offsets, asynchronous=False)
