"""A transactional confluent-kafka producer. transactions.py describes the arguments and the commands."""

import sys

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

PARTITIONS = range(3)


def run(producer, consumer, name, words):
    values = []
    match words:
        case ["begin" | "commit" | "abort" as verb]:
            getattr(producer, f"{verb}_transaction")()
        case ["send", value]:
            for partition in PARTITIONS:
                producer.produce(name, value, partition=partition)
            producer.flush()
        case ["offset", offset]:
            offsets = [TopicPartition(name, 0, int(offset))]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
        case ["read", last]:
            consumer.assign([TopicPartition(name, partition, 0) for partition in PARTITIONS])
            while values.count(last) < len(PARTITIONS):
                values.append(consumer.poll().value().decode())
            consumer.unassign()
    return values


def main(bootstrap, name):
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name})
    producer.init_transactions()
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": name, "enable.auto.commit": False})
    for line in sys.stdin:
        try:
            print("ok", *run(producer, consumer, name, line.split()), flush=True)
        except KafkaException as error:
            print("error", error, flush=True)


if __name__ == "__main__":
    main(*sys.argv[-2:])
