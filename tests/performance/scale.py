"""Creates, writes, restarts and fails over many partitions at RF 3 under a hard limit on open files.

Prints one JSON line per step. Fails on a lost record, a false fencing, a lack of descriptors or too much
memory. Needs Linux, and uses target/release/minikafka unless MINIKAFKA_BIN is set.
"""

import argparse
import contextlib
import json
import pathlib
import re
import resource
import sys
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "e2e"))
from clients import ask, codec
from cluster import Cluster, Node, eventually

TOPICS = [f"scale{n}" for n in range(10)]
TIMEOUT = 600
TOPIC_ALREADY_EXISTS = 36


def peak_megabytes(node: Node) -> int:
    status = pathlib.Path(f"/proc/{node.pid}/status").read_text()
    return int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) * 1024 // 10**6


class Check:
    def __init__(self, cluster: Cluster, partitions: int) -> None:
        self.cluster = cluster
        self.per_topic = partitions // len(TOPICS)
        self.written: list[str] = []
        self.megabytes = 0

    def live(self) -> list[Node]:
        return [broker for broker in self.cluster.brokers.values() if broker.alive()]

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        started = time.monotonic()
        yield
        seconds = round(time.monotonic() - started, 1)
        megabytes = max(map(peak_megabytes, self.live()))
        self.megabytes = max(self.megabytes, megabytes)
        files = max(len(list(pathlib.Path(f"/proc/{it.pid}/fd").iterdir())) for it in self.live())
        print(
            json.dumps({"step": name, "seconds": seconds, "peak_mb": megabytes, "open_files": files}),
            flush=True,
        )

    def partitions(self, broker: Node, topic: str) -> Any:
        return self.cluster.metadata(topic, broker.id)["Topics"][0]["Partitions"]

    def await_in_sync(self) -> None:
        expected = [[broker.id for broker in self.live()]] * self.per_topic

        def in_sync() -> bool:
            views = (self.partitions(broker, topic) for broker in self.live() for topic in reversed(TOPICS))
            return all([sorted(it["IsrNodes"]) for it in view] == expected for view in views)

        eventually("the ISRs are the live brokers", in_sync, TIMEOUT, every=0.25)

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
            # A broker that loses its controller sends the request again. The ISR check finds the topic.
            assert response["Topics"][0]["ErrorCode"] in (0, TOPIC_ALREADY_EXISTS), response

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
        logs = "".join(node.log() for node in self.cluster.nodes)
        fenced = re.findall(r"Fencing broker (\d+) .*: its (?:session|connection)", logs)
        assert fenced == [str(second.id)], f"fenced brokers: {fenced}"
        assert "Too many open files" not in logs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--partitions", type=int, default=10_000, help="a multiple of 10")
    parser.add_argument("--open-files", type=int, default=4096)
    parser.add_argument("--megabytes", type=int, default=200, help="the limit on a broker's peak memory")
    parser.add_argument("-X", action="append", default=[], metavar="KEY=VALUE", help="a setting of all nodes")
    args = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (args.open_files, args.open_files))
    config = {"min.insync.replicas": 2, "auto.leader.rebalance.enable": "false"}
    with Cluster(timers={}, config=config | dict(it.split("=", 1) for it in args.X)) as cluster:
        check = Check(cluster, args.partitions)
        try:
            check.run()
        finally:
            for broker in check.live():
                broker.kill()
    assert check.megabytes < args.megabytes, f"a broker used {check.megabytes} MB"


if __name__ == "__main__":
    main()
