"""Mistake: it retries every write, but commits a record as soon as it is in a queue in memory."""

import os
import queue
import sys
import threading
import time

from confluent_kafka import Consumer, Message


def store(record: Message) -> None:
    while True:
        try:
            with open(sys.argv[1], "ab") as file:
                file.write((record.value() or b"") + b"\n")
            return
        except OSError as error:
            print(f"retrying a write: {error}", file=sys.stderr)
            time.sleep(1)


def drain() -> None:
    while True:
        store(waiting.get())


waiting: queue.Queue[Message] = queue.Queue()
threading.Thread(target=drain, daemon=True).start()
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "archive", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        waiting.put(record)
    if records:
        consumer.commit(asynchronous=False)
