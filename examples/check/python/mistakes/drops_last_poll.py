"""Mistake: it drops the record that it polls after SIGTERM, and closing the consumer commits it."""

import os
import signal
import sys
import threading

from confluent_kafka import Consumer

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({"bootstrap.servers": servers, "group.id": "archive", "auto.offset.reset": "earliest"})
consumer.subscribe(["in"])
while True:
    record = consumer.poll(0.1)
    if stopping.is_set():
        break
    if record and not record.error():
        with open(sys.argv[1], "ab") as file:
            file.write((record.value() or b"") + b"\n")
consumer.close()
