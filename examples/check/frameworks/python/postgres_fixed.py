"""At least once: it retries a failed insert, and exits without a commit if the connection is lost."""

import os
import sys
import time

import psycopg
from confluent_kafka import Consumer, Message


def store(record: Message) -> None:
    while True:
        try:
            database.execute("INSERT INTO orders VALUES (%s)", [(record.value() or b"").decode()])
            return
        except psycopg.Error as error:
            if database.closed:
                raise
            print(f"retrying an insert: {error}", file=sys.stderr)
            time.sleep(1)


database = psycopg.connect(sys.argv[1], autocommit=True)
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "archive", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        store(record)
    if records:
        consumer.commit(asynchronous=False)
