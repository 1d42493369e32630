"""schedule_clients.py BOOTSTRAP: runs librdkafka clients. java/ScheduleClients.java does the same for Java.

Commands on standard input:

    NAME open KIND CLIENT_ID TOPIC,... REQUEST_TIMEOUT_MS
    NAME send KEY TOPIC PARTITION BYTES
    NAME close                                 (consumers only)

Events on standard output:

    NAME acknowledged|aborted|failed KEY
    NAME received KEY OFFSET
    NAME error ERROR_NAME
"""

import collections
import contextlib
import itertools
import os
import queue
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, ShareConsumer

PRODUCER_CONFIG = {
    "idempotent": {"enable.idempotence": True},
    "unbatched": {"batch.size": 16_384},
    "acks0": {"acks": 0},
    "acks1": {"acks": 1},
}
GROUP_CONFIG = {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 1000}
CONSUMER_CONFIG = {
    "classic": GROUP_CONFIG | {"heartbeat.interval.ms": 1000},
    "consumer": GROUP_CONFIG | {"group.protocol": "consumer"},
    "share": {},
}
TRANSACTION_SECONDS = 0.3
ABORT_EVERY = 5
POLL_SECONDS = 0.1


class Application:
    """Runs the commands for one client."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.commands: queue.SimpleQueue[list[str]] = queue.SimpleQueue()
        self.partition_counts: collections.Counter[str] = collections.Counter()
        threading.Thread(target=self.run, daemon=True).start()

    def report(self, *words: object) -> None:
        os.write(1, f"{self.name} {' '.join(map(str, words))}\n".encode())

    def run(self) -> None:
        while True:
            _, kind, client_id, topics, timeout = self.commands.get()
            config = {
                "bootstrap.servers": sys.argv[1],
                "client.id": client_id,
                "topic.metadata.refresh.interval.ms": 1000,
                "metadata.max.age.ms": 900_000,
                # As in Java. With the default of 10 s, chance would decide the stall after a restart.
                "reconnect.backoff.max.ms": 1000,
            }
            if kind in CONSUMER_CONFIG:
                self.consume(
                    kind, config | CONSUMER_CONFIG[kind] | {"group.id": client_id}, topics.split(",")
                )
                continue
            config |= {"message.max.bytes": 4_500_000, "request.timeout.ms": timeout}
            if kind == "transactional":
                self.transact(Producer(config | {"transactional.id": client_id}))
            elif kind == "oneshot":
                self.produce_with_new_producers(config)
            else:
                self.produce(Producer(config | PRODUCER_CONFIG.get(kind, {})))

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        if error:
            self.report("error", error.name())
        self.report("failed" if error else "acknowledged", message.key().decode())

    def send(self, producer: Producer, command: list[str], **options: object) -> None:
        _, key, topic, partition, size = command
        # Java waits for the metadata of an added partition. librdkafka would fail the record.
        while int(partition) >= self.partition_counts[topic]:
            with contextlib.suppress(KafkaException):
                self.partition_counts[topic] = len(producer.list_topics(topic, 1).topics[topic].partitions)
        producer.produce(topic, bytes(int(size)), key, int(partition), **options)

    def produce(self, producer: Producer) -> None:
        while True:
            try:
                command = self.commands.get(timeout=POLL_SECONDS)
                self.send(producer, command, on_delivery=self.delivered)
            except queue.Empty:
                pass
            except KafkaException as error:
                self.report("error", error.args[0].name())
                self.report("failed", command[1])
            producer.poll(0)

    def produce_with_new_producers(self, config: dict) -> None:
        while True:
            command = self.commands.get()
            producer = Producer(config)
            self.send(producer, command, on_delivery=self.delivered)
            producer.flush()

    def transact(self, producer: Producer) -> None:
        producer.init_transactions()
        for number in itertools.count(1):
            commands = [self.commands.get()]
            time.sleep(TRANSACTION_SECONDS)
            commands += [self.commands.get() for _ in range(self.commands.qsize())]
            outcome = "acknowledged" if number % ABORT_EVERY else "aborted"
            try:
                producer.begin_transaction()
                for command in commands:
                    self.send(producer, command)
                producer.flush()
                if outcome == "aborted":
                    producer.abort_transaction()
                else:
                    producer.commit_transaction()
            except KafkaException as error:
                self.report("error", error.args[0].name())
                outcome = "failed"
                with contextlib.suppress(KafkaException):
                    producer.abort_transaction()
            for command in commands:
                self.report(outcome, command[1])

    def consume(self, kind: str, config: dict, topics: list[str]) -> None:
        consumer = ShareConsumer(config) if kind == "share" else Consumer(config)
        consumer.subscribe(topics)
        while self.commands.empty():
            try:
                for message in consumer.poll(POLL_SECONDS) if kind == "share" else consumer.consume(500, 0):
                    if message.error():
                        self.report("error", message.error().name())
                    else:
                        self.report("received", message.key().decode(), message.offset())
            except KafkaException as error:
                self.report("error", error.args[0].name())
            time.sleep(POLL_SECONDS)
        self.commands.get()
        close(consumer)


def close(consumer: Consumer | ShareConsumer) -> None:
    """Leaves the group. A plain close() repeats or skips records by chance, on Kafka too."""
    if isinstance(consumer, ShareConsumer):
        # close() releases the records of the last poll.
        consumer.commit_sync()
    else:
        # close() discards the prefetched records, but commits the offset of a transaction marker behind them.
        consumer.pause(consumer.assignment())
    consumer.close()


def main() -> None:
    applications = {}
    for line in sys.stdin:
        name, *command = line.split()
        if name not in applications:
            applications[name] = Application(name)
        applications[name].commands.put(command)


if __name__ == "__main__":
    main()
