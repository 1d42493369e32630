"""Times features that no benchmark covers, on a small and a ten times larger input. Prints a Markdown table.

    MINIKAFKA_BIN=target/release/minikafka target/e2e-venv/bin/python tests/performance/features.py

Each row has the CPU time per record, and its ratio to kcat and to --baseline in alternating runs. `growth`
is the wall time of the large input as a multiple of the small one's. The rows of brokers count the nodes'
CPU time, and the others that of the command. Needs Linux, kcat and an idle machine. The data is below TMPDIR.
"""

import argparse
import base64
import contextlib
import dataclasses
import itertools
import json
import os
import pathlib
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [
    str(TESTS / it) for it in ("harness", "e2e", "oracle/probe", "oracle/sequences", "compatibility")
]
from cluster import BINARY, Cluster
from scale import machine

GROWTH = 10
PROTO = """syntax = "proto3";
message Order { int64 id = 1; string customer = 2; string item = 3; double price = 4; string note = 5; }"""
AVRO_FIELDS = {"id": "long", "customer": "string", "item": "string", "price": "double", "note": "string"}
AVRO = {"type": "record", "name": "Order", "fields": [{"name": k, "type": t} for k, t in AVRO_FIELDS.items()]}


def order(number: int) -> str:
    item = random.choice(["book", "lamp", "chair", "table"])
    values = [number, f"c{random.randrange(100_000)}", item, random.randrange(10_000) / 100]
    return json.dumps(dict(zip(AVRO_FIELDS, [*values, random.randbytes(8).hex()], strict=True)))


# The line of each kind of input, by its number.
INPUTS: dict[str, Callable[[int], str]] = {
    "orders": order,
    "keyed": lambda n: f"k{n % 100_000}|{order(n)}",
    "json": lambda n: json.dumps({"key": f"k{n}", "value": order(n)}),
    "headers": lambda n: json.dumps({"value": order(n), "headers": [{"key": "trace", "value": str(n)}] * 3}),
    "random": lambda _: base64.b64encode(random.randbytes(7500)).decode(),
}


@dataclasses.dataclass(frozen=True)
class Row:
    """In a command, $M is minikafka, $T a new topic, $LOGS its segments and $IN the input."""

    name: str
    command: str
    kcat: str = ""
    input: str = "orders"
    # A command that fills the topic first.
    prepare: str = ""
    topic_flags: str = "--partitions 6"
    counts_nodes: bool = False
    # The row's records, as a share of --records.
    share: float = 1


PRODUCE, KCAT_PRODUCE = "$M produce $T <$IN", "kcat -P -b $B -t $T -l $IN"
CONSUME, KCAT_CONSUME = "$M consume $T --from beginning --exit-eof", "kcat -C -b $B -t $T -e -q"
SETTLE = "$M wait healthy && sleep 2"
CODECS = ["gzip", "snappy", "lz4", "zstd"]


def rows() -> Iterator[Row]:
    yield Row("produce", PRODUCE, KCAT_PRODUCE)
    yield Row("produce, 10 kB random", PRODUCE, KCAT_PRODUCE, "random", share=0.01)
    keyed = f"{PRODUCE} -K '|'", f"{KCAT_PRODUCE} -K '|'", "keyed"
    yield Row("produce, keyed", *keyed)
    yield Row("produce, 1,000 partitions", *keyed, prepare=SETTLE, topic_flags="--partitions 1000")
    for codec in CODECS:
        yield Row(f"produce, {codec}", f"{PRODUCE} -X compression.type={codec}", f"{KCAT_PRODUCE} -z {codec}")
    yield Row("produce --input json", f"{PRODUCE} --input json", input="json")
    yield Row("produce --input json, headers", f"{PRODUCE} --input json", input="headers")
    yield Row(
        "console producer", "./kafka-console-producer.sh --bootstrap-server $B --topic $T <$IN", KCAT_PRODUCE
    )

    yield Row("consume", CONSUME, KCAT_CONSUME, prepare=KCAT_PRODUCE)
    yield Row("consume -o json", f"{CONSUME} -o json", f"{KCAT_CONSUME} -J", prepare=KCAT_PRODUCE)
    for name, file in {"Avro": "order.avsc", "Protobuf": "order.proto"}.items():
        flags = f"--schema {file} --value-format type:Order"
        yield Row(f"produce, {name}", f"{PRODUCE} {flags}")
        yield Row(f"consume, {name}", f"{CONSUME} {flags}", prepare=f"{PRODUCE} {flags}")
    for flags in ("--records", "--records --json", "--export"):
        yield Row(f"log dump {flags}", f"$M log dump {flags} $LOGS", prepare=KCAT_PRODUCE)

    for codec in ("gzip", "zstd"):
        flags = f"--partitions 6 -c compression.type={codec}"
        yield Row(f"a broker compresses with {codec}", KCAT_PRODUCE, topic_flags=flags, counts_nodes=True)
    yield Row(
        "Metadata of 3,000 partitions, per `kcat -L`",
        "while read -r _; do kcat -L -b $B -t $T; done <$IN",
        prepare=SETTLE,
        topic_flags="--partitions 3000",
        counts_nodes=True,
        share=0.0005,
    )


class Side:
    """A binary with its own cluster, and a directory in which its commands run."""

    def __init__(self, binary: pathlib.Path, cluster: Cluster, directory: pathlib.Path) -> None:
        self.binary, self.cluster, self.directory = binary, cluster, directory
        self.topics = (f"t{number}" for number in itertools.count())
        directory.mkdir()
        (directory / "order.proto").write_text(PROTO)
        (directory / "order.avsc").write_text(json.dumps(AVRO))
        (directory / "kafka-console-producer.sh").symlink_to(binary)

    def nodes_cpu(self) -> float:
        nodes = [*self.cluster.brokers.values(), *self.cluster.controllers.values()]
        stats = (pathlib.Path(f"/proc/{node.pid}/stat").read_text().split() for node in nodes)
        return sum(int(it[13]) + int(it[14]) for it in stats) / os.sysconf("SC_CLK_TCK")

    def time(self, row: Row, command: str, file: pathlib.Path) -> tuple[float, float]:
        """Runs the command on a new topic. Returns its CPU and wall seconds."""
        topic, bootstrap = next(self.topics), self.cluster.bootstrap
        variables = {
            "M": self.binary,
            "T": topic,
            "IN": file,
            "B": bootstrap,
            "MINIKAFKA_BOOTSTRAP": bootstrap,
        }
        variables["LOGS"] = self.cluster.data / f"broker-1/{topic}-?/*.log"
        environment = os.environ | {name: str(value) for name, value in variables.items()}

        def run(line: str) -> None:
            streams = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
            result = subprocess.run(
                ["bash", "-c", line], cwd=self.directory, env=environment, check=False, **streams
            )
            assert result.returncode == 0, f"{line}: {result.stderr}"

        def cpu() -> float:
            return self.nodes_cpu() if row.counts_nodes else sum(os.times()[2:4])

        run(f"$M topic create $T {row.topic_flags} && {row.prepare or 'true'}")
        before, started = cpu(), time.monotonic()
        run(command)
        took = cpu() - before, time.monotonic() - started
        run("$M topic delete $T")
        return took


def input_file(directory: pathlib.Path, kind: str, records: int) -> pathlib.Path:
    file = directory / f"{kind}-{records}"
    if not file.exists():
        with file.open("w") as lines:
            lines.writelines(INPUTS[kind](number) + "\n" for number in range(records))
    return file


def measure(row: Row, sides: dict[str, Side], directory: pathlib.Path, args: argparse.Namespace) -> list[str]:
    records = round(args.records * row.share)
    large, small = (input_file(directory, row.input, count) for count in (records, records // GROWTH))
    runs = {name: (side, row.command, large) for name, side in sides.items()}
    runs["small"] = (sides["ours"], row.command, small)
    if row.kcat:
        runs["kcat"] = (sides["ours"], row.kcat, large)

    times: dict[str, list[tuple[float, float]]] = {name: [] for name in runs}
    for number in range(args.repeat):
        for name in list(runs)[:: 1 if number % 2 else -1]:
            side, command, file = runs[name]
            times[name].append(side.time(row, command, file))

    def ratio(name: str, is_wall: bool = False) -> str:
        if name not in times:
            return "-"
        pairs = zip(times["ours"], times[name], strict=True)
        return f"{statistics.median(ours[is_wall] / other[is_wall] for ours, other in pairs):.2f}"

    micros = statistics.median(cpu for cpu, _ in times["ours"]) / records * 1e6
    return [
        row.name,
        f"{micros:.2f}",
        ratio("kcat"),
        ratio("kcat", True),
        ratio("baseline"),
        ratio("small", True),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("only", nargs="*", help="run only the rows whose name contains one of these texts")
    parser.add_argument("--baseline", type=pathlib.Path, help="an earlier binary, as broker and client")
    parser.add_argument("--records", type=int, default=1_000_000, help="the size of the large input")
    parser.add_argument("--repeat", type=int, default=3, help="the number of pairs")
    args = parser.parse_args()

    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        sides = {}
        for name, binary in {"ours": BINARY, "baseline": args.baseline}.items():
            if binary:
                # A deleted topic's files go at once, so that the runs do not fill TMPDIR.
                config = {"log.segment.delete.delay.ms": 0}
                cluster = Cluster("--brokers=1", "--controllers=1", config=config, binary=binary.resolve())
                sides[name] = Side(binary.resolve(), stack.enter_context(cluster), directory / name)

        print("## Commands, compression and metadata\n")
        print("| work | CPU µs a record | of kcat's CPU | of kcat's time | of the baseline's CPU | growth |")
        print("|---|---|---|---|---|---|")
        for row in rows():
            if not args.only or any(text in row.name for text in args.only):
                print(f"| {' | '.join(measure(row, sides, directory, args))} |", flush=True)

    setup = machine(subprocess.check_output([BINARY, "--version"], text=True))
    baseline = args.baseline and subprocess.check_output([args.baseline, "--version"], text=True).split()[1]
    print(f"""
Medians of {args.repeat} alternating runs with {args.records:,} JSON orders of about 100 bytes, on one broker with six partitions.
The last three rows count the CPU time of the nodes. Growth is the time as a multiple of that for a tenth of the input.
The baseline is {baseline or "left out"}. `tests/performance/features.py` measured them on {setup["at"][:10]},
with {setup["cores"]} cores of {setup["processor"]}.""")


if __name__ == "__main__":
    main()
