"""Times features through each interface, on a small and a ten times larger input.

    MINIKAFKA_BIN=target/release/minikafka target/e2e-venv/bin/python tests/performance/features.py

An item is a record, or a partition in the rows that describe partitions. Each row has the CPU time per item, and its
ratio to a peer and to --baseline in alternating runs. The peer of a command is kcat, and that of a broker is Apache
Kafka. `growth` is the wall time of the large input as a multiple of the small one's, so 10 is linear.

The rows go to standard error. A complete run also prints the performance page's section. Needs Linux, kcat and an
idle machine, and Java 25 and Maven for Kafka. The data is below TMPDIR.
"""

import argparse
import base64
import contextlib
import dataclasses
import functools
import itertools
import json
import os
import pathlib
import random
import resource
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from typing import NamedTuple

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [
    str(TESTS / it) for it in ("harness", "e2e", "oracle/probe", "oracle/sequences", "compatibility")
]
sys.path.append(str(TESTS.parent / "testing/python"))
import minikafka
from any_cluster import AnyCluster
from cluster import BINARY, Cluster, children
from readers import use_kafka
from scale import machine

GROWTH = 10
# A deleted topic's files go at once, so that the runs do not fill TMPDIR, and compaction starts at once.
CONFIG = {"log.segment.delete.delay.ms": 0, "log.cleaner.backoff.ms": 50}
METADATA_REQUESTS = 300
UI_REQUESTS = 10
PROTO = """syntax = "proto3";
message Order { int64 id = 1; string customer = 2; string item = 3; double price = 4; string note = 5; }"""
AVRO_FIELDS = {"id": "long", "customer": "string", "item": "string", "price": "double", "note": "string"}
AVRO = {"type": "record", "name": "Order", "fields": [{"name": k, "type": t} for k, t in AVRO_FIELDS.items()]}


def order(number: int) -> str:
    item = random.choice(["book", "lamp", "chair", "table"])
    values = [number, f"c{random.randrange(100_000)}", item, random.randrange(10_000) / 100]
    return json.dumps(dict(zip(AVRO_FIELDS, [*values, random.randbytes(8).hex()], strict=True)))


def with_headers(number: int) -> str:
    return json.dumps({"value": order(number), "headers": [{"key": "trace", "value": str(number)}] * 3})


# The line of each kind of input, by its number and the number of lines.
INPUTS: dict[str, Callable[[int, int], str]] = {
    "orders": lambda n, _: order(n),
    "keyed": lambda n, lines: f"k{random.randrange(lines // 10)}|{order(n)}",
    "json": lambda n, _: json.dumps({"key": f"k{n}", "value": order(n)}),
    "headers": lambda n, _: with_headers(n),
    "random": lambda *_: base64.b64encode(random.randbytes(7500)).decode(),
}


def family(pid: int) -> list[int]:
    return [pid, *(it for child in children(pid) for it in family(child))]


@dataclasses.dataclass
class Side:
    """A cluster with one broker, and the minikafka binary that is its client."""

    binary: pathlib.Path
    bootstrap: str
    logs: pathlib.Path
    # The root of its processes, among which is the web UI.
    pid: int
    ui: str = ""

    def cpu(self) -> float:
        """Linux derives the id of a process's CPU clock from its pid."""
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in family(self.pid))


@dataclasses.dataclass(frozen=True)
class Run:
    """One run of a row, on a new topic."""

    side: Side
    topic: str
    file: pathlib.Path
    items: int

    def shell(self, line: str) -> None:
        """In `line`, $M is minikafka, $B the broker, $T the topic, $LOGS its segments, $IN the input and $N its size."""
        variables = {
            "M": self.side.binary,
            "B": self.side.bootstrap,
            "MINIKAFKA_BOOTSTRAP": self.side.bootstrap,
            "T": self.topic,
            "LOGS": self.side.logs / f"{self.topic}-?/0*.log",
            "IN": self.file,
            "N": self.items,
        }
        environment = os.environ | {name: str(value) for name, value in variables.items()}
        streams = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
        result = subprocess.run(
            ["bash", "-c", line], cwd=self.file.parent, env=environment, check=False, **streams
        )
        assert result.returncode == 0, f"{line}: {result.stderr}"


@dataclasses.dataclass(frozen=True)
class Row:
    name: str
    # A line for Run.shell, or a function.
    work: str | Callable[[Run], None]
    # The same work with kcat.
    kcat: str = ""
    input: str = "orders"
    # A command that fills the topic first.
    prepare: str = ""
    topic_flags: str = "--partitions 6"
    # The row's items, as a share of --records.
    share: float = 1
    # Whether the CPU time is that of the cluster, and not of the command.
    counts_cluster: bool = False
    runs_on_kafka: bool = False
    # False for work that the last release cannot do.
    runs_on_baseline: bool = True
    # Whether the items are records, all of which the topic must have received in the end.
    has_records: bool = True
    is_published: bool = False


def compact(run: Run) -> None:
    """Turns compaction on, and waits until the closed segments have shrunk to an eighth of the input.

    One record in ten survives.
    """
    run.shell("$M configs set $T cleanup.policy=compact")
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with contextlib.suppress(FileNotFoundError):
            closed = sorted(run.side.logs.glob(f"{run.topic}-0/0*.log"))[:-1]
            if 0 < sum(it.stat().st_size for it in closed) < run.file.stat().st_size / 8:
                return
        time.sleep(0.005)
    raise TimeoutError(f"{run.topic} in {run.side.logs} is not compacted")


def request_metadata(run: Run) -> None:
    """Sends Metadata requests of version 12 for all topics, and does not parse the responses."""
    request = struct.pack(">hhih", 3, 12, 1, -1) + bytes(5)
    host, port = run.side.bootstrap.split(":")
    with socket.create_connection((host, int(port))) as connection, connection.makefile("rb") as responses:
        for _ in range(METADATA_REQUESTS):
            connection.sendall(struct.pack(">i", len(request)) + request)
            size = int.from_bytes(responses.read(4))
            assert len(responses.read(size)) == size > run.items * 20, f"{size} bytes from {run.side}"


def call_ui(path: str, body: dict[str, str] | None = None, times: int = UI_REQUESTS) -> Callable[[Run], None]:
    def call(run: Run) -> None:
        data = json.dumps(body | {"topic": run.topic}).encode() if body else None
        url = urllib.parse.urljoin(run.side.ui, path.replace("$T", run.topic))
        for _ in range(times):
            request = urllib.request.Request(url, data, {"content-type": "application/json"})
            with urllib.request.urlopen(request, timeout=120) as response:
                response.read()

    return call


def start_test_cluster(run: Run) -> None:
    os.environ["MINIKAFKA_BIN"] = str(run.side.binary)
    minikafka.Cluster({"orders": run.items}).close()


PRODUCE, KCAT_PRODUCE = "$M produce $T <$IN", "kcat -P -b $B -t $T -l $IN"
CONSUME = "$M consume $T --from beginning --exit-eof"
# By default, kcat waits half a second for the end of each partition.
KCAT_CONSUME = "kcat -C -b $B -t $T -e -q -X fetch.wait.max.ms=10"


def tool(name: str, words: str) -> str:
    return f"exec -a {name}.sh $M {words}"


END_OFFSETS = tool("kafka-get-offsets", "--bootstrap-server $B --topic $T")


def record_rows() -> Iterator[Row]:
    """The commands that write and read records. An item is a record."""
    yield Row("produce", PRODUCE, KCAT_PRODUCE, is_published=True)
    yield Row("produce, 10 kB random", PRODUCE, KCAT_PRODUCE, "random", share=0.02, is_published=True)
    keyed = f"{PRODUCE} -K '|'", f"{KCAT_PRODUCE} -K '|'", "keyed"
    yield Row("produce, keyed", *keyed)
    yield Row("produce, 1,000 partitions", *keyed, topic_flags="--partitions 1000")
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        commands = f"{PRODUCE} -X compression.type={codec}", f"{KCAT_PRODUCE} -z {codec}"
        yield Row(f"produce, {codec}", *commands, is_published=codec == "zstd")
    yield Row("produce --input json", f"{PRODUCE} --input json", input="json", is_published=True)
    yield Row("produce --input json, headers", f"{PRODUCE} --input json", input="headers")

    yield Row("consume", CONSUME, KCAT_CONSUME, prepare=KCAT_PRODUCE)
    yield Row("consume, 10 kB random", CONSUME, KCAT_CONSUME, "random", KCAT_PRODUCE, share=0.02)
    yield Row(
        "consume -o json", f"{CONSUME} -o json", f"{KCAT_CONSUME} -J", prepare=KCAT_PRODUCE, is_published=True
    )
    for name, file in {"Avro": "order.avsc", "Protobuf": "order.proto"}.items():
        flags, is_published = f"--schema {file} --value-format type:Order", name == "Protobuf"
        yield Row(f"produce, {name}", f"{PRODUCE} {flags}", is_published=is_published)
        yield Row(
            f"consume, {name}", f"{CONSUME} {flags}", prepare=f"{PRODUCE} {flags}", is_published=is_published
        )
    for flags in ("--records", "--records --json", "--export"):
        dump = f"$M log dump {flags} $LOGS"
        yield Row(f"log dump {flags}", dump, prepare=KCAT_PRODUCE, is_published="json" in flags)

    target = "--bootstrap-server $B --topic $T"
    producer = tool("kafka-console-producer", f"{target} <$IN")
    yield Row("kafka-console-producer", producer, KCAT_PRODUCE, is_published=True)
    consumer = tool("kafka-console-consumer", f"{target} --partition 0 --offset earliest --max-messages $N")
    yield Row(
        "kafka-console-consumer", consumer, f"{KCAT_CONSUME} -c $N", prepare=KCAT_PRODUCE, topic_flags=""
    )
    dump = tool("kafka-dump-log", "--print-data-log --files $(echo $LOGS | tr ' ' ,)")
    yield Row("kafka-dump-log", dump, prepare=KCAT_PRODUCE)

    # `bench` is a plain loop over the client. rust_client.py compares such loops with rust-rdkafka.
    bench = f"$M bench produce {target} --keep --num-records $N --record-size 100"
    yield Row("the Rust client produces", bench)
    yield Row("the Rust client consumes", f"$M bench consume {target} --num-records $N", prepare=KCAT_PRODUCE)
    search = call_ui("/v1/records", {"value": "no such text"}, times=1)
    yield Row("the web UI searches records", search, prepare=KCAT_PRODUCE, counts_cluster=True)


def broker_rows() -> Iterator[Row]:
    """The broker's work for stock clients, beside Kafka. An item is a record, or a partition for Metadata."""
    row = functools.partial(Row, counts_cluster=True, runs_on_kafka=True)
    keyed = f"{KCAT_PRODUCE} -K '|'"
    yield row("a broker stores keyed records", keyed, input="keyed")
    yield row("a broker stores 10 kB random records", KCAT_PRODUCE, input="random", share=0.02)
    for codec in ("gzip", "zstd"):
        flags = f"--partitions 6 -c compression.type={codec}"
        yield row(
            f"a broker compresses with {codec}", KCAT_PRODUCE, topic_flags=flags, is_published=codec == "gzip"
        )

    flags = "-c segment.bytes=4000000"
    yield row(
        "a broker compacts",
        compact,
        input="keyed",
        prepare=keyed,
        topic_flags=flags,
        share=2,
        is_published=True,
    )
    yield row(
        f"{METADATA_REQUESTS} Metadata responses, per partition",
        request_metadata,
        topic_flags="--partitions $N",
        share=0.003,
        has_records=False,
        is_published=True,
    )


def partition_rows() -> Iterator[Row]:
    """What describes or creates partitions. An item is a partition."""
    row = functools.partial(Row, topic_flags="--partitions $N", share=0.001, has_records=False)
    yield row("topic describe", "$M topic describe $T", "kcat -L -b $B -t $T")
    for command in ("topic describe $T -o json", "offsets $T", "explain", "events"):
        yield row(command.replace(" $T", ""), f"$M {command}")
    yield row("cluster fetchers", "$M cluster fetchers", runs_on_baseline=False)
    yield row("kafka-topics --describe", tool("kafka-topics", "--bootstrap-server $B --describe"))
    yield row("kafka-get-offsets", END_OFFSETS)

    for path in ("/v1/snapshot", "/v1/topics", "/v1/topic?name=$T", "/v1/topic/diagnosis?name=$T"):
        yield row(
            f"{UI_REQUESTS} times the web UI's {path.partition('?')[0]}", call_ui(path), counts_cluster=True
        )
    yield Row("a test helper's cluster starts and stops", start_test_cluster, share=0.0003, has_records=False)


class Sample(NamedTuple):
    cpu: float
    wall: float


TOPICS = (f"t{number}" for number in itertools.count())


def sample(
    row: Row, side: Side, work: str | Callable[[Run], None], directory: pathlib.Path, items: int
) -> Sample:
    file = directory / f"{row.input}-{items}"
    if not file.exists():
        with file.open("w") as lines:
            lines.writelines(INPUTS[row.input](number, items) + "\n" for number in range(items))

    def cpu() -> float:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return side.cpu() if row.counts_cluster else commands.ru_utime + commands.ru_stime

    run = Run(side, next(TOPICS), file, items)
    run.shell(f"$M topic create $T {row.topic_flags} && $M wait leader $T && {row.prepare or 'true'}")
    await_quiet(side)
    before, started = cpu(), time.monotonic()
    run.shell(work) if isinstance(work, str) else work(run)
    seconds = time.monotonic() - started
    took = Sample(cpu() - before, seconds)

    if row.has_records:
        run.shell(f"(( $({END_OFFSETS} | cut -d: -f3 | paste -sd+) == N ))")
    run.shell("$M topic delete $T")
    await_quiet(side)
    return took


def await_quiet(side: Side) -> None:
    """Waits until the cluster takes less than a fifth of a core, so that a run does not pay for creating or deleting."""
    while True:
        before = side.cpu()
        time.sleep(0.1)
        if side.cpu() - before < 0.02:
            return


def measure(row: Row, sides: dict[str, Side], directory: pathlib.Path, args: argparse.Namespace) -> str:
    items, ours = round(args.records * row.share), sides["ours"]
    runs = {"ours": (ours, row.work, items), "small": (ours, row.work, items // GROWTH)}
    if "baseline" in sides and row.runs_on_baseline:
        runs["baseline"] = (sides["baseline"], row.work, items)
    if row.kcat:
        runs["kcat"] = (ours, row.kcat, items)
    if row.runs_on_kafka:
        runs["Kafka"] = (sides["Kafka"], row.work, items)
        warm_at = time.monotonic() + args.warmup
        while time.monotonic() < warm_at:
            sample(row, sides["Kafka"], row.work, directory, items)

    samples: dict[str, list[Sample]] = {name: [] for name in runs}
    for number in range(args.repeat):
        for name in list(runs)[:: 1 if number % 2 else -1]:
            side, work, size = runs[name]
            samples[name].append(sample(row, side, work, directory, size))

    def ratio(name: str, figure: str) -> str:
        if name not in samples:
            return "-"
        pairs = zip(samples["ours"], samples[name], strict=True)
        return f"{statistics.median(getattr(a, figure) / getattr(b, figure) for a, b in pairs):.2f}"

    micros = statistics.median(it.cpu for it in samples["ours"]) / items * 1e6
    peer = next((name for name in ("kcat", "Kafka") if name in samples), "-")
    ratios = [ratio(peer, "cpu"), ratio(peer, "wall"), ratio("baseline", "cpu"), ratio("small", "wall")]
    return f"| {' | '.join([row.name, f'{micros:.2f}', peer, *ratios])} |"


@contextlib.contextmanager
def minikafka_side(binary: pathlib.Path) -> Iterator[Side]:
    with Cluster("--brokers=1", "--controllers=1", config=CONFIG, binary=binary) as cluster:
        ui = (cluster.data / "config/ui-address").read_text().strip()
        yield Side(binary, cluster.bootstrap, cluster.data / "broker-1", cluster.supervisor.pid, ui)


@contextlib.contextmanager
def kafka_side(directory: pathlib.Path) -> Iterator[Side]:
    cluster = AnyCluster(directory, config=CONFIG)
    use_kafka(cluster)
    with cluster:
        yield Side(BINARY.resolve(), cluster.bootstrap, directory / "1", cluster.brokers[1].process.pid)


HEADER = """| work | CPU µs an item | peer | CPU / peer's | time / peer's | CPU / baseline's | growth |
|---|---|---|---|---|---|---|"""


def print_section(published: list[str], rows: int, args: argparse.Namespace) -> None:
    setup = machine(subprocess.check_output([BINARY, "--version"], text=True))
    baseline = args.baseline and subprocess.check_output([args.baseline, "--version"], text=True).split()[1]
    print("## Commands, compression, compaction and metadata\n", HEADER, *published, sep="\n")
    print(f"""
Medians of {args.repeat} alternating runs on one broker. A ratio below 1 favours minikafka. The input is {args.records:,} JSON
orders of about 100 bytes; the script has the sizes of the other inputs. Rows beside Kafka count the nodes' CPU time, after a
warm-up of {args.warmup} s each. Growth is the time as a multiple of that for a tenth of the input. The baseline is {baseline or "left out"}.

`tests/performance/features.py` measured these and {rows - len(published)} more rows on {setup["at"][:10]}, with {setup["cores"]} cores of {setup["processor"]}.
They also cover Kafka's tool names, the Rust client, the web UI and the start of a test cluster.""")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("only", nargs="*", help="run only the rows whose name contains one of these texts")
    parser.add_argument("--baseline", type=pathlib.Path, help="an earlier binary, as broker and client")
    parser.add_argument(
        "--records", type=int, default=1_000_000, help="the size of the large input (%(default)s)"
    )
    parser.add_argument("--repeat", type=int, default=3, help="the runs of each side (%(default)s)")
    parser.add_argument(
        "--warmup",
        type=int,
        default=30,
        help="the seconds for which Kafka repeats each row first (%(default)s)",
    )
    args = parser.parse_args()

    if args.repeat < 1 or (args.baseline and not args.baseline.is_file()):
        parser.error("--repeat must be at least 1, and --baseline must name a file")
    all_rows = [*record_rows(), *partition_rows(), *broker_rows()]
    rows = [row for row in all_rows if not args.only or any(text in row.name for text in args.only)]
    if not rows:
        parser.error("\n  ".join(["no row matches; the rows are:", *(row.name for row in all_rows)]))

    published = []
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (directory / "order.proto").write_text(PROTO)
        (directory / "order.avsc").write_text(json.dumps(AVRO))
        binaries = {"ours": BINARY, "baseline": args.baseline}
        sides = {
            name: stack.enter_context(minikafka_side(it.resolve())) for name, it in binaries.items() if it
        }

        print(HEADER, file=sys.stderr)
        for row in rows:
            if row.runs_on_kafka and "Kafka" not in sides:
                sides["Kafka"] = stack.enter_context(kafka_side(directory))
            line = measure(row, sides, directory, args)
            print(line, file=sys.stderr)
            if row.is_published:
                published.append(line)

    if not args.only:
        print_section(published, len(rows), args)


if __name__ == "__main__":
    main()
