"""round_trip.py SETTINGS: writes and reads each partition of `orders`, and prints the brokers' addresses."""

import json
import sys

from confluent_kafka import Consumer, Producer, TopicPartition

settings = json.loads(sys.argv[1])
producer = Producer(settings)
metadata = producer.list_topics("orders", timeout=30)
partitions = metadata.topics["orders"].partitions
for partition in partitions:
    producer.produce("orders", b"from outside", partition=partition)
assert producer.flush(30) == 0

consumer = Consumer(settings | {"group.id": "outside", "enable.auto.commit": False})
consumer.assign([TopicPartition("orders", partition, 0) for partition in partitions])
assert [it.value() for it in consumer.consume(len(partitions), 30)] == [b"from outside"] * len(partitions)
consumer.close()
print(*sorted(f"{it.host}:{it.port}" for it in metadata.brokers.values()))
