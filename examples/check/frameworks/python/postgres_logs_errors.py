"""Mistake: it logs a database error and carries on. Its argument is the connection string."""

import os
import sys

import psycopg
from confluent_kafka import Consumer

database = psycopg.connect(sys.argv[1], autocommit=True)
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "archive", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.consume(100, timeout=0.1) if not record.error()]
    for record in records:
        try:
            database.execute("INSERT INTO orders VALUES (%s)", [(record.value() or b"").decode()])
        except psycopg.Error as error:
            print(f"could not store a record: {error}", file=sys.stderr)
    if records:
        consumer.commit(asynchronous=False)
