"""Times the life of a cluster with many partitions, beside Apache Kafka.

    MINIKAFKA_BIN=target/release/minikafka target/e2e-venv/bin/python tests/performance/many_partitions.py

The steps go to standard error, and the performance page's section to standard output. Needs Linux, an idle machine with
12 GiB of memory, and Java 25 and Maven for Kafka. The data is below TMPDIR.
"""

import argparse
import contextlib
import os
import pathlib
import resource
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [
    str(TESTS / it) for it in ("harness", "e2e", "oracle/probe", "oracle/sequences", "compatibility")
]
import kafka_cluster
from any_cluster import AnyCluster, Server
from clients import ask, codec
from cluster import BINARY
from readers import JVM_FLAGS, KAFKA_CONFIG
from scale import machine
from secured import write_properties

TOPIC_COUNT = 10
STEP_SECONDS = 600
WRITE_TIMEOUT_MS = 30_000
POLL_SECONDS = 0.02
RECORD_BYTES = 1000
# How many batches the step that writes sends, and how many the follower then has to copy.
BATCHES = 200_000
WARMUP_PARTITIONS = 100
CONFIG = {
    "min.insync.replicas": 2,
    "auto.leader.rebalance.enable": "false",
    "minikafka.lab.faults.enable": "false",
}
BROKER_HEAP, CONTROLLER_HEAP = "3g", "1g"
# The controller's log grows by at least this much for each partition when it fences a broker.
FENCING_BYTES_PER_PARTITION = 10

CREATE = "create them until all take writes"
WRITE = f"write {BATCHES:,} batches"
CATCH_UP = "a follower catches up"
FAILOVER = "fail over, once the broker is fenced"
RESTART = "restart after a kill, until in sync"
SHUTDOWN = "controlled shutdown"


class Partition(NamedTuple):
    topic: str
    number: int
    leader: int
    preferred: int
    isr_size: int


class Sample(NamedTuple):
    seconds: float
    cpu: float


def call(connection: socket.socket, api: int, version: int, body: bytes) -> bytes:
    """The tests' codec would take longer than the brokers do, so the two frequent requests are encoded here."""
    request = struct.pack(">hhih", api, version, 0, -1) + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    with connection.makefile("rb") as response:
        return response.read(int.from_bytes(response.read(4)))[4:]


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def metadata(broker: Server, topics: list[str]) -> list[Partition]:
    with socket.create_connection(broker.address(), STEP_SECONDS) as connection:
        response = call(
            connection, 3, 4, struct.pack(">i", len(topics)) + b"".join(map(string, topics)) + b"\0"
        )
    position = 4

    def take(layout: str) -> tuple[int, ...]:
        nonlocal position
        values = struct.unpack_from(f">{layout}", response, position)
        position += struct.calcsize(f">{layout}")
        return values

    def take_string() -> str:
        return bytes(take(f"{max(0, take('h')[0])}B")).decode()

    for _ in range(take("i")[0]):
        take("i"), take_string(), take("i"), take_string()
    take_string(), take("i")
    partitions = []
    for _ in range(take("i")[0]):
        _, topic, _ = take("h"), take_string(), take("?")
        for _ in range(take("i")[0]):
            _, number, leader, _, preferred, _, _, isr_size = take("h7i")
            position += 4 * isr_size
            partitions.append(Partition(topic, number, leader, preferred, isr_size))
    return partitions


def produce(broker: Server, partitions: list[Partition], rounds: int) -> list[Partition]:
    """Writes one batch to each of a topic's partitions with acks=all, in each round. Returns those that failed."""
    batch = codec.batch(value=os.urandom(RECORD_BYTES), ts=int(time.time() * 1000))
    topic = string(partitions[0].topic)
    data = b"".join(struct.pack(">ii", it.number, len(batch)) + batch for it in partitions)
    request = struct.pack(">hhii", -1, -1, WRITE_TIMEOUT_MS, 1) + topic + len(partitions).to_bytes(4) + data
    failed: set[int] = set()
    with socket.create_connection(broker.address(), STEP_SECONDS) as connection:
        for _ in range(rounds):
            results = call(connection, 0, 3, request)[8 + len(topic) : -4]
            failed.update(number for number, error, _, _ in struct.iter_unpack(">ihqq", results) if error)
    return [it for it in partitions if it.number in failed]


def cpu_seconds(pid: int) -> float:
    """Also works for a process that has exited, until its parent waits for it."""
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def wait_until(condition: Callable[[], object]) -> None:
    """Polls less often as the wait goes on, so that the polls take a small share of the machine."""
    started = time.monotonic()
    while not condition():
        time.sleep(max(POLL_SECONDS, (time.monotonic() - started) / 30))


class Run:
    """Ten topics on one cluster."""

    def __init__(self, cluster: AnyCluster, prefix: str, partitions: int) -> None:
        self.cluster, self.partitions = cluster, partitions
        self.topics = [f"{prefix}{number}" for number in range(TOPIC_COUNT)]
        # Broker 1 runs until the last step.
        self.first = cluster.brokers[1]
        self.samples: dict[str, Sample] = {}

    def cpu(self) -> dict[int, float]:
        running = (it.process for it in self.cluster.servers() if it.process.returncode is None)
        return {it.pid: cpu_seconds(it.pid) for it in running}

    def await_quiet(self) -> None:
        """Waits for up to half a minute until the work that is left from the last step takes less than a quarter of a core."""
        for _ in range(60):
            before = sum(self.cpu().values())
            time.sleep(0.5)
            if sum(self.cpu().values()) - before < 0.125:
                return

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        before, started = self.cpu(), time.monotonic()
        signal.alarm(STEP_SECONDS)
        yield
        seconds = time.monotonic() - started
        self.samples[name] = Sample(seconds, sum(it - before.get(pid, 0) for pid, it in self.cpu().items()))
        print(f"  {name}: {seconds:.2f} s, CPU {self.samples[name].cpu:.2f} s", file=sys.stderr)
        signal.alarm(STEP_SECONDS)
        self.await_quiet()

    def write(self, partitions: list[Partition], rounds: int) -> list[Partition]:
        """Uses one connection for each topic and leader. Returns the partitions that failed."""
        groups: dict[tuple[int, str], list[Partition]] = {}
        for it in partitions:
            groups.setdefault((it.leader, it.topic), []).append(it)
        with ThreadPoolExecutor(len(groups) or 1) as pool:
            writes = [
                pool.submit(produce, self.cluster.brokers[key[0]], it, rounds) for key, it in groups.items()
            ]
            return [failed for write in writes for failed in write.result()]

    def await_writes(self, absent: int = 0) -> None:
        """Waits until each partition has taken a write."""
        written: set[tuple[str, int]] = set()

        def attempt() -> bool:
            led = (it for it in metadata(self.first, self.topics) if it.leader not in (-1, absent))
            due = {it for it in led if (it.topic, it.number) not in written}
            written.update((it.topic, it.number) for it in due - set(self.write(sorted(due), 1)))
            return len(written) == self.partitions

        wait_until(attempt)

    def await_all(self, condition: Callable[[Partition], bool]) -> None:
        def holds(topic: str) -> bool:
            return all(map(condition, metadata(self.first, [topic])))

        wait_until(lambda: all(map(holds, self.topics)))

    def write_all(self) -> None:
        failed = self.write(metadata(self.first, self.topics), BATCHES // self.partitions)
        assert not failed, failed[:5]

    def create(self) -> None:
        for name in self.topics:
            topic = {"Name": name, "NumPartitions": self.partitions // TOPIC_COUNT, "ReplicationFactor": 3}
            response = ask(self.first, "CreateTopics", 7, {"Topics": [topic], "timeoutMs": 25_000})
            assert response["Topics"][0]["ErrorCode"] == 0, response
        self.await_writes()

    def restore_leaders(self) -> None:
        self.await_all(lambda it: it.isr_size == 3)
        while moved := [it for it in metadata(self.first, self.topics) if it.leader != it.preferred]:
            topic = moved[0].topic
            wanted = [{"Topic": topic, "Partitions": [it.number for it in moved if it.topic == topic]}]
            ask(
                self.first,
                "ElectLeaders",
                2,
                {"ElectionType": 0, "TopicPartitions": wanted, "TimeoutMs": 25_000},
            )
            time.sleep(0.1)
        self.await_writes()
        self.await_quiet()

    def await_fencing(self) -> None:
        """Watches the controller's log, because a broker's metadata shows the fencing only after some of the work."""

        def size() -> int:
            return sum(it.stat().st_size for it in (self.cluster.directory / "101").rglob("0*.log"))

        limit = size() + FENCING_BYTES_PER_PARTITION * self.partitions
        while size() < limit:
            time.sleep(0.005)

    def warm_up(self, seconds: int) -> None:
        end = time.monotonic() + seconds
        self.create()
        while time.monotonic() < end:
            self.write(metadata(self.first, self.topics), 100)
        ask(
            self.first,
            "DeleteTopics",
            6,
            {"Topics": [{"Name": it} for it in self.topics], "TimeoutMs": 25_000},
        )
        self.await_quiet()

    def measure(self) -> None:
        first, second, third = self.cluster.brokers.values()
        with self.step(CREATE):
            self.create()
        self.restore_leaders()
        with self.step(WRITE):
            self.write_all()

        # A pause keeps Kafka's follower warm.
        third.pause()
        self.await_all(lambda it: it.isr_size == 2 and it.leader != 3)
        self.await_writes(absent=3)
        self.write_all()
        self.await_quiet()
        with self.step(CATCH_UP):
            third.process.send_signal(signal.SIGCONT)
            self.await_all(lambda it: it.isr_size == 3)
        self.restore_leaders()

        second.kill()
        self.await_fencing()
        with self.step(FAILOVER):
            self.await_writes(absent=2)
        with self.step(RESTART):
            second.start()
            self.await_all(lambda it: it.isr_size == 3)
        self.restore_leaders()

        with self.step(SHUTDOWN):
            first.process.terminate()
            os.waitid(os.P_PID, first.process.pid, os.WEXITED | os.WNOWAIT)


def use_kafka(cluster: AnyCluster) -> None:
    for node, server in (cluster.controllers | cluster.brokers).items():
        heap = BROKER_HEAP if node in cluster.brokers else CONTROLLER_HEAP
        flags = [it for it in JVM_FLAGS if not it.startswith("-Xm")]
        java = ["java", *flags, f"-Xms{heap}", f"-Xmx{heap}", "-cp", kafka_cluster.install()]
        file = write_properties(
            cluster.directory / f"kafka-{node}.properties", cluster.properties(node, KAFKA_CONFIG)
        )
        kafka_cluster.format_storage(file, java)
        server.command = [*java, "kafka.Kafka", file]


def measure(directory: pathlib.Path, is_kafka: bool, partitions: int, warmup: int) -> dict[str, Sample]:
    """A step that times out is missing from the result, as are those after it."""
    print(f"{'Kafka' if is_kafka else 'minikafka'}, {partitions} partitions", file=sys.stderr)
    cluster = AnyCluster(directory, brokers=3, controllers=1, config=CONFIG)
    if is_kafka:
        use_kafka(cluster)
    with cluster:
        Run(cluster, "warm", WARMUP_PARTITIONS).warm_up(warmup if is_kafka else 0)
        run = Run(cluster, "many", partitions)
        with contextlib.suppress(TimeoutError):
            run.measure()
        signal.alarm(0)

    # The files stay until the end, because ext4 creates files slowly for a minute after many were deleted.
    for segment in directory.rglob("0*.log"):
        os.truncate(segment, 0)
    os.sync()
    return run.samples


def row(partitions: int, step: str, ours: list[dict[str, Sample]], kafkas: list[dict[str, Sample]]) -> str:
    def median(runs: list[dict[str, Sample]], figure: str) -> str:
        if not runs or any(step not in it for it in runs):
            return "timed out" if runs else "-"
        return f"{statistics.median(getattr(it[step], figure) for it in runs):.2f}"

    def ratio(figure: str) -> str:
        pairs = [(a[step], b[step]) for a, b in zip(ours, kafkas, strict=False) if step in a and step in b]
        ratios = [getattr(b, figure) / max(0.01, getattr(a, figure)) for a, b in pairs]
        spread = f" ({min(ratios):.1f}-{max(ratios):.1f})" if len(ratios) > 1 else ""
        return f"{statistics.median(ratios):.1f}{spread}" if ratios else "-"

    cells = [
        it
        for figure in Sample._fields
        for it in (median(ours, figure), median(kafkas, figure), ratio(figure))
    ]
    return f"| {partitions:,} | {step} | {' | '.join(cells)} |"


def time_out(*_: object) -> None:
    raise TimeoutError


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("partitions", type=int, nargs="*", default=[1000, 10_000], help="(%(default)s)")
    parser.add_argument("--repeat", type=int, default=3, help="the pairs of runs (%(default)s)")
    parser.add_argument(
        "--warmup", type=int, default=60, help="the seconds of writes that warm Kafka up (%(default)s)"
    )
    parser.add_argument("--without-kafka", action="store_true")
    args = parser.parse_args()
    signal.signal(signal.SIGALRM, time_out)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

    data = tempfile.TemporaryDirectory()
    rows = []
    for partitions in args.partitions:
        runs: dict[bool, list[dict[str, Sample]]] = {False: [], True: []}
        for number in range(args.repeat):
            for is_kafka in [False] if args.without_kafka else sorted(runs, reverse=number % 2 == 0):
                directory = pathlib.Path(tempfile.mkdtemp(dir=data.name))
                runs[is_kafka].append(measure(directory, is_kafka, partitions, args.warmup))
        steps = (CREATE, WRITE, CATCH_UP, SHUTDOWN, FAILOVER, RESTART)
        rows += [row(partitions, step, runs[False], runs[True]) for step in steps]

    data.cleanup()
    setup = machine(subprocess.check_output([BINARY, "--version"], text=True))
    print("## Many partitions, compared with Apache Kafka 4.4.0\n")
    print("| partitions | step | minikafka s | Kafka s | ratio | minikafka CPU s | Kafka CPU s | ratio |")
    print("|---|---|---|---|---|---|---|---|", *rows, sep="\n")
    print(f"""
Three brokers and one controller hold ten topics with three replicas. Each batch has one record of {RECORD_BYTES:,} bytes, and
is written with acks=all. The follower is paused while another {BATCHES:,} are written. CPU time is that of all four nodes.
Each of Kafka's brokers has a heap of 3 GiB, and is warmed up by {args.warmup} s of writes; only the restarted one is cold.
Both systems log at INFO. As in the clients, a write times out after 30 s.

`tests/performance/many_partitions.py` measured them on new clusters on {setup["at"][:10]}, with minikafka {setup["version"]}
and {setup["cores"]} cores of {setup["processor"]}. Pairs of runs for each size: {args.repeat}.""")


if __name__ == "__main__":
    main()
