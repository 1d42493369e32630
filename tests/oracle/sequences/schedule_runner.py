"""Runs one schedule on a cluster, and measures how its clients fared."""

import collections
import concurrent.futures
import contextlib
import itertools
import pathlib
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable

import programs
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from schedule_admin import Admin
from schedule_cluster import ScheduleCluster
from schedule_generator import SECONDS, Client, Schedule
from schedule_history import Measures, Record, measure
from waiting import Deadline, eventually

HERE = pathlib.Path(__file__).resolve().parent
TICKS_PER_SECOND = 50
# Longer than a share group's lock, after which it delivers a record again.
DRAIN_SECONDS = 10


def java_classpath() -> str:
    return programs.java_classpath(HERE / "java", programs.TARGET / "schedule-classes")


def client_program(library: str) -> list:
    if library == "java":
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        return ["java", *programs.JVM, quiet, "-cp", java_classpath(), "ScheduleClients"]
    return [sys.executable, HERE / "schedule_clients.py"]


def drain(remaining: Callable[[], int], seconds: float = DRAIN_SECONDS) -> None:
    """Waits until nothing remains, or the amount has not changed for `seconds`."""
    deadline = Deadline(seconds)
    while count := remaining():
        deadline.observe(count)
        if deadline.has_expired():
            return
        time.sleep(0.1)


class Runner:
    def __init__(self, cluster: ScheduleCluster, schedule: Schedule) -> None:
        self.cluster = cluster
        self.schedule = schedule
        self.admin = Admin(cluster)
        # Starts the names of topics, groups and client ids, because runs may share a cluster.
        self.prefix = f"{uuid.uuid4().hex[:8]}-"
        self.clients = {it.name: it for it in schedule.clients + schedule.newcomers}
        self.members = [it for it in self.clients.values() if it.is_consumer]
        self.partitions = {name: topic.partitions for name, topic in schedule.topics.items()}
        self.programs: dict[str, subprocess.Popen] = {}
        # A record's key is its index.
        self.records: list[Record] = []
        self.accepts_outcomes = True
        self.sending = threading.Lock()
        self.turns: collections.Counter[str] = collections.Counter()
        self.errors: collections.Counter[str] = collections.Counter()

    def run(self) -> Measures:
        if not self.schedule.is_first_use:
            self.admin.place_coordinators()
        for name, topic in self.schedule.topics.items():
            self.admin.create(self.prefix + name, topic)
        with contextlib.ExitStack() as stack:
            for library in {it.library for it in self.schedule.clients}:
                self.start_program(library, stack)
            self.warm_up()
            first = len(self.records)
            internal_bytes = self.admin.stored_bytes("__")
            self.play()
            records = self.records[first:]
            drain(lambda: sum(it.outcome is None for it in records))
            # A record that is acknowledged after the logs were read would seem lost.
            self.accepts_outcomes = False
            self.admin.await_replicas()
            self.read_logs(records)
            due = [(it, member.client_id) for it in records for member in self.members if it.is_due(member)]
            drain(lambda: sum(group not in it.deliveries for it, group in due))
        measures = measure(list(self.clients.values()), records) | self.errors
        overhead = self.admin.stored_bytes(self.prefix) - sum(
            it.size * len(it.offsets) for it in self.records
        )
        measures["topics bytes"] = overhead // len(self.records)
        measures["internal-topics bytes"] = (self.admin.stored_bytes("__") - internal_bytes) // len(records)
        self.admin.delete([self.prefix + it for it in self.partitions])
        return measures

    def start_program(self, library: str, stack: contextlib.ExitStack) -> None:
        command = [*client_program(library), self.cluster.bootstrap]
        with (self.cluster.directory / f"{library}.log").open("wb") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            program = subprocess.Popen(command, 0, **pipes, stderr=log, env=self.cluster.machine.environment)
        self.programs[library] = stack.enter_context(program)
        listener = threading.Thread(target=self.listen, args=[program])
        listener.start()
        stack.callback(listener.join)
        stack.callback(program.kill)

    def listen(self, program: subprocess.Popen) -> None:
        with open(program.stdout.fileno(), closefd=False) as events:
            for line in events:
                match line.split():
                    case [name, "error", error]:
                        client = self.clients[name]
                        self.errors[f"{client.client_id if client.is_consumer else name} error {error}"] += 1
                    case [name, "received", key, offset]:
                        deliveries = self.records[int(key)].deliveries.setdefault(
                            self.clients[name].client_id, []
                        )
                        deliveries.append((time.monotonic(), int(offset)))
                    case [_, outcome, key] if self.accepts_outcomes:
                        self.records[int(key)].ended_at = time.monotonic()
                        self.records[int(key)].outcome = outcome

    def command(self, client: Client, *words: object) -> None:
        self.programs[client.library].stdin.write(f"{client.name} {' '.join(map(str, words))}\n".encode())

    def open(self, client: Client) -> None:
        topics = ",".join(self.prefix + it for it in client.topics)
        self.command(
            client, "open", client.kind, self.prefix + client.client_id, topics, client.request_timeout_ms
        )

    def partitions_of(self, client: Client) -> list[tuple[str, int]]:
        return [(topic, index) for topic in client.topics for index in range(self.partitions[topic])]

    def send(self, producer: Client, size: int) -> None:
        """Sends a record to the producer's next partition."""
        with self.sending:
            partitions = self.partitions_of(producer)
            topic, index = partitions[self.turns[producer.name] % len(partitions)]
            self.turns[producer.name] += 1
            self.records.append(Record(producer, topic, index, size))
            self.command(producer, "send", len(self.records) - 1, self.prefix + topic, index, size)

    def warm_up(self) -> None:
        """Writes until every producer works and every group reads all its partitions. This is not measured."""
        for client in self.schedule.clients:
            self.open(client)
            if not client.is_consumer:
                self.send(client, client.record_bytes)
        members = [it for it in self.schedule.clients if it.is_consumer]
        expected = {(it.client_id, *partition) for it in members for partition in self.partitions_of(it)}

        def is_warm() -> bool:
            waiting = {it.producer.name for it in self.records if it.outcome is None}
            assert not waiting, waiting
            read = {(group, it.topic, it.partition) for it in self.records for group in list(it.deliveries)}
            if expected <= read:
                return True
            for producer in filter(lambda it: it.records_per_second, self.schedule.clients):
                for _ in self.partitions_of(producer):
                    self.send(producer, 1)
            raise AssertionError(f"nothing received by {expected - read}")

        eventually("all clients work", is_warm, 90, 0.25)
        self.turns.clear()
        self.errors.clear()

    def play(self) -> None:
        """Sends the steady records for as long as another thread performs the steps."""
        start = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            steps = pool.submit(self.perform_steps)
            for tick in itertools.takewhile(lambda _: not steps.done(), itertools.count()):
                time.sleep(max(0, start + tick / TICKS_PER_SECOND - time.monotonic()))
                for client in self.schedule.clients:
                    if tick * client.records_per_second % TICKS_PER_SECOND < client.records_per_second:
                        self.send(client, client.record_bytes)
            steps.result()

    def perform_steps(self) -> None:
        start = time.monotonic() - self.schedule.steps[0][0]
        for due, action, *arguments in self.schedule.steps:
            time.sleep(max(0, start + due - time.monotonic()))
            # Otherwise the machine's speed would decide whether the fault hits the backlog's producers.
            if action in ("pause", "kill", "set_delay") and self.unwritten_backlog():
                drain(self.unwritten_backlog)
                start = time.monotonic() - due
            self.perform(action, arguments)
            # The schedule's clock stands still during a restart, which takes Kafka much longer.
            if action in ("start", "roll"):
                start = time.monotonic() - due
        time.sleep(max(0, start + SECONDS - time.monotonic()))

    def unwritten_backlog(self) -> int:
        return sum(it.outcome is None for it in self.records if it.producer.kind == "unbatched")

    def perform(self, action: str, arguments: list) -> None:
        match action, *arguments:
            case "open", name:
                self.open(self.clients[name])
            case "close", name:
                self.command(self.clients[name], "close")
            case "burst", name, count, size:
                for _ in range(count):
                    self.send(self.clients[name], size)
            case "add_partition", topic, replicas:
                self.admin.add_partition(self.prefix + topic, replicas)
                self.partitions[topic] += 1
            case "move" | "elect" | "configure" | "set_quota", name, *rest:
                getattr(self.admin, action)(self.prefix + name, *rest)
            case ["roll"]:
                self.admin.roll()
            case _:
                getattr(self.cluster, action)(*arguments)

    def read_logs(self, measured: list[Record]) -> None:
        """Notes the offsets of each record."""
        config = {
            "bootstrap.servers": self.cluster.bootstrap,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "isolation.level": "read_uncommitted",
            "fetch.wait.max.ms": 100,
        }
        unread = {(self.prefix + name, it) for name, count in self.partitions.items() for it in range(count)}

        def read() -> int:
            for message in consumer.consume(10_000, 0.1):
                if not message.error():
                    self.records[int(message.key())].offsets.append(message.offset())
                elif message.error().name() == "_PARTITION_EOF":
                    unread.discard((message.topic(), message.partition()))
            return sum(it.outcome == "acknowledged" and not it.offsets for it in measured)

        with contextlib.closing(Consumer(config)) as consumer:
            consumer.assign([TopicPartition(*it, OFFSET_BEGINNING) for it in unread])
            eventually("the logs are read to their ends", lambda: not unread, 60, progress=read)
            # A record with acks=0 may still be on its way.
            drain(read, 2)
