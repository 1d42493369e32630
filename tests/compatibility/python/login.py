"""Takes a file of librdkafka settings and a topic, writes the topic's name to it, and reads it back."""

import sys
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

file, topic = sys.argv[1:]
config = dict(line.split("=", 1) for line in Path(file).read_text().splitlines())
producer = Producer(config)
producer.list_topics(topic, timeout=5)
producer.produce(topic, topic)
producer.flush(30)
consumer = Consumer(config | {"group.id": topic, "enable.auto.commit": "false"})
consumer.assign([TopicPartition(topic, 0, 0)])
for message in consumer.consume(1, 30):
    print((message.value() or b"").decode())
