"""Measures the CPU time and peak memory of our Rust client beside rust-rdkafka, and prints a Markdown section.

Needs Linux, and make and a C compiler for librdkafka. The broker's data is below TMPDIR.
"""

import argparse
import pathlib
import resource
import statistics
import subprocess
import sys
import tempfile
import tomllib
from typing import NamedTuple

sys.path[:0] = [
    str(pathlib.Path(__file__).parents[1] / it)
    for it in ("harness", "e2e", "compatibility", "oracle/probe", "oracle/sequences")
]
from any_cluster import AnyCluster
from cluster import BINARY, ROOT
from scale import machine

SOURCES = ROOT / "tests/performance/client"
TARGET = ROOT / "target/client-benchmark"
SIDES = ["ours", "theirs"]
# The name, size and number of the records.
WORKLOADS = [("100 B", 100, 2_000_000), ("1 KiB", 1024, 400_000)]
SETTINGS = {
    "produce": ["enable.idempotence=true"],
    "consume": ["auto.offset.reset=earliest", "check.crcs=true", "isolation.level=read_committed"],
}


class Sample(NamedTuple):
    microseconds: float
    megabytes: float


def measure(side: str, role: str, servers: str, topic: str, size: int, records: int) -> Sample:
    group = [f"group.id={topic}-{side}"] if role == "consume" else []
    words = [role, topic, str(records), str(size), f"bootstrap.servers={servers}", *SETTINGS[role], *group]

    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    peak_kib = int(subprocess.check_output([TARGET / "release" / side, *words], timeout=600))
    after = resource.getrusage(resource.RUSAGE_CHILDREN)

    seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return Sample(seconds * 1e6 / records, peak_kib * 1024 / 1e6)


def figure(values: list[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f}-{max(values):.{digits}f})"


def cells(ours: list[float], theirs: list[float], digits: int) -> str:
    ratios = [our / their for our, their in zip(ours, theirs, strict=True)]
    return f"{figure(ours, digits)} | {figure(theirs, digits)} | {figure(ratios, 2)}"


def compare(name: str, size: int, records: int, repeat: int) -> list[str]:
    samples: dict[str, dict[str, list[Sample]]] = {role: {side: [] for side in SIDES} for role in SETTINGS}
    config = {"offsets.topic.replication.factor": 1, "group.initial.rebalance.delay.ms": 0}
    for pair in range(repeat):
        order = sorted(SIDES, reverse=pair % 2 == 1)
        with (
            tempfile.TemporaryDirectory() as directory,
            AnyCluster(pathlib.Path(directory), config=config) as cluster,
        ):
            for side in order:
                cluster.create(side, [[1]] * 6, min_insync_replicas=1)
                samples["produce"][side].append(
                    measure(side, "produce", cluster.bootstrap, side, size, records)
                )
            for side in order:
                samples["consume"][side].append(
                    measure(side, "consume", cluster.bootstrap, "theirs", size, records)
                )

    rows = []
    for role, sides in samples.items():
        ours, theirs = sides["ours"], sides["theirs"]
        cpu = cells([it.microseconds for it in ours], [it.microseconds for it in theirs], 2)
        memory = cells([it.megabytes for it in ours], [it.megabytes for it in theirs], 0)
        rows.append(f"| {role} {records:,} of {name} | {cpu} | {memory} |")
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeat", type=int, default=5, help="the number of pairs")
    repeat = parser.parse_args().repeat
    subprocess.run(["cargo", "build", "-q", "--release", "--target-dir", TARGET], cwd=SOURCES, check=True)

    rows = "\n".join(row for workload in WORKLOADS for row in compare(*workload, repeat))
    versions = {
        it["name"]: it["version"] for it in tomllib.loads((SOURCES / "Cargo.lock").read_text())["package"]
    }
    setup = machine(subprocess.check_output([BINARY, "--version"], text=True))
    print(f"""## The Rust client

Beside rust-rdkafka {versions["rdkafka"]} with librdkafka {versions["rdkafka-sys"].split("+")[1]}. A ratio below 1 favours our client.

| records | our CPU µs/record | rdkafka | ratio | our peak MB | rdkafka | ratio |
|---|---|---|---|---|---|---|
{rows}

Both are release builds on a `current_thread` runtime, with one broker and six partitions. The producers are
idempotent, with keys and 10,000 deliveries outstanding. The consumers read rdkafka's batches in a group, with
checksums and `read_committed`. Other settings are each client's defaults. CPU time covers all threads.

`tests/performance/rust_client.py` measured {repeat} pairs on {setup["at"][:10]}, with client {versions["minikafka-client"]},
a {pathlib.Path(BINARY).parent.name} build of the broker, and {setup["cores"]} cores of {setup["processor"]}.""")


if __name__ == "__main__":
    main()
