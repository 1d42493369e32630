"""Checks that memory levels off and the metadata log is trimmed while topics and clients come and go.

Each round creates a topic, writes a transaction to it, reads it in a classic, consumer or share group, and
deletes the topic. No name is used twice. Expiry takes a minute, and snapshots come every few minutes.

Beside the rounds, a producer sends traced writes to a partition that broker 1 leads and the others only follow,
and six kcat consumers read a backlog at once every minute. No node restarts.

Prints one JSON line per minute and a verdict. The bounded stores of events, trace steps and clients are filled
beforehand. The verdict compares each node's medians in the third and the last quarter. It judges live bytes,
because resident memory also depends on how the allocator has spread them.
Needs Linux and kcat, and uses target/release/minikafka unless MINIKAFKA_BIN is set.
"""

import argparse
import contextlib
import dataclasses
import functools
import itertools
import json
import os
import pathlib
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

sys.path[:0] = [str(pathlib.Path(__file__).parents[1] / it) for it in ("harness", "e2e")]
import barrier
from cluster import Cluster, Node, eventually, probe
from node_memory import MB, anonymous_bytes, live_bytes, read_at_once, write_backlog

# The limits of the verdict.
MAX_BYTES_PER_ROUND = 100
MAX_FREED_BUT_KEPT_BYTES = 30 * MB
MAX_ADDED_DESCRIPTORS = 30
MAX_FAILED_SHARE = 0.01
MIN_RATE_SHARE = 0.5

WORKERS = 8
TIMEOUT = 120
GROUP_KINDS = ["classic", "consumer", "share"]
CONFIG = {
    "auto.create.topics.enable": "false",
    # A stalled machine should fence no broker.
    "broker.session.timeout.ms": 60_000,
    "group.initial.rebalance.delay.ms": 0,
    "group.share.heartbeat.interval.ms": 1000,
    "group.share.min.heartbeat.interval.ms": 1000,
    "log.retention.check.interval.ms": 10_000,
    "log.segment.delete.delay.ms": 5000,
    "metadata.log.max.record.bytes.between.snapshots": 64 << 10,
    "offsets.retention.check.interval.ms": 10_000,
    "offsets.retention.minutes": 1,
    "offsets.topic.num.partitions": 3,
    "producer.id.expiration.check.interval.ms": 10_000,
    "producer.id.expiration.ms": 60_000,
    "transaction.state.log.num.partitions": 3,
    "transactional.id.expiration.ms": 60_000,
}
# Outlives the producers and groups, so that only expiry can remove what they leave in it.
LASTING_TOPIC = "lasting"
# How long a measurement waits for the rounds in progress, in seconds.
MAX_PAUSE = 15

TRACED_TOPIC = "traced"
TRACED_REPLICAS = [1, 2, 3]
TRACED_WRITES_PER_SECOND = 5
# A broker keeps this many steps of traces, and a follower records one for each write.
KEPT_STEPS = 8192

# A node keeps this many events, and a broker this many clients.
KEPT_EVENTS = 4096
KEPT_CLIENTS = 1000

BACKLOG_TOPIC = "backlog"
BACKLOG_MB = 48
READERS = 6


def finish(futures: dict[Any, Future]) -> None:
    for future in futures.values():
        future.result()


def delete(request: Callable[[list[str]], dict[str, Future]], name: str) -> None:
    """Repeats a deletion until it succeeds, because a leftover would look like a leak."""

    def is_gone() -> bool:
        error = request([name])[name].exception()
        missing = (KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.GROUP_ID_NOT_FOUND)
        assert error is None or error.args[0].code() in missing, error
        return True

    eventually(f"{name} is deleted", is_gone, TIMEOUT, every=1)


class Workload:
    """Runs rounds at a fixed rate, or slower if the machine is busy."""

    def __init__(self, bootstrap: str, rounds_per_minute: int) -> None:
        self.common: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 2}
        self.admin = AdminClient(self.common)
        self.period = 60 * WORKERS / rounds_per_minute
        self.stopping = threading.Event()
        self.outcomes: list[bool] = []
        self.gate = threading.Lock()
        self.in_progress: set[str] = set()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.create(LASTING_TOPIC)
        workers = [threading.Thread(target=self.work, args=(n,), daemon=True) for n in range(WORKERS)]
        for worker in workers:
            worker.start()
        try:
            yield
        finally:
            self.stopping.set()
            for worker in workers:
                worker.join(TIMEOUT)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Lets the rounds in progress finish. How many there are depends on the machine's load."""
        with self.gate:
            deadline = time.monotonic() + MAX_PAUSE
            while self.in_progress and time.monotonic() < deadline:
                time.sleep(0.05)
            yield

    def work(self, first: int) -> None:
        due = time.monotonic() + self.period * first / WORKERS
        for number in itertools.count(first, WORKERS):
            if self.stopping.wait(due - time.monotonic()):
                return
            due = time.monotonic() + self.period
            kind = GROUP_KINDS[number % len(GROUP_KINDS)]
            name = f"{kind}-{number:07}"
            with self.gate:
                self.in_progress.add(name)
            try:
                self.round(name, kind)
                self.outcomes.append(True)
            except (KafkaException, AssertionError) as error:
                print(f"round {name} failed: {error}", file=sys.stderr, flush=True)
                self.outcomes.append(False)
            finally:
                self.in_progress.remove(name)

    def round(self, name: str, kind: str) -> None:
        try:
            self.create(name)
            self.produce(name)
            if kind == "share":
                self.consume_shared(name)
            else:
                self.consume(name, kind)
        finally:
            delete(self.admin.delete_topics, name)

    def create(self, topic: str) -> None:
        finish(self.admin.create_topics([NewTopic(topic, 1, 3, config={"min.insync.replicas": "2"})]))

    def produce(self, name: str) -> None:
        producer = Producer(self.common | {"client.id": f"{name}-producer", "transactional.id": name})
        producer.init_transactions(TIMEOUT)
        producer.begin_transaction()
        for topic in (name, LASTING_TOPIC):
            producer.produce(topic, name.encode())
        producer.commit_transaction(TIMEOUT)

    def member_config(self, name: str) -> dict[str, Any]:
        return self.common | {"client.id": f"{name}-consumer", "group.id": name}

    def consume(self, name: str, protocol: str) -> None:
        config = self.member_config(name) | {"group.protocol": protocol, "auto.offset.reset": "earliest"}
        with contextlib.closing(Consumer(config)) as consumer:
            consumer.subscribe([name])
            await_record(lambda: consumer.consume(1, 1))
            offsets = [TopicPartition(topic, 0, 1) for topic in (name, LASTING_TOPIC)]
            consumer.commit(offsets=offsets, asynchronous=False)

    def consume_shared(self, name: str) -> None:
        """Also deletes the group and its settings, which never expire."""
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(self.alter_offset_reset, name, AlterConfigOpType.DELETE, None)
            cleanup.callback(delete, self.admin.delete_consumer_groups, name)
            self.alter_offset_reset(name, AlterConfigOpType.SET, "earliest")
            consumer = cleanup.enter_context(ShareConsumer(self.member_config(name)))
            consumer.subscribe([name])
            await_record(lambda: consumer.poll(1))
            consumer.commit_sync(TIMEOUT)

    def alter_offset_reset(self, group: str, operation: AlterConfigOpType, value: str | None) -> None:
        entry = ConfigEntry("share.auto.offset.reset", value, incremental_operation=operation)
        resource = ConfigResource("group", group, incremental_configs=[entry])
        finish(self.admin.incremental_alter_configs([resource]))


def await_record(poll: Callable[[], Any]) -> None:
    eventually("a record arrives", lambda: any(not message.error() for message in poll()), TIMEOUT)


class TracedWrites:
    """Writes batches of one record, each with its own sampled `traceparent` header."""

    def __init__(self, cluster: Cluster) -> None:
        # The segments roll and expire, so that the log's indexes stay level.
        cluster.create(TRACED_TOPIC, [TRACED_REPLICAS], segment_ms=60_000, retention_ms=60_000)
        config = {"bootstrap.servers": cluster.bootstrap, "log_level": 2, "batch.num.messages": 1}
        self.producer = Producer(config | {"linger.ms": 0})
        self.stopping = threading.Event()
        self.sent = 0
        self.acknowledged = 0
        self.last_trace = ""

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Fills the brokers' stores of steps first."""
        while self.sent < KEPT_STEPS:
            self.write(64)
        writer = threading.Thread(target=self.work, daemon=True)
        writer.start()
        try:
            yield
        finally:
            self.stopping.set()
            writer.join(TIMEOUT)

    def work(self) -> None:
        while not self.stopping.wait(1):
            self.write(TRACED_WRITES_PER_SECOND)

    def write(self, count: int) -> None:
        for _ in range(count):
            self.sent += 1
            trace = f"{self.sent:032x}"
            headers: list[tuple[str, str | bytes | None]] = [("traceparent", f"00-{trace}-{1:016x}-01")]
            delivered = functools.partial(self.delivered, trace)
            self.producer.produce(TRACED_TOPIC, b"traced", headers=headers, on_delivery=delivered)
        self.producer.flush(TIMEOUT)

    def delivered(self, trace: str, error: KafkaError | None, _: object) -> None:
        if error is None:
            self.acknowledged += 1
            self.last_trace = trace


class ReadBursts:
    """Has several consumers read a backlog at once. Its records are large, so that they cost little CPU time."""

    def __init__(self, cluster: Cluster) -> None:
        self.bootstrap = cluster.bootstrap
        cluster.create(BACKLOG_TOPIC, [[1], [2], [3]] * 12)
        write_backlog(self.bootstrap, BACKLOG_TOPIC, BACKLOG_MB, record_bytes=100_000)
        self.completed = 0

    def read(self) -> None:
        try:
            read_at_once(self.bootstrap, BACKLOG_TOPIC, READERS, TIMEOUT)
            self.completed += 1
        except subprocess.SubprocessError as error:
            print(f"a burst failed: {error}", file=sys.stderr, flush=True)


def fill_event_rings(cluster: Cluster, admin: AdminClient) -> None:
    """Each new topic is an event on every node. The rounds alone would need over half an hour for this."""
    numbers = itertools.count()
    while not all(it.get(f"/v1/events?after={KEPT_EVENTS}&limit=1")["events"] for it in cluster.nodes):
        names = [f"filling-{next(numbers):07}" for _ in range(120)]
        finish(admin.create_topics([NewTopic(name, 1, 3) for name in names], request_timeout=TIMEOUT))
        barrier.await_replicas(cluster, names[-1])
        finish(admin.delete_topics(names, request_timeout=TIMEOUT))


def fill_client_table(broker: Node, minute: int) -> bool:
    """Replaces the clients that have gone by new ones of one size, so that every measurement has the same table."""
    for first in range(0, KEPT_CLIENTS, 100):
        with contextlib.ExitStack() as stack:
            connections = []
            for number in range(first, first + 100):
                connection = probe.Conn(broker.address(), TIMEOUT)
                stack.enter_context(connection.s)
                connection.send("Metadata", 12, {"Topics": []}, client=f"filling-{minute:04}-{number:04}")
                connections.append(connection)
            for connection in connections:
                assert isinstance(connection.read(), bytes), f"{broker} did not respond"
    return True


@dataclasses.dataclass
class Sample:
    """The figures after one minute. The maps are keyed by node id."""

    minute: int
    rounds: int
    failed_rounds: int
    traced_writes: int
    bursts: int
    traced_leader: int
    # The brokers that have recorded a step of the last traced write.
    tracing_brokers: list[int]
    live_bytes: dict[int, int]
    anonymous_kib: dict[int, int]
    descriptors: dict[int, int]
    metadata_log_start: dict[int, int]
    metadata_log_bytes: dict[int, int]


def lowest_live_bytes(cluster: Cluster) -> dict[int, int]:
    """The least of several readings, which leaves out the buffers of requests that happen to be in progress."""
    readings: dict[int, list[int]] = {node.id: [] for node in cluster.nodes}
    for _ in range(4):
        time.sleep(0.25)
        for node in cluster.nodes:
            live = live_bytes(node)
            if live is None:
                sys.exit(f"{node} does not report its live bytes, which needs a build with glibc")
            readings[node.id].append(live)
    return {node: min(values) for node, values in readings.items()}


def metadata_log_bytes(controller: Node) -> int:
    """The size of the segments and snapshots."""
    files = controller.data.glob("**/__cluster_metadata-0/*")
    return sum(file.stat().st_size for file in files if not file.suffix.endswith("index"))


def measure(cluster: Cluster, minute: int, outcomes: list[bool], traced: TracedWrites, bursts: int) -> Sample:
    controllers = cluster.controllers.values()
    live = lowest_live_bytes(cluster)
    steps = cluster.brokers[1].get(f"/v1/trace?id={traced.last_trace}")["steps"]
    return Sample(
        minute,
        outcomes.count(True),
        outcomes.count(False),
        traced.acknowledged,
        bursts,
        cluster.partition(TRACED_TOPIC)["leader"],
        [it.id for it in cluster.brokers.values() if any(step["node"] == str(it) for step in steps)],
        live,
        {it.id: anonymous_bytes(it) // 1024 for it in cluster.nodes},
        {it.id: len(list(pathlib.Path(f"/proc/{it.pid}/fd").iterdir())) for it in cluster.nodes},
        {it.id: it.get("/v1/state")["raft"]["log_start"] for it in controllers},
        {it.id: metadata_log_bytes(it) for it in controllers},
    )


def growth(values: list[int]) -> float:
    """The median of the last quarter less that of the third."""
    quarter = len(values) // 4
    return statistics.median(values[-quarter:]) - statistics.median(values[-2 * quarter : -quarter])


def judge_workload(samples: list[Sample], rounds_per_minute: int) -> Iterator[tuple[bool, str]]:
    """Yields whether each part of the workload ran, and what was measured."""
    last = samples[-1]
    minutes = growth([it.minute for it in samples])
    rate = growth([it.rounds for it in samples]) / minutes
    yield rate >= MIN_RATE_SHARE * rounds_per_minute, f"{rate:.0f} rounds a minute"
    yield last.failed_rounds <= MAX_FAILED_SHARE * last.rounds, f"{last.failed_rounds} rounds failed"
    yield last.bursts >= MIN_RATE_SHARE * last.minute, f"{last.bursts} bursts of readers"

    rate = growth([it.traced_writes for it in samples]) / minutes / 60
    yield rate >= MIN_RATE_SHARE * TRACED_WRITES_PER_SECOND, f"{rate:.1f} traced writes a second"
    leaders = {it.traced_leader for it in samples}
    yield leaders == {TRACED_REPLICAS[0]}, f"the leaders of the traced partition: {sorted(leaders)}"
    complete = sum(sorted(it.tracing_brokers) == TRACED_REPLICAS for it in samples)
    yield complete >= MIN_RATE_SHARE * len(samples), f"every broker had the last trace in {complete} minutes"


def judge_nodes(samples: list[Sample]) -> Iterator[tuple[bool, str]]:
    """Yields whether each condition holds, and what was measured."""
    last = samples[-1]
    rounds = growth([it.rounds for it in samples])
    for node in last.live_bytes:
        gain = growth([it.live_bytes[node] for it in samples]) / max(rounds, 1)
        yield gain <= MAX_BYTES_PER_ROUND, f"node {node} gained {gain:.0f} live bytes a round"
        excess = [1024 * it.anonymous_kib[node] - it.live_bytes[node] for it in samples]
        kept = statistics.median(excess[len(excess) // 2 :])
        yield kept <= MAX_FREED_BUT_KEPT_BYTES, f"node {node} kept {kept / MB:.0f} MB beside its live bytes"
        added = growth([it.descriptors[node] for it in samples])
        yield added <= MAX_ADDED_DESCRIPTORS, f"node {node} gained {added:.0f} descriptors"
    for node in last.metadata_log_start:
        advance = growth([it.metadata_log_start[node] for it in samples])
        yield advance > 0, f"the metadata log start of node {node} advanced by {advance:.0f}"
        sizes = [it.metadata_log_bytes[node] for it in samples]
        early = max(sizes[: len(sizes) // 2])
        late = min(sizes[-(len(sizes) // 4) :])
        yield late < early, f"the metadata log of node {node}: {early} bytes at its early peak, {late} late"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=int, default=60, help="at least 4")
    parser.add_argument("--rate", type=int, default=100, help="rounds a minute")
    args = parser.parse_args()
    if args.minutes < 4 or args.rate < 1:
        parser.error("--minutes must be at least 4, and --rate at least 1")
    # glibc counts the freed blocks in a thread's cache as live: up to 240 KB for each of a varying number of threads.
    os.environ["GLIBC_TUNABLES"] = "glibc.malloc.tcache_count=0"
    samples = []
    with Cluster("--brokers", "3", "--controllers", "1", config=CONFIG, timers={}, within=TIMEOUT) as cluster:
        workload = Workload(cluster.bootstrap, args.rate)
        fill_event_rings(cluster, workload.admin)
        traced = TracedWrites(cluster)
        bursts = ReadBursts(cluster)
        with traced.running(), workload.running():
            started = time.monotonic()
            for minute in range(1, args.minutes + 1):
                bursts.read()
                time.sleep(max(started + 60 * minute - time.monotonic(), 0))
                for broker in cluster.brokers.values():
                    fill = functools.partial(fill_client_table, broker, minute)
                    eventually(f"{broker} has a full client table", fill, TIMEOUT, every=1)
                attempt = functools.partial(
                    measure, cluster, minute, workload.outcomes, traced, bursts.completed
                )
                with workload.paused():
                    samples.append(eventually("every node responds", attempt, TIMEOUT, every=1))
                print(json.dumps(dataclasses.asdict(samples[-1])), flush=True)
    conditions = [*judge_workload(samples, args.rate), *judge_nodes(samples)]
    for holds, text in conditions:
        print(f"{'ok  ' if holds else 'FAIL'} {text}")
    passed = all(holds for holds, _ in conditions)
    print("verdict:", "passed" if passed else "failed")
    sys.exit(not passed)


if __name__ == "__main__":
    main()
