"""A cluster with one node on each host, and one topic that all three brokers replicate."""

import contextlib
import itertools
import json
import subprocess
import urllib.request
from pathlib import Path
from signal import SIGTERM
from typing import Any

from cluster import BINARY, probe
from runner import minikafka
from waiting import eventually

from hosts.network import Host, Network

KAFKA_PORT, CONTROLLER_PORT, HTTP_PORT = 9092, 9093, 9292
TOPIC = "events"
PARTITIONS = range(3)
# Seconds for anything that must happen without an operator. A producer's own expiry comes much later.
LIMIT = 120
LAYOUTS = {
    "separate": dict.fromkeys([1, 2, 3], "broker") | dict.fromkeys([101, 102, 103], "controller"),
    "combined": dict.fromkeys([1, 2, 3], "broker,controller"),
}
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
serials = itertools.count(1)


class Node:
    def __init__(self, cluster: HostCluster, id: int, roles: str, name: str) -> None:
        """Takes a spare host, and points `name` at it."""
        self.cluster, self.id, self.roles, self.name = cluster, id, roles, name
        self.host: Host = cluster.network.spare_host()
        cluster.network.names[name] = self.host
        cluster.network.publish()
        self.data = cluster.directory / f"node-{id}.{next(serials)}"
        self.log = Path(f"{self.data}.log")
        # These override the cluster's.
        self.settings: dict[str, object] = {}
        self.process: subprocess.Popen[bytes] | None = None

    def __repr__(self) -> str:
        return f"node {self.id}"

    def address(self) -> tuple[str, int]:
        return self.host.address, KAFKA_PORT

    def start(self) -> None:
        listeners = {"broker": f"PLAINTEXT://:{KAFKA_PORT}", "controller": f"CONTROLLER://:{CONTROLLER_PORT}"}
        voters = (f"{it.id}@{it.name}:{CONTROLLER_PORT}" for it in self.cluster.controllers)
        settings: dict[str, object] = {
            "process.roles": self.roles,
            "node.id": self.id,
            "minikafka.cluster.id": "three-hosts",
            "log.dirs": self.data,
            "listeners": ",".join(listeners[role] for role in self.roles.split(",")),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(voters),
            "minikafka.http.listen": f":{HTTP_PORT}",
        }
        if "broker" in self.roles:
            settings["advertised.listeners"] = f"PLAINTEXT://{self.name}:{KAFKA_PORT}"
        config = Path(f"{self.data}.properties")
        settings |= self.cluster.settings | self.settings
        config.write_text("".join(f"{key}={it}\n" for key, it in settings.items()))
        command = self.host.command(BINARY, "node" if "," in self.roles else self.roles, "--config", config)
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def signal(self, number: int) -> None:
        self.check_running()
        assert self.process
        self.process.send_signal(number)

    def stop(self, number: int = SIGTERM) -> None:
        self.signal(number)
        self.await_exit()

    def await_exit(self) -> None:
        eventually(f"{self} exits", lambda: self.process and self.process.poll() is not None, LIMIT)
        self.process = None

    def check_running(self) -> None:
        if self.process and self.process.poll() is not None:
            raise RuntimeError(
                f"{self} has exited with {self.process.returncode}: {self.log.read_text()[-600:]}"
            )

    def get(self, path: str) -> Any:
        self.check_running()
        with HTTP.open(f"http://{self.host.address}:{HTTP_PORT}{path}", timeout=3) as response:
            return json.load(response)

    def await_ready(self) -> None:
        eventually(f"{self} is ready", lambda: self.get("/health/ready"), LIMIT, every=0.1)

    def partitions(self) -> list[tuple[int, list[int]]]:
        """The leader and the ISR of each partition, in this broker's metadata."""
        self.check_running()
        connection = probe.Conn(self.address(), 3)
        with contextlib.closing(connection.s):
            request = {"Topics": [{"Name": TOPIC}], "AllowAutoTopicCreation": False}
            found = connection.call("Metadata", 12, request)["Topics"][0]["Partitions"]
        assert len(found) == len(PARTITIONS)
        found.sort(key=lambda it: it["PartitionIndex"])
        return [(it["LeaderId"], sorted(it["IsrNodes"])) for it in found]


class HostCluster:
    """Its processes end with the namespace of process ids."""

    def __init__(self, directory: Path, roles: dict[int, str], settings: dict[str, object]) -> None:
        self.directory, self.settings = directory, settings
        self.network = Network(directory)
        self.nodes = {id: Node(self, id, it, f"node-{id}.test") for id, it in roles.items()}
        self.bootstrap = ",".join(f"{it.name}:{KAFKA_PORT}" for it in self.brokers)

    @property
    def brokers(self) -> list[Node]:
        return [node for node in self.nodes.values() if "broker" in node.roles]

    @property
    def controllers(self) -> list[Node]:
        return [node for node in self.nodes.values() if "controller" in node.roles]

    def start(self) -> None:
        for node in self.nodes.values():
            node.start()
        for node in self.nodes.values():
            node.await_ready()
        assignment = "--assignment=1:2:3,2:3:1,3:1:2"
        self.command("topic", "create", TOPIC, assignment, "--config=min.insync.replicas=2")
        self.await_healthy()

    def command(self, *words: str, input: str = "") -> str:
        """Runs a command of the binary on the workstation."""
        return minikafka(*words, bootstrap=self.bootstrap, stdin=input, timeout=None).stdout

    def active(self) -> Node:
        def find() -> Node:
            running = (node for node in self.controllers if node.process)
            (active,) = (node for node in running if node.get("/v1/state")["controller"]["active"])
            return active

        return eventually("one controller is active", find, LIMIT)

    def leader(self, partition: int) -> Node:
        return eventually("a leader", lambda: self.nodes[self.brokers[0].partitions()[partition][0]], LIMIT)

    def await_healthy(self) -> None:
        def in_sync() -> bool:
            views = [broker.partitions() for broker in self.brokers]
            assert all(view == views[0] for view in views) and all(len(isr) == 3 for _, isr in views[0]), (
                views
            )
            return True

        for node in self.nodes.values():
            node.await_ready()
        eventually("all replicas are in sync", in_sync, LIMIT, every=0.1)

    def save_state(self) -> None:
        for node in self.nodes.values():
            for suffix, path in ("state", "/v1/state"), ("explain", f"/v1/explain?topic={TOPIC}"):
                with contextlib.suppress(OSError, RuntimeError):
                    Path(f"{node.data}.{suffix}").write_text(json.dumps(node.get(path), indent=1))
