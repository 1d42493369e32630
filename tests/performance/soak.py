"""Checks that memory levels off and the metadata log is trimmed while topics and clients come and go.

Each round creates a topic, writes a transaction to it, reads it in a classic, consumer or share group, and
deletes the topic. No name is used twice. Expiry takes a minute, and snapshots come every few minutes.

Prints one JSON line per minute and a verdict. The first half of the run lets bounded caches fill, which takes
about 3,000 rounds. The verdict compares each node's medians in the third and the last quarter.
Needs Linux, and uses target/release/minikafka unless MINIKAFKA_BIN is set.
"""

import argparse
import contextlib
import dataclasses
import functools
import itertools
import json
import pathlib
import re
import statistics
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

sys.path[:0] = [str(pathlib.Path(__file__).parents[1] / it) for it in ("harness", "e2e")]
from cluster import Cluster, Node, eventually

# The limits of the verdict.
MAX_BYTES_PER_ROUND = 100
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

    def work(self, first: int) -> None:
        due = time.monotonic() + self.period * first / WORKERS
        for number in itertools.count(first, WORKERS):
            if self.stopping.wait(due - time.monotonic()):
                return
            due = time.monotonic() + self.period
            kind = GROUP_KINDS[number % len(GROUP_KINDS)]
            name = f"{kind}-{number:07}"
            try:
                self.round(name, kind)
                self.outcomes.append(True)
            except (KafkaException, AssertionError) as error:
                print(f"round {name} failed: {error}", file=sys.stderr, flush=True)
                self.outcomes.append(False)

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


@dataclasses.dataclass
class Sample:
    """The figures after one minute. The maps are keyed by node id."""

    minute: int
    rounds: int
    failed_rounds: int
    anonymous_kib: dict[int, int]
    descriptors: dict[int, int]
    metadata_log_start: dict[int, int]
    metadata_log_bytes: dict[int, int]


def anonymous_kib(node: Node) -> int:
    status = pathlib.Path(f"/proc/{node.pid}/status").read_text()
    return sum(map(int, re.findall(r"(?:RssAnon|VmSwap):\s+(\d+)", status)))


def metadata_log_bytes(controller: Node) -> int:
    """The size of the segments and snapshots."""
    files = controller.data.glob("**/__cluster_metadata-0/*")
    return sum(file.stat().st_size for file in files if not file.suffix.endswith("index"))


def measure(cluster: Cluster, minute: int, outcomes: list[bool]) -> Sample:
    controllers = cluster.controllers.values()
    return Sample(
        minute,
        outcomes.count(True),
        outcomes.count(False),
        {it.id: anonymous_kib(it) for it in cluster.nodes},
        {it.id: len(list(pathlib.Path(f"/proc/{it.pid}/fd").iterdir())) for it in cluster.nodes},
        {it.id: it.get("/v1/state")["raft"]["log_start"] for it in controllers},
        {it.id: metadata_log_bytes(it) for it in controllers},
    )


def growth(values: list[int]) -> float:
    """The median of the last quarter less that of the third."""
    quarter = len(values) // 4
    return statistics.median(values[-quarter:]) - statistics.median(values[-2 * quarter : -quarter])


def judge(samples: list[Sample], rounds_per_minute: int) -> Iterator[tuple[bool, str]]:
    """Yields whether each condition holds, and what was measured."""
    last = samples[-1]
    rounds = growth([it.rounds for it in samples])
    rate = rounds / growth([it.minute for it in samples])
    yield rate >= MIN_RATE_SHARE * rounds_per_minute, f"{rate:.0f} rounds a minute"
    yield last.failed_rounds <= MAX_FAILED_SHARE * last.rounds, f"{last.failed_rounds} rounds failed"
    for node in last.anonymous_kib:
        gain = growth([it.anonymous_kib[node] for it in samples]) * 1024 / max(rounds, 1)
        yield gain <= MAX_BYTES_PER_ROUND, f"node {node} gained {gain:.0f} bytes a round"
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
    samples = []
    with Cluster("--brokers", "3", "--controllers", "1", config=CONFIG, timers={}, within=TIMEOUT) as cluster:
        workload = Workload(cluster.bootstrap, args.rate)
        with workload.running():
            started = time.monotonic()
            for minute in range(1, args.minutes + 1):
                time.sleep(max(started + 60 * minute - time.monotonic(), 0))
                attempt = functools.partial(measure, cluster, minute, workload.outcomes)
                samples.append(eventually("every node responds", attempt, TIMEOUT, every=1))
                print(json.dumps(dataclasses.asdict(samples[-1])), flush=True)
    conditions = list(judge(samples, args.rate))
    for holds, text in conditions:
        print(f"{'ok  ' if holds else 'FAIL'} {text}")
    passed = all(holds for holds, _ in conditions)
    print("verdict:", "passed" if passed else "failed")
    sys.exit(not passed)


if __name__ == "__main__":
    main()
