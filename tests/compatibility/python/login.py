"""Takes a file of librdkafka settings and a topic, writes the topic's name to it, and reads it back.

A third argument is the number of times to do so, one second apart.
"""

import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

file, topic, rounds = [*sys.argv, "1"][1:4]
config = dict(line.split("=", 1) for line in Path(file).read_text().splitlines())
producer = Producer(config)
producer.list_topics(topic, timeout=5)
consumer = Consumer(config | {"group.id": topic, "enable.auto.commit": "false"})
consumer.assign([TopicPartition(topic, 0, 0)])
for number in range(int(rounds)):
    time.sleep(1 if number else 0)
    producer.produce(topic, topic)
    producer.flush(30)
    (message,) = consumer.consume(1, 30)
    assert not message.error(), message.error()
print((message.value() or b"").decode())
