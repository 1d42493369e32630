"""At least once: its arguments are settings of the consumer, such as group.protocol=consumer."""

import os
import sys

from confluent_kafka import Consumer, KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise SystemExit(f"a write failed: {error}")


settings = dict(argument.split("=", 1) for argument in sys.argv[1:])
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
group = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
consumer = Consumer({"bootstrap.servers": servers, **group, **settings})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = []
    for record in consumer.consume(100, timeout=0.1):
        error = record.error()
        if not error:
            records.append(record)
        elif error.fatal() or error.code() == KafkaError._FATAL:
            raise SystemExit(f"the consumer failed: {error}")
    for record in records:
        producer.produce("out", record.value(), record.key(), on_delivery=on_delivery)
    producer.flush()
    if records:
        consumer.commit(asynchronous=False)
