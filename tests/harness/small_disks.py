"""A cluster in which every node has a small file system of its own."""

import contextlib
import os
import pathlib
import subprocess
import time
from typing import Any

from clients import ask, codec
from cluster import BINARY, LAB, Cluster, Node, eventually

KIB, MIB = 1 << 10, 1 << 20


class SmallDiskNode(Node):
    def free_bytes(self) -> int:
        stats = os.statvfs(self.data)
        return stats.f_bavail * stats.f_frsize

    def fill(self, leave: int = 0) -> None:
        """Takes the free space, as another program on the machine would."""
        ballast = self.data / "ballast"
        with contextlib.suppress(OSError), open(ballast, "ab", buffering=0) as file:
            while file.write(bytes(4096)):
                pass
        os.truncate(ballast, max(0, ballast.stat().st_size - leave))

    def unfill(self) -> None:
        (self.data / "ballast").unlink()

    def start(self) -> None:
        with open(self.config.with_suffix(".log"), "ab") as log:
            self.adopt(subprocess.Popen([BINARY, self.role, "--config", self.config], stdout=log, stderr=log))

    def log(self) -> str:
        self.await_log()
        return str(self.config.with_suffix(".log").read_text(errors="replace"))


class SmallDisks(Cluster):
    """Brokers 1 to 3. They are also the controllers if `combined`; otherwise node 4 is the only one."""

    def __init__(
        self, data: pathlib.Path, *, combined: bool, size: int = 6 * MIB, config: dict[str, Any] | None = None
    ) -> None:
        defaults = {**LAB, "offsets.topic.num.partitions": 3}
        super().__init__(timers=defaults, data=data, config=config)
        self.combined, self.size = combined, size
        self.nodes, self.brokers = [], {}

    def up(self) -> None:
        commands = ["node"] * 3 if self.combined else ["broker"] * 3 + ["controller"]
        voters = [id for id, command in enumerate(commands, 1) if command != "broker"]
        for id, command in enumerate(commands, 1):
            self.nodes.append(self._start(id, command, voters))
        self.brokers = {node.id: node for node in self.nodes[:3]}
        self.bootstrap = ",".join(node.kafka for node in self.brokers.values())
        for node in self.nodes:
            node.ready()

    def _start(self, id: int, command: str, voters: list[int]) -> SmallDiskNode:
        kafka, http = f"127.0.0.1:{self.base + 2 * id}", f"127.0.0.1:{self.base + 200 + id}"
        listeners = {"broker": f"PLAINTEXT://{kafka}", "controller": f"CONTROLLER://{self._voter(id)}"}
        roles = list(listeners) if command == "node" else [command]
        data = self.data / f"node-{id}"
        data.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={self.size}", "tmpfs", data], check=True)
        config = {
            "process.roles": ",".join(roles),
            "node.id": id,
            "log.dirs": data,
            "listeners": ",".join(listeners[role] for role in roles),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{voter}@{self._voter(voter)}" for voter in voters),
            "minikafka.cluster.id": "small-disks",
            "minikafka.http.listen": http,
            "minikafka.ready.file": data / "ready.json",
            **self.config,
        }
        file = data.with_suffix(".properties")
        file.write_text("".join(f"{key}={value}\n" for key, value in config.items()))
        facts = {"role": command, "id": id, "pid": 0, "data": data, "config": file}
        node = SmallDiskNode(self, {**facts, "http": http, "kafka": kafka})
        node.start()
        return node

    def _voter(self, id: int) -> str:
        return f"127.0.0.1:{self.base + 100 + id}"

    def leader(self, topic: str, partition: int = 0) -> SmallDiskNode:
        return self.brokers[
            eventually("a leader", lambda: max(self.partition(topic, partition)["leader"], 0), 30)
        ]

    def append(self, topic: str, records: int = 50, size: int = 1000, acks: int = 1, age_ms: int = 0) -> int:
        """Sends one batch to the leader and returns the error code."""
        batch = codec.batch(records, value=b"x" * size, key=None, ts=int(time.time() * 1000) - age_ms)
        data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": batch}]}]
        body = {"TransactionalId": None, "Acks": acks, "TimeoutMs": 1000, "TopicData": data}
        response = ask(self.leader(topic), "Produce", 8, body)
        return int(response["Responses"][0]["PartitionResponses"][0]["ErrorCode"])

    def delete_records(self, topic: str, offset: int, timeout_ms: int = 20000, partition: int = 0) -> int:
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Offset": offset}]}]
        body = {"Topics": topics, "TimeoutMs": timeout_ms}
        response = ask(self.leader(topic, partition), "DeleteRecords", 2, body)
        return int(response["Topics"][0]["Partitions"][0]["ErrorCode"])
