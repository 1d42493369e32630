"""The trials of endurance.py that measure one broker's memory. "Memory" is anonymous memory."""

import argparse
import contextlib
import dataclasses
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Self

from clients import ask, codec
from cluster import BINARY, Cluster, Node, eventually, probe
from metrics import Metrics
from node_memory import MB, anonymous_bytes, live_bytes, read_at_once, write_backlog

MAX_KEPT_BYTES = 30 * MB
MAX_INDEX_BYTES = 10 * MB
TIMEOUT = 300
# How many requests are sent at once. A power of two.
BLOCK = 4096


@dataclasses.dataclass
class Memory:
    anonymous: int
    live: int | None

    @classmethod
    def report(cls, moment: str, broker: Node) -> Self:
        memory = cls(anonymous_bytes(broker), live_bytes(broker))
        live = "not reported" if memory.live is None else f"{memory.live / MB:.1f} MB"
        print(f"{moment}: memory {memory.anonymous / MB:.1f} MB, live {live}", flush=True)
        return memory


def judge(what: str, added: int, limit: int) -> tuple[bool, str]:
    return added <= limit, f"{what}: {added / MB:+.1f} MB; target: at most {limit / MB:+.0f} MB"


def one_broker(config: dict[str, Any]) -> Cluster:
    # A stalled machine should not fence the broker.
    config = {"broker.session.timeout.ms": 60_000} | config
    return Cluster("--brokers=1", "--controllers=1", config=config, within=TIMEOUT)


@contextlib.contextmanager
def light_traffic(cluster: Cluster) -> Iterator[None]:
    topic = cluster.create("light", [[1]])
    write = [
        BINARY,
        "bench",
        "produce",
        topic,
        "-b",
        cluster.bootstrap,
        "--throughput=100",
        "--duration=600m",
    ]
    read = ["kcat", "-C", "-b", cluster.bootstrap, "-t", topic, "-q"]
    with contextlib.ExitStack() as stack:
        clients = []
        for command in (write, read):
            clients.append(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)))
            stack.callback(clients[-1].kill)
        yield
        assert all(client.poll() is None for client in clients), "the light traffic has stopped"


def burst(args: argparse.Namespace) -> Iterator[tuple[bool, str]]:
    """Memory before, during and after several kcat consumers read a backlog of 50 partitions at once."""
    with one_broker({}) as cluster, contextlib.ExitStack() as stack:
        broker = cluster.brokers[1]
        cluster.create("backlog", [[1]] * 50)
        if args.light_traffic:
            stack.enter_context(light_traffic(cluster))
        before = Memory.report("before", broker)

        def load() -> None:
            write_backlog(cluster.bootstrap, "backlog", args.megabytes, record_bytes=1000)
            for _ in range(args.rounds):
                read_at_once(cluster.bootstrap, "backlog", args.readers)

        peak = 0
        loading = stack.enter_context(ThreadPoolExecutor()).submit(load)
        while not loading.done():
            peak = max(peak, anonymous_bytes(broker))
            time.sleep(0.02)
        loading.result()
        print(f"peak under load: memory {peak / MB:.1f} MB", flush=True)

        time.sleep(args.idle_seconds)
        after = Memory.report(f"{args.idle_seconds} s later", broker)
    yield judge("memory after the burst", after.anonymous - before.anonymous, MAX_KEPT_BYTES)


def commit_offsets(broker: Node, topic: str, groups: range) -> bool:
    """Commits one offset for each group, without joining it. Returns whether all succeeded."""
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 0}]}]
    connection = probe.Conn(broker.address(), TIMEOUT)
    with connection.s:
        for group in groups:
            request = {"GroupId": f"group-{group}", "GenerationIdOrMemberEpoch": -1, "Topics": topics}
            connection.send("OffsetCommit", 8, request)
        responses = [connection.answer("OffsetCommit", 8) for _ in groups]
    return not any(response["Topics"][0]["Partitions"][0]["ErrorCode"] for response in responses)


def groups(args: argparse.Namespace) -> Iterator[tuple[bool, str]]:
    """Memory before many groups commit an offset, and after they have expired."""
    config = {"offsets.retention.minutes": 1, "offsets.retention.check.interval.ms": 5000}
    with one_broker(config) as cluster:
        broker = cluster.brokers[1]
        topic = cluster.create("read", [[1]])
        ask(broker, "FindCoordinator", 3, {"Key": "any", "KeyType": 0})
        eventually(
            "the coordinator has loaded", lambda: commit_offsets(broker, topic, range(500)), TIMEOUT, every=1
        )
        before = Memory.report("before", broker)

        for first in range(0, args.groups, 500):
            assert commit_offsets(broker, topic, range(args.groups)[first : first + 500]), "a commit failed"
        Memory.report(f"after the commits of {args.groups} groups", broker)

        time.sleep(60)
        eventually(
            "the groups expire", lambda: not ask(broker, "ListGroups", 4, {})["Groups"], TIMEOUT, every=5
        )
        time.sleep(args.idle_seconds)
        after = Memory.report(f"{args.idle_seconds} s after their expiry", broker)
    yield judge("memory after the expiry", after.anonymous - before.anonymous, MAX_KEPT_BYTES)


def produce_requests(topic: str, blocks: int) -> Iterator[bytes]:
    """Yields blocks of requests with acks=0. Each has one batch, stamped 1 ms after the previous one.

    Encoding millions of batches in Python would take minutes. A CRC is linear, so one XOR changes the high bits
    of all timestamps in a block, and their checksums with them.
    """

    def request(timestamp: int) -> bytes:
        partitions = [{"Index": 0, "Records": codec.batch(key=None, ts=timestamp)}]
        body = {"Acks": 0, "TimeoutMs": 30_000, "TopicData": [{"Name": topic, "PartitionData": partitions}]}
        key = codec.BY_NAME["Produce"]
        return bytes(codec.frame(codec.header(key, 8, 0) + codec.body(key, 8, body)))

    zero = request(0) * BLOCK
    low_bits = int.from_bytes(b"".join(map(request, range(BLOCK)))) ^ int.from_bytes(zero)
    present = int(time.time() * 1000) // BLOCK
    for block in range(present - blocks, present):
        yield (int.from_bytes(request(block * BLOCK) * BLOCK) ^ low_bits).to_bytes(len(zero))


def write_batches(cluster: Cluster, topic: str, count: int) -> None:
    blocks = -(-count // BLOCK)
    with probe.Conn(cluster.brokers[1].address()).s as connection:
        connection.settimeout(TIMEOUT)
        for requests in produce_requests(topic, blocks):
            connection.sendall(requests)

        def is_stored() -> bool:
            return bool(cluster.state(topic, 0, 1)["high_watermark"] == blocks * BLOCK)

        eventually("all batches are stored", is_stored, TIMEOUT, every=0.5)

    files = list(cluster.brokers[1].data.glob(f"**/{topic}-0/*index"))
    megabytes = sum(file.stat().st_size for file in files) / MB
    print(f"wrote {blocks * BLOCK} batches, with {megabytes:.0f} MB in {len(files)} index files", flush=True)


def indexes(args: argparse.Namespace) -> Iterator[tuple[bool, str]]:
    """Idle memory with an index entry for each of many batches, also after a restart and a scrub."""
    config = {"minikafka.log.scrub.bytes.per.second": 1 << 30, "log.initial.task.delay.ms": 1000}
    with one_broker(config) as cluster:
        broker = cluster.brokers[1]
        topic = cluster.create("indexed", [[1]], segment_bytes=8 << 20, index_interval_bytes=1)
        empty = Memory.report("without batches", broker)

        def when_idle(event: str) -> Iterator[tuple[bool, str]]:
            Memory.report(f"right after {event}", broker)
            time.sleep(args.idle_seconds)
            idle = Memory.report(f"{args.idle_seconds} s later", broker)
            if idle.live is not None and empty.live is not None:
                yield judge(f"live heap after {event}", idle.live - empty.live, MAX_INDEX_BYTES)
            yield judge(f"memory after {event}", idle.anonymous - empty.anonymous, MAX_KEPT_BYTES)

        write_batches(cluster, topic, args.batches)
        yield from when_idle("the writes")

        broker.stop(TIMEOUT)
        broker.start()
        broker.ready(TIMEOUT)
        eventually("a scrub", lambda: Metrics(broker)("minikafka_log_scrub_passes_total"), TIMEOUT, every=1)
        print(f"the scrub verified {Metrics(broker)('minikafka_log_scrub_bytes_total') / MB:.0f} MB")
        yield from when_idle("a restart and a scrub")
