"""Group consumers for the Python clients. ../driver.py describes the arguments and the output."""

import asyncio
import signal
import sys
import threading
from contextlib import closing
from functools import partial

stopping = threading.Event()


def confluent(protocol, bootstrap, group, topic):
    from confluent_kafka import Consumer

    config = {"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": protocol}
    with closing(Consumer(config)) as consumer:
        consumer.subscribe([topic])
        while not stopping.is_set():
            record = consumer.poll(1)
            if record is None:
                continue
            if record.error():
                print(record.error(), file=sys.stderr)
            else:
                print(record.value().decode())


def kafka_python(bootstrap, group, topic):
    from kafka import KafkaConsumer

    with closing(KafkaConsumer(topic, bootstrap_servers=bootstrap.split(","), group_id=group)) as consumer:
        while not stopping.is_set():
            print_batches(consumer.poll(1000))


async def aiokafka(bootstrap, group, topic):
    from aiokafka import AIOKafkaConsumer

    async with AIOKafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=group) as consumer:
        while not stopping.is_set():
            print_batches(await consumer.getmany(timeout_ms=1000))


def print_batches(batches):
    for batch in batches.values():
        for record in batch:
            print(record.value.decode())


CLIENTS = {
    "confluent-kafka": partial(confluent, "classic"),
    "confluent-kafka-848": partial(confluent, "consumer"),
    "kafka-python": kafka_python,
    "aiokafka": lambda *arguments: asyncio.run(aiokafka(*arguments)),
}

if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    sys.stdout.reconfigure(line_buffering=True)
    CLIENTS[sys.argv[1]](*sys.argv[2:])
