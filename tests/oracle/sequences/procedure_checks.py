"""Gives a cluster records, a group and a transaction before a procedure, and sees what stock clients find afterwards."""

import contextlib
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from schedule_admin import WAIT_SECONDS, Admin
from schedule_cluster import ScheduleCluster
from schedule_generator import Topic
from waiting import eventually

OLD_TOPIC, NEW_TOPIC, LEDGER = "old", "new", "ledger"
# The log starts in its middle, as after retention.
FIRST_OFFSET, END_OFFSET, COMMITTED_OFFSET = 100, 300, 142
# What is not served within this time waits. It covers several broker sessions.
PATIENCE_SECONDS = 30
WAITS = "waits"
CONFIG = {
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 500,
    "log.segment.delete.delay.ms": 0,
    "replica.high.watermark.checkpoint.interval.ms": 500,
}

Outcome = dict[str, str]


def old_value(offset: int) -> bytes:
    return b"old-%096d" % offset


class Clients:
    def __init__(self, cluster: ScheduleCluster) -> None:
        self.cluster = cluster
        self.admin = Admin(cluster)
        self.config = {
            "bootstrap.servers": cluster.bootstrap,
            "log_level": 0,
            "reconnect.backoff.max.ms": 500,
        }

    def fill(self) -> None:
        brokers = list(self.cluster.brokers)
        topic = Topic(brokers, partitions=1, min_isr=min(len(brokers), 2))
        self.admin.create(OLD_TOPIC, topic, {"internal.segment.bytes": 5000})
        self.admin.create(LEDGER, topic)
        self.admin.place_coordinators()
        assert self.write(OLD_TOPIC, [old_value(it) for it in range(END_OFFSET)]) == "works"
        assert self.transact(LEDGER) == "works"
        with self.consumer() as consumer:
            offsets = [TopicPartition(OLD_TOPIC, 0, COMMITTED_OFFSET)]
            assert self.retry(lambda: consumer.commit(offsets=offsets, asynchronous=False))

        deleted = [{"Name": OLD_TOPIC, "Partitions": [{"PartitionIndex": 0, "Offset": FIRST_OFFSET}]}]
        self.admin.call("DeleteRecords", 2, {"Topics": deleted, "TimeoutMs": 10_000})
        first_segments = [self.cluster.data(it) / f"{OLD_TOPIC}-0" / f"{0:020}.log" for it in brokers]
        eventually(
            "the first segments are gone", lambda: not any(it.exists() for it in first_segments), WAIT_SECONDS
        )
        self.admin.await_replicas()

    def check(self) -> Outcome:
        """The group and the transaction use a new topic, so that they depend only on their coordinators."""
        self.admin.create(NEW_TOPIC, Topic(sorted(self.cluster.responsive), partitions=1, min_isr=1))
        assert self.write(NEW_TOPIC, [b"new"]) == "works"
        with ThreadPoolExecutor(4) as pool:
            checks = {
                "old records": pool.submit(self.read_old_records),
                "write": pool.submit(self.write, OLD_TOPIC, [b"new"]),
                "group": pool.submit(self.rejoin),
                "transaction": pool.submit(self.transact, NEW_TOPIC),
            }
        self.cluster.check_processes()
        return {name: check.result() for name, check in checks.items()}

    def read_old_records(self) -> str:
        """Reads until the end of the log. Kafka may show records from below the log start again, which is ignored."""
        found = set()
        with self.consumer({"enable.partition.eof": True}) as consumer:
            consumer.assign([TopicPartition(OLD_TOPIC, 0, -2)])
            for message in messages(consumer):
                error = message.error()
                if error and error.code() == KafkaError._PARTITION_EOF:
                    kept = len(found & {(it, old_value(it)) for it in range(FIRST_OFFSET, END_OFFSET)})
                    return {0: "lost", END_OFFSET - FIRST_OFFSET: "kept"}.get(kept, f"{kept} kept")
                found.add((message.offset(), message.value()))
        return WAITS

    def write(self, topic: str, values: list[bytes]) -> str:
        delivered: list[bool] = []
        limits = {"batch.num.messages": 10, "delivery.timeout.ms": PATIENCE_SECONDS * 1000}
        producer = Producer(self.config | limits | {"enable.idempotence": True})
        for value in values:
            producer.produce(
                topic, value, partition=0, on_delivery=lambda error, _: delivered.append(error is None)
            )
        producer.flush(PATIENCE_SECONDS + 1)
        return "works" if delivered.count(True) == len(values) else WAITS

    def rejoin(self) -> str:
        with self.consumer() as consumer:
            consumer.subscribe([NEW_TOPIC])
            message = next((it for it in messages(consumer) if not it.error()), None)
            if message is None or not self.retry(lambda: consumer.commit(message, asynchronous=False)):
                return WAITS
            [committed] = consumer.committed([TopicPartition(OLD_TOPIC, 0)], PATIENCE_SECONDS)
            return "works" if committed.offset == COMMITTED_OFFSET else "works without its offsets"

    def transact(self, topic: str) -> str:
        producer = Producer(self.config | {"transactional.id": "writer"})
        try:
            producer.init_transactions(PATIENCE_SECONDS)
            producer.begin_transaction()
            producer.produce(topic, b"in a transaction", partition=0)
            producer.commit_transaction(PATIENCE_SECONDS)
        except KafkaException as failure:
            [error] = failure.args
            return WAITS if error.retriable() else f"fails with {error.name()}"
        return "works"

    def consumer(self, config: dict | None = None) -> contextlib.AbstractContextManager[Consumer]:
        group = {"group.id": "readers", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        return contextlib.closing(Consumer(self.config | group | (config or {})))

    def retry(self, call: Callable[[], object]) -> bool:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < deadline:
            with contextlib.suppress(KafkaException):
                call()
                return True
            time.sleep(0.2)
        return False


def messages(consumer: Consumer) -> Iterator[Message]:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        if (message := consumer.poll(0.2)) is not None:
            yield message
