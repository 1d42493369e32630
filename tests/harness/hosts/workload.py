"""Writes to every partition with confluent-kafka, and compares the topic with the acknowledgements."""

import collections
import functools
import logging
import threading
import time
from dataclasses import dataclass
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from waiting import eventually

from hosts.nodes import LIMIT, PARTITIONS, TOPIC

INTERVAL = 0.1
# A partition and an offset. The client knows no offset if it infers a success from that of a later batch.
Position = tuple[int, int | None]


@dataclass
class Write:
    sent: float
    seconds: float | None = None
    position: Position | None = None
    error: str | None = None


class Workload:
    """The value of a record is its index in `writes`."""

    def __init__(self, bootstrap: str, settings: dict[str, Any]) -> None:
        self.common: dict[str, Any] = {"bootstrap.servers": bootstrap, "logger": logging.getLogger("client")}
        self.producer = Producer(self.common | {"acks": "all", "enable.idempotence": True} | settings)
        self.writes: list[Write] = []
        self.measured = 0
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._write, daemon=True)
        self.thread.start()
        self.longest_write()

    def _write(self) -> None:
        while not self.stopping.is_set():
            for partition in PARTITIONS:
                write = Write(time.monotonic())
                report = functools.partial(self._delivered, write)
                self.producer.produce(
                    TOPIC, b"%d" % len(self.writes), partition=partition, on_delivery=report
                )
                self.writes.append(write)
            while (left := write.sent + INTERVAL - time.monotonic()) > 0:
                self.producer.poll(max(left, 0.001))

    @staticmethod
    def _delivered(write: Write, error: Any, message: Any) -> None:
        if error:
            write.error = str(error)
        else:
            write.position = message.partition(), message.offset()
        write.seconds = time.monotonic() - write.sent

    def await_writes(self) -> list[Write]:
        """Waits until every partition has acknowledged a new write, and all earlier ones."""
        end = len(self.writes) + len(PARTITIONS) + 1

        def are_complete() -> bool:
            waiting = {
                it % len(PARTITIONS) for it in range(self.measured, end) if not self.writes[it].seconds
            }
            assert not waiting, f"partitions {waiting} wait"
            return True

        eventually("writes resume", lambda: len(self.writes) >= end and are_complete(), LIMIT)
        writes = self.writes[self.measured : end]
        errors = collections.Counter(write.error for write in writes if write.error)
        assert not errors, f"writes have failed: {errors}"
        return writes

    def longest_write(self) -> float:
        """In seconds, since the last call."""
        writes = self.await_writes()
        self.measured += len(writes)
        return max(write.seconds or 0 for write in writes)

    def verify(self) -> int:
        """Stops writing, and returns the number of acknowledged records."""
        self.stopping.set()
        self.thread.join()
        assert self.producer.flush(LIMIT) == 0, "the last writes are not acknowledged"
        acknowledged = {value: write.position for value, write in enumerate(self.writes) if write.position}
        check_records(acknowledged, self._read())
        return len(acknowledged)

    def _read(self) -> dict[Position, int]:
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer(self.common | settings)
        consumer.assign([TopicPartition(TOPIC, partition, OFFSET_BEGINNING) for partition in PARTITIONS])
        stored, unread = {}, set(PARTITIONS)
        while unread:
            message: Any = consumer.poll(LIMIT)
            assert message is not None, f"partitions {unread} cannot be read"
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                unread.discard(message.partition())
            else:
                stored[message.partition(), message.offset()] = int(message.value())
        consumer.close()
        return stored


def check_records(acknowledged: dict[int, Position], stored: dict[Position, int]) -> None:
    found = {
        (value, (partition, at)) for (partition, offset), value in stored.items() for at in (offset, None)
    }
    lost = [position for value, position in acknowledged.items() if (value, position) not in found]
    assert not lost, f"{len(lost)} acknowledged records are lost, first at {lost[:10]}"
    repeated = [value for value, count in collections.Counter(stored.values()).items() if count > 1]
    assert not repeated, f"{len(repeated)} records are repeated, first {repeated[:10]}"
