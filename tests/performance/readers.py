"""Measures how fast one broker serves a backlog: beside stalled connections, beside Apache Kafka, and over a
long link. Prints a Markdown table.

The readers are `minikafka bench consume` and kcat, which uses librdkafka. Needs Linux and kcat, and Java 25
and Maven for Kafka. MINIKAFKA_BIN selects the binary. The brokers' data is below TMPDIR.
"""

import argparse
import contextlib
import functools
import json
import pathlib
import select
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

sys.path[:0] = [
    str(pathlib.Path(__file__).parents[1] / it)
    for it in ("harness", "e2e", "compatibility", "oracle/probe", "oracle/sequences")
]
import kafka_cluster
from any_cluster import AnyCluster
from cluster import BINARY, probe
from metrics import Metrics
from rust_client import figure
from scale import machine
from schedule_proxy import DelayProxy
from secured import Config, write_properties
from waiting import eventually

TOPIC, PARTITIONS, RECORD_BYTES = "backlog", 48, 1024
TRIALS = ["stalled", "kafka", "baseline", "link"]
ROUND_TRIP_SECONDS = 0.02
# Those of `minikafka bench compare`. The kernel sizes Kafka's socket buffers, as it does for minikafka.
JVM_FLAGS = ["-server", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]
KAFKA_CONFIG = {"socket.send.buffer.bytes": -1, "socket.receive.buffer.bytes": -1}
# With its default queue, librdkafka stops fetching for up to a second whenever that is full.
LIBRDKAFKA_CONFIG = ["queued.max.messages.kbytes=2097151", "queued.min.messages=10000000"]
# Below the size from which glibc maps each buffer afresh.
SMALLER_RESPONSES = f"fetch.max.bytes={30 << 20}"
# A partition that ends early must not make the last fetches wait.
MAX_WAIT_MS = 10


class Backlog(NamedTuple):
    cluster: AnyCluster
    records: int
    # The minikafka binary that is the client.
    binary: str


def bench(backlog: Backlog, command: str, *words: str) -> Any:
    target = ["--bootstrap-server", backlog.cluster.bootstrap, "--topic", TOPIC]
    size = ["--num-records", str(backlog.records), "--json"]
    return json.loads(subprocess.check_output([backlog.binary, "bench", command, *target, *size, *words]))


def read_with_ours(backlog: Backlog) -> float:
    """Returns MB/s."""
    report = bench(backlog, "consume", "-X", f"fetch.max.wait.ms={MAX_WAIT_MS}")
    return float(report["spread"]["mb_per_s"]["median"])


def read_with_librdkafka(backlog: Backlog, *settings: str) -> float:
    """Returns MB/s, with the start and exit of kcat."""
    config = [f"-X{it}" for it in [*LIBRDKAFKA_CONFIG, *settings, f"fetch.wait.max.ms={MAX_WAIT_MS}"]]
    command = ["kcat", "-C", "-q", "-b", backlog.cluster.bootstrap, "-t", TOPIC, "-o", "0", "-f", "."]

    started = time.monotonic()
    marks = subprocess.check_output([*command, "-c", str(backlog.records), *config], timeout=600)
    seconds = time.monotonic() - started

    assert len(marks) == backlog.records, f"kcat read {len(marks)} of {backlog.records} records"
    return backlog.records * RECORD_BYTES / 1e6 / seconds


READERS: dict[str, Callable[[Backlog], float]] = {
    "our client": read_with_ours,
    "librdkafka": read_with_librdkafka,
}


def use_kafka(cluster: AnyCluster) -> None:
    """Replaces the broker's command. The Kafka of the tests is tuned for a quick start instead of speed."""
    file = write_properties(cluster.directory / "kafka.properties", cluster.properties(1, KAFKA_CONFIG))
    java = ["java", *JVM_FLAGS, "-cp", kafka_cluster.install()]
    kafka_cluster.format_storage(file, java)
    cluster.brokers[1].command = [*java, "kafka.Kafka", file]


def behind_proxy(cluster: AnyCluster, node: int) -> Config:
    return {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{cluster.port(node) + 1}"}


@contextlib.contextmanager
def written(megabytes: int, binary: str, is_kafka: bool = False, is_far: bool = False) -> Iterator[Backlog]:
    """Starts a broker, and writes a backlog that stays in the page cache."""
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cluster = AnyCluster(directory, own=behind_proxy) if is_far else AnyCluster(directory)
        cluster.brokers[1].command[0] = binary
        if is_kafka:
            use_kafka(cluster)
        if is_far:
            proxy = stack.enter_context(contextlib.closing(DelayProxy(cluster.port(1) + 1, cluster.port(1))))
        stack.enter_context(cluster).create(TOPIC, [[1]] * PARTITIONS)

        backlog = Backlog(cluster, megabytes * 1_000_000 // RECORD_BYTES, binary)
        bench(backlog, "produce", "--record-size", str(RECORD_BYTES), "-X", "batch.size=65536", "linger.ms=5")
        # Writing the pages back would compete with the first reads.
        subprocess.run(["sync", "--file-system", directory], check=True)
        if is_far:
            proxy.delay = ROUND_TRIP_SECONDS / 2
        yield backlog


def read_beside_stalled(read: Callable[[Backlog], float], backlog: Backlog, count: int) -> float:
    """Each of `count` connections fetches every partition with the default limits, and reads nothing."""
    broker = backlog.cluster.brokers[1]
    partitions = [{"Partition": index, "PartitionMaxBytes": 1 << 20} for index in range(PARTITIONS)]
    request = {"MinBytes": 1, "MaxBytes": 50 << 20, "Topics": [{"Topic": TOPIC, "Partitions": partitions}]}
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            connection = probe.Conn(broker.address())
            stack.enter_context(connection.s)
            connection.send("Fetch", 12, request)
            assert select.select([connection.s], [], [], 60)[0], "a fetch got no response"
        rate = read(backlog)

    eventually("the responses are freed", lambda: not Metrics(broker)("minikafka_unsent_response_bytes"), 30)
    return rate


def compare(title: str, sides: dict[str, Callable[[], float]], repeat: int, warmup: int = 1) -> None:
    """Prints a row for each side but the first, which is the reference. The rounds alternate their order."""
    rates: dict[str, list[float]] = {name: [] for name in sides}
    for number in range(-warmup, repeat):
        for name in list(sides)[:: 1 if number % 2 else -1]:
            rate = sides[name]()
            if number >= 0:
                rates[name].append(rate)

    (reference_name, reference), *others = rates.items()
    for name, measured in others:
        times = [base / rate for base, rate in zip(reference, measured, strict=True)]
        cells = [title, name, figure(measured, 0), reference_name, figure(reference, 0), figure(times, 2)]
        print(f"| {' | '.join(cells)} |", flush=True)


def compare_brokers(title: str, backlogs: dict[str, Backlog], repeat: int, warmup: int = 1) -> None:
    for reader, read in READERS.items():
        sides: dict[str, Callable[[], float]] = {
            name: functools.partial(read, backlog) for name, backlog in backlogs.items()
        }
        compare(f"{reader}, {title}", sides, repeat, warmup)


def compare_stalled(backlog: Backlog, repeat: int) -> None:
    for reader, read in READERS.items():
        sides: dict[str, Callable[[], float]] = {
            name: functools.partial(read_beside_stalled, read, backlog, count)
            for name, count in {"alone": 0, "beside 6 stalled": 6, "beside 60 stalled": 60}.items()
        }
        compare(reader, sides, repeat)


def compare_sizes(title: str, backlog: Backlog, repeat: int) -> None:
    """Shows what librdkafka would lose if the broker sent smaller responses over a long link too."""
    sides: dict[str, Callable[[], float]] = {
        "50 MiB responses": functools.partial(read_with_librdkafka, backlog),
        "30 MiB responses": functools.partial(read_with_librdkafka, backlog, SMALLER_RESPONSES),
    }
    compare(f"librdkafka, {title}", sides, repeat)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", nargs="+", choices=TRIALS, default=TRIALS)
    parser.add_argument("--baseline", help="an earlier binary, as broker and client, to compare with")
    parser.add_argument("--megabytes", type=int, default=1200, help="the backlog; a third of it for `link`")
    parser.add_argument("--repeat", type=int, default=5, help="the number of pairs")
    parser.add_argument("--warmup", type=int, default=3, help="the reads that warm Kafka up, for each client")
    return parser.parse_args()


def main() -> None:
    args = arguments()
    binary = str(BINARY)
    print("## Reading a backlog of many partitions\n")
    print("| reader | measured | MB/s | reference | MB/s | time, as a multiple of the reference's |")
    print("|---|---|---|---|---|---|")

    with written(args.megabytes, binary) as ours:
        if "stalled" in args.trials:
            compare_stalled(ours, args.repeat)
        if "kafka" in args.trials:
            with written(args.megabytes, binary, is_kafka=True) as kafka:
                compare_brokers("loopback", {"Kafka": kafka, "minikafka": ours}, args.repeat, args.warmup)
        if "baseline" in args.trials and args.baseline:
            with written(args.megabytes, args.baseline) as earlier:
                compare_brokers("loopback", {"baseline": earlier, "minikafka": ours}, args.repeat)

    if "link" in args.trials:
        with written(args.megabytes // 3, binary, is_far=True) as ours:
            compare_sizes("20 ms link", ours, args.repeat)
            if args.baseline:
                with written(args.megabytes // 3, args.baseline, is_far=True) as earlier:
                    compare_brokers("20 ms link", {"baseline": earlier, "minikafka": ours}, args.repeat)

    setup = machine(subprocess.check_output([binary, "--version"], text=True))
    print(f"""
Medians (min-max) of {args.repeat} rounds, with {args.megabytes} MB in {PARTITIONS} partitions of one broker.
`tests/performance/readers.py` measured them on {setup["at"][:10]},
with {setup["cores"]} cores of {setup["processor"]}.""")


if __name__ == "__main__":
    main()
