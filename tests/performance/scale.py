"""Creates, writes, restarts, fails over and deletes many partitions at RF 3 under a limit on open files.

Prints one JSON line per step. Fails on a lost record, a false fencing, a lack of descriptors or too much
memory. Needs Linux, and uses target/release/minikafka unless MINIKAFKA_BIN is set.

With --growth it instead compares partitions, data and connections with a tenth of each, on new clusters and
in alternating order, and prints one JSON document. `seconds` includes this script's own work and polling;
`cpu_seconds` is that of the brokers alone. `peak_mb` is the largest broker's peak memory, and `added_mb` its
excess over the new cluster's. The data is below TMPDIR.
"""

import argparse
import contextlib
import functools
import json
import os
import pathlib
import re
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path[:0] = [str(pathlib.Path(__file__).parents[1] / it) for it in ("harness", "e2e")]
from clients import ask, codec
from cluster import BINARY, Cluster, Node, eventually, probe

TOPICS = [f"scale{n}" for n in range(10)]
TIMEOUT = 600
GROWTH = 10
REQUESTS_PER_CONNECTION = 20
# How far the memory that a page reserve has freed runs ahead of the logs.
HEADROOM_BYTES = 96 << 20

# The figures of one run, by name.
Sample = dict[str, float]


def peak_megabytes(node: Node) -> float:
    status = pathlib.Path(f"/proc/{node.pid}/status").read_text()
    return round(int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) * 1024 / 10**6, 1)


def cpu_seconds(node: Node) -> float:
    fields = pathlib.Path(f"/proc/{node.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def serves(broker: Node, topic: str, partitions: list[int]) -> bool:
    wanted = [{"PartitionIndex": it, "Timestamp": -2} for it in partitions]
    request = {"ReplicaId": -1, "Topics": [{"Name": topic, "Partitions": wanted}]}
    [found] = ask(broker, "ListOffsets", 1, request)["Topics"]
    return not any(it["ErrorCode"] for it in found["Partitions"])


class Check:
    def __init__(self, cluster: Cluster, partitions: int, quiet: bool = False) -> None:
        self.cluster = cluster
        self.per_topic = partitions // len(TOPICS)
        self.quiet = quiet
        self.written: list[str] = []
        self.idle_megabytes = self.megabytes = max(map(peak_megabytes, self.live()))
        self.times: Sample = {}

    def live(self) -> list[Node]:
        return [broker for broker in self.cluster.brokers.values() if broker.alive()]

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        cpu_before = {it.pid: cpu_seconds(it) for it in self.live()}
        started = time.monotonic()
        yield
        seconds = time.monotonic() - started
        cpu = sum(cpu_seconds(it) - cpu_before.get(it.pid, 0) for it in self.live())
        self.times |= {f"{name}_seconds": seconds, f"{name}_cpu_seconds": cpu}
        megabytes = max(map(peak_megabytes, self.live()))
        self.megabytes = max(self.megabytes, megabytes)
        if not self.quiet:
            files = max(len(list(pathlib.Path(f"/proc/{it.pid}/fd").iterdir())) for it in self.live())
            line = {
                "step": name,
                "seconds": round(seconds, 1),
                "peak_mb": int(megabytes),
                "open_files": files,
            }
            print(json.dumps(line), flush=True)

    def sample(self) -> Sample:
        cpu = sum(value for name, value in self.times.items() if name.endswith("_cpu_seconds"))
        return {
            "seconds": sum(self.times.values()) - cpu,
            "cpu_seconds": cpu,
            "peak_mb": self.megabytes,
            "added_mb": self.megabytes - self.idle_megabytes,
            **self.times,
        }

    def partitions(self, broker: Node, topic: str) -> Any:
        return self.cluster.metadata(topic, broker.id)["Topics"][0]["Partitions"]

    def await_in_sync(self) -> None:
        expected = [[broker.id for broker in self.live()]] * self.per_topic

        def in_sync() -> bool:
            views = (self.partitions(broker, topic) for broker in self.live() for topic in reversed(TOPICS))
            return all([sorted(it["IsrNodes"]) for it in view] == expected for view in views)

        eventually("the ISRs are the live brokers", in_sync, TIMEOUT, every=0.05)

    def by_leader(self) -> Iterator[tuple[Node, str, list[int]]]:
        for topic in TOPICS:
            partitions = self.partitions(self.live()[0], topic)
            for leader in {it["LeaderId"] for it in partitions}:
                led = [it["PartitionIndex"] for it in partitions if it["LeaderId"] == leader]
                yield self.cluster.brokers[leader], topic, led

    def create(self) -> None:
        for name in TOPICS:
            topic = {"Name": name, "NumPartitions": self.per_topic, "ReplicationFactor": 3}
            response = ask(self.live()[0], "CreateTopics", 7, {"Topics": [topic], "timeoutMs": 30000})
            assert response["Topics"][0]["ErrorCode"] == 0, response
        self.await_in_sync()
        # The metadata lists a partition before its log exists, and `write` does not retry.
        for broker, name, led in self.by_leader():
            eventually("the logs exist", functools.partial(serves, broker, name, led), TIMEOUT, every=0.2)

    def delete(self) -> None:
        request = {"Topics": [{"Name": name} for name in TOPICS], "TimeoutMs": 30000}
        response = ask(self.live()[0], "DeleteTopics", 6, request)
        assert not any(it["ErrorCode"] for it in response["Responses"]), response
        # A broker drops a topic from its Metadata responses only after it has renamed the logs.
        eventually(
            "no broker lists the topics",
            lambda: not any(self.partitions(broker, topic) for broker in self.live() for topic in TOPICS),
            TIMEOUT,
        )

    def write(self, value: str) -> None:
        batch = codec.batch(value=value.encode(), ts=int(time.time() * 1000))
        for broker, topic, led in self.by_leader():
            data = [{"Name": topic, "PartitionData": [{"Index": it, "Records": batch} for it in led]}]
            request = {"TransactionalId": None, "Acks": -1, "TimeoutMs": 29000, "TopicData": data}
            for it in ask(broker, "Produce", 8, request)["Responses"][0]["PartitionResponses"]:
                assert (it["ErrorCode"], it["BaseOffset"]) == (0, len(self.written)), (topic, it)
        self.written.append(value)

    def read(self) -> None:
        for broker, topic, led in self.by_leader():
            wanted = [{"Partition": it, "PartitionMaxBytes": 1 << 16} for it in led]
            response = ask(broker, "Fetch", 12, {"Topics": [{"Topic": topic, "Partitions": wanted}]})
            found = [
                re.findall(rb"<(\w{6,})>", it["Records"]) for it in response["Responses"][0]["Partitions"]
            ]
            assert found == [[value[1:-1].encode() for value in self.written]] * len(led), topic

    def run(self) -> None:
        first, second, _ = self.live()
        for name, action in {
            "create": self.create,
            "shutdown": lambda: first.stop(TIMEOUT),
            "restart": first.start,
            "failover": second.kill,
            "recover": second.start,
        }.items():
            with self.step(name):
                action()
                self.await_in_sync()
            with self.step("write"):
                self.write(f"<{name}>")
        with self.step("read"):
            self.read()
        with self.step("delete"):
            self.delete()
        logs = "".join(node.log() for node in self.cluster.nodes)
        fenced = re.findall(r"Fencing broker (\d+) .*: its (?:session|connection)", logs)
        assert fenced == [str(second.id)], f"fenced brokers: {fenced}"
        assert "Too many open files" not in logs


@contextlib.contextmanager
def running(config: dict[str, Any]) -> Iterator[Cluster]:
    with Cluster(timers={}, config=config) as cluster:
        try:
            yield cluster
        finally:
            for broker in cluster.brokers.values():
                if broker.alive():
                    broker.kill()


def measure_partitions(cluster: Cluster, partitions: int) -> Sample:
    check = Check(cluster, partitions, quiet=True)
    with check.step("create"):
        check.create()
    with check.step("write"):
        check.write("<record>")
    with check.step("read"):
        check.read()
    with check.step("failover"):
        cluster.brokers[2].kill()
        check.await_in_sync()
    with check.step("recover"):
        cluster.brokers[2].start()
        check.await_in_sync()
    with check.step("delete"):
        check.delete()
    return check.sample()


@contextlib.contextmanager
def page_reserve(capacity: int) -> Iterator[Callable[[int], None]]:
    """Holds page cache, and yields a function that frees enough of it for this many bytes of logs.

    A virtual machine returns free memory to its host, and the first touch then costs several writes. Without
    the reserve, a small run gets the pages that the previous cluster has just freed, and a large one does not.
    """
    # Reading a sparse file takes no memory on tmpfs, where TMPDIR may be.
    with tempfile.TemporaryFile(dir="/var/tmp", buffering=0) as file:
        file.truncate(capacity)
        buffer = bytearray(1 << 20)
        while file.readinto(buffer):
            pass
        yield lambda written: os.ftruncate(file.fileno(), max(0, capacity - written - HEADROOM_BYTES))


def measure_data(cluster: Cluster, megabytes: int) -> Sample:
    """Writes and reads one partition in batches of 250 KB, then kills and restarts a follower."""
    check = Check(cluster, 0, quiet=True)
    topic, batches = cluster.create("data", [[1, 2, 3]]), 4 * megabytes
    batch = codec.batch(value=b"x" * 250_000, ts=int(time.time() * 1000))
    data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": batch}]}]
    produce = {"TransactionalId": None, "Acks": -1, "TimeoutMs": 29000, "TopicData": data}
    connection = probe.Conn(cluster.brokers[1].address(), 30)
    with connection.s, page_reserve(3 * batches * len(batch) + HEADROOM_BYTES) as release:
        with check.step("write"):
            for offset in range(batches):
                if offset % 32 == 0:
                    release(3 * offset * len(batch))
                [result] = connection.call("Produce", 8, produce)["Responses"][0]["PartitionResponses"]
                assert (result["ErrorCode"], result["BaseOffset"]) == (0, offset), result
        with check.step("read"):
            for offset in range(batches):
                wanted = [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": len(batch)}]
                response = connection.call("Fetch", 12, {"Topics": [{"Topic": topic, "Partitions": wanted}]})
                assert len(response["Responses"][0]["Partitions"][0]["Records"]) == len(batch)
    cluster.brokers[2].kill()
    eventually("the follower is fenced", lambda: cluster.partition(topic)["isr"] == [1, 3], TIMEOUT)
    with check.step("recover"):
        cluster.brokers[2].start()
        eventually("the follower is in sync", lambda: len(cluster.partition(topic)["isr"]) == 3, TIMEOUT)
    return check.sample()


def measure_connections(cluster: Cluster, count: int) -> Sample:
    """Opens connections to one broker, and keeps a request in flight on each."""
    check = Check(cluster, 0, quiet=True)
    connections = []
    with contextlib.ExitStack() as sockets:
        with check.step("connect"):
            for _ in range(count):
                connections.append(probe.Conn(cluster.brokers[1].address(), 30))
                sockets.enter_context(connections[-1].s)
                connections[-1].send("ApiVersions", 0, {})
                assert isinstance(connections[-1].read(), bytes)
        with check.step("request"):
            for _ in range(REQUESTS_PER_CONNECTION):
                for connection in connections:
                    connection.send("Metadata", 12, {"Topics": []})
                assert all(isinstance(connection.read(), bytes) for connection in connections)
    return check.sample()


MEASUREMENTS: dict[str, Callable[[Cluster, int], Sample]] = {
    "partitions": measure_partitions,
    "data": measure_data,
    "connections": measure_connections,
}


def spread(values: list[float]) -> Sample:
    figures = {"median": statistics.median(values), "min": min(values), "max": max(values)}
    return {name: round(value, 3) for name, value in figures.items()}


def compare(small: list[float], large: list[float]) -> dict[str, Any]:
    """`ratio` is that of the medians, or null if the smaller size measured nothing."""
    base = statistics.median(small)
    ratio = round(statistics.median(large) / base, 2) if base > 0 else None
    return {"small": spread(small), "large": spread(large), "ratio": ratio}


def machine(version: str) -> dict[str, Any]:
    """Describes the build and the machine with the fields that `minikafka bench` uses."""
    processor = re.search(r"^model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    commit = re.search(r"commit ([^,]+),", version)
    return {
        "processor": processor and processor[1].strip(),
        "cores": len(os.sched_getaffinity(0)),
        "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        "kernel": os.uname().release,
        "version": version.split()[1],
        "commit": commit and commit[1],
        "unoptimised": "unoptimised" in version,
        "at": time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime()),
    }


def growth(sizes: dict[str, int], config: dict[str, Any], repeat: int, seconds: float) -> dict[str, Any]:
    samples: dict[tuple[str, int], list[Sample]] = {}
    started, rounds = time.monotonic(), 0
    while rounds < repeat:
        for name, large in sizes.items():
            for size in sorted([large // GROWTH, large], reverse=rounds % 2 == 1):
                with running(config) as cluster:
                    sample = MEASUREMENTS[name](cluster, size)
                samples.setdefault((name, size), []).append(sample)
                print(f"round {rounds + 1}, {name} {size}: {sample['seconds']:.1f} s", file=sys.stderr)
        rounds += 1
        if (time.monotonic() - started) * (rounds + 1) / rounds > seconds:
            break
    report: dict[str, Any] = {"schema": 1, "bench": "growth", "rounds": rounds}
    report["version"] = subprocess.check_output([BINARY, "--version"], text=True).strip()
    report["machine"] = machine(report["version"])
    report["command"] = " ".join(["tests/performance/scale.py", *sys.argv[1:]])
    for name, size in sizes.items():
        smaller, larger = samples[name, size // GROWTH], samples[name, size]
        figures = {key: compare([it[key] for it in smaller], [it[key] for it in larger]) for key in larger[0]}
        report[name] = {"sizes": [size // GROWTH, size], **figures}
    return report


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--partitions", type=int, default=10_000, help="a multiple of 10; of 100 with --growth"
    )
    parser.add_argument("--open-files", type=int, default=4096)
    parser.add_argument("--megabytes", type=int, default=200, help="the limit on a broker's peak memory")
    parser.add_argument("-X", action="append", default=[], metavar="KEY=VALUE", help="a setting of all nodes")
    group = parser.add_argument_group("growth")
    group.add_argument(
        "--growth", nargs="*", choices=list(MEASUREMENTS), help="what to compare; by default all"
    )
    group.add_argument("--data", type=int, default=2000, help="megabytes, a multiple of 10")
    group.add_argument("--connections", type=int, default=2000, help="a multiple of 10")
    group.add_argument("--repeat", type=int, default=5, help="the most rounds")
    group.add_argument("--seconds", type=float, default=240, help="start no round that would end after this")
    args = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (args.open_files, args.open_files))
    config = {"min.insync.replicas": 2, "auto.leader.rebalance.enable": "false"}
    overrides = dict(it.split("=", 1) for it in args.X)
    if args.growth is not None:
        sizes = {name: getattr(args, name) for name in args.growth or MEASUREMENTS}
        for name, size in sizes.items():
            unit = GROWTH * len(TOPICS) if name == "partitions" else GROWTH
            if size <= 0 or size % unit:
                parser.error(f"--{name} must be a positive multiple of {unit}")
        # The wait for a session to expire is the same at every size, and would hide the growth.
        config["minikafka.fast.failover.enable"] = "true"
        print(json.dumps(growth(sizes, config | overrides, max(args.repeat, 1), args.seconds)))
        return
    with running(config | overrides) as cluster:
        check = Check(cluster, args.partitions)
        check.run()
    assert check.megabytes < args.megabytes, f"a broker used {check.megabytes} MB"


if __name__ == "__main__":
    main()
