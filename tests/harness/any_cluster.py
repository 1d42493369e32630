"""A cluster of minikafka or of Apache Kafka, from the same settings.

MINIKAFKA_TEST_SERVER chooses `minikafka`, `kraft` (Kafka 4.4) or `zookeeper` (Kafka 3.9).
"""

import contextlib
import ctypes
import json
import os
import re
import signal
import subprocess
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self

import kafka_cluster
import programs
from clients import ask
from cluster import BINARY, ROOT
from findings import SINGLE_REPLICAS
from metrics import Metrics
from ports import free_base, release
from secured import Config, write_properties
from waiting import eventually

SERVER = os.environ.get("MINIKAFKA_TEST_SERVER", "minikafka")
IS_KAFKA, HAS_ZOOKEEPER = SERVER != "minikafka", SERVER == "zookeeper"
PTRACE_ATTACH, PTRACE_DETACH, WAIT_FOR_THREADS = 16, 17, 0x40000000


def install(server: str = SERVER) -> str:
    """Returns the class path."""
    if server == "zookeeper":
        return programs.maven_jars(ROOT / "tests/e2e/any_kafka/pom.xml", ROOT / "target/kafka-zookeeper")
    return kafka_cluster.install()


def java(*words: Any) -> list[Any]:
    return ["java", *programs.JVM, "-cp", install(), *words]


class Server:
    def __init__(self, command: list[Any], log: Path, port: int = 0, http: str = "") -> None:
        self.command, self.log, self.port, self.http = command, log, port, http
        self.kafka = f"127.0.0.1:{port}"

    def address(self) -> tuple[str, int]:
        return "127.0.0.1", self.port

    def start(self) -> None:
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(120)

    def pause(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def requests(self) -> Counter[str]:
        """How many of each API it has received. Of Kafka's, which include its own, those of minikafka."""
        if IS_KAFKA:
            header = r'"clientId":"minikafka[^"]*","requestApiKeyName":"(\w+)"'
            return Counter(it.title().replace("_", "") for it in re.findall(header, self.log.read_text()))
        series = (it for it in Metrics(self).series if it[0] == "kafka_network_requestmetrics_requests_total")
        return Counter({labels["request"]: int(count) for _, labels, count in series})

    @contextlib.contextmanager
    def stopped_fetchers(self) -> Iterator[None]:
        """Stops replication, while heartbeats and requests go on."""
        if not IS_KAFKA:
            self.change_faults("POST", {"kind": "fetching", "action": "stop", "for_ms": 600_000})
            yield
            self.change_faults("DELETE", {})
            return

        libc = ctypes.CDLL(None)
        names = Path(f"/proc/{self.process.pid}/task").glob("*/comm")
        threads = [int(it.parent.name) for it in names if it.read_text().startswith("ReplicaFetcher")]
        for thread in threads:
            assert libc.ptrace(PTRACE_ATTACH, thread, 0, 0) == 0
            os.waitpid(thread, WAIT_FOR_THREADS)
        try:
            yield
        finally:
            for thread in threads:
                libc.ptrace(PTRACE_DETACH, thread, 0, 0)

    def change_faults(self, method: str, fault: Config) -> None:
        headers, body = {"content-type": "application/json"}, json.dumps(fault).encode()
        request = urllib.request.Request(f"http://{self.http}/v1/faults", body, headers, method=method)
        urllib.request.urlopen(request, timeout=30).close()


class AnyCluster:
    """Brokers from 1 with controllers from 101, or combined nodes. `own` gives the settings of one broker."""

    def __init__(
        self,
        directory: Path,
        brokers: int = 1,
        controllers: int = 0,
        config: Config | None = None,
        own: Callable[[Self, int], Config] = lambda cluster, node: {},
        logs_requests: bool = False,
    ) -> None:
        self.directory, self.base, self.logs_requests = directory, free_base(), logs_requests
        self.config = SINGLE_REPLICAS | (config or {})
        ids = range(1, brokers + 1)
        self.voters = [] if HAS_ZOOKEEPER else list(range(101, 101 + controllers) or ids)
        self.brokers = {node: self.server(node, own(self, node)) for node in ids}
        self.controllers = {node: self.server(node, {}) for node in self.voters if node not in ids}
        if HAS_ZOOKEEPER:
            self.controllers[101] = self.zookeeper()
        self.bootstrap = ",".join(broker.kafka for broker in self.brokers.values())

    def port(self, broker: int) -> int:
        """The next port is free for a second listener."""
        return self.base + 2 * (broker - 1)

    def controller_address(self, node: int) -> str:
        return f"127.0.0.1:{self.base + 100 + self.voters.index(node)}"

    def zookeeper(self) -> Server:
        config = {
            "dataDir": self.directory / "zookeeper",
            "clientPort": self.base + 100,
            "clientPortAddress": "127.0.0.1",
            "admin.enableServer": "false",
        }
        file = write_properties(self.directory / "zookeeper.properties", config)
        return Server(java("org.apache.zookeeper.server.ZooKeeperServerMain", file), file.with_suffix(".log"))

    def properties(self, node: int, own: Config) -> Config:
        roles = ["broker"] * (node < 101) + ["controller"] * (node in self.voters)
        listeners = own.get("listeners", f"PLAINTEXT://127.0.0.1:{self.port(node)}").split(",")
        listeners = [it for it in listeners if "broker" in roles and not it.startswith("CONTROLLER")]
        if "controller" in roles:
            listeners.append(f"CONTROLLER://{self.controller_address(node)}")

        config = (
            self.config | own | {"listeners": ",".join(listeners), "log.dirs": self.directory / str(node)}
        )
        if HAS_ZOOKEEPER:
            return config | {"broker.id": node, "zookeeper.connect": f"127.0.0.1:{self.base + 100}"}
        return config | {
            "node.id": node,
            "process.roles": ",".join(roles),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{it}@{self.controller_address(it)}" for it in self.voters),
        }

    def server(self, node: int, own: Config) -> Server:
        config, file = self.properties(node, own), self.directory / f"{node}.properties"
        http = f"127.0.0.1:{self.base + 200 + node}"
        if IS_KAFKA:
            write_properties(file, config | kafka_cluster.SMALL_CLEANER_BUFFER)
            level = "debug" if self.logs_requests else "warn"
            command = java(f"-Dorg.slf4j.simpleLogger.log.kafka.request.logger={level}", "kafka.Kafka", file)
        else:
            config |= {"minikafka.cluster.id": "any", "minikafka.http.listen": http}
            if "authorizer.class.name" not in config:
                config.setdefault("minikafka.lab.faults.enable", "true")
            role = config["process.roles"].replace("broker,controller", "node")
            command = [BINARY, role, "--config", write_properties(file, config)]

        if SERVER == "kraft":
            kafka_cluster.format_storage(file, java())
        return Server(command, file.with_suffix(".log"), self.port(node), http)

    def servers(self) -> list[Server]:
        return [*self.controllers.values(), *self.brokers.values()]

    def __enter__(self) -> Self:
        for server in self.servers():
            server.start()
        try:
            self.await_health()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *failure: object) -> None:
        for server in self.servers():
            server.kill()
        release(self.base)
        assert not [it.log for it in self.servers() if "panicked" in it.log.read_text()]

    def metadata(self, at: int = 1) -> Any:
        return ask(self.brokers[at], "Metadata", 9, {"Topics": None})

    def await_health(self, *topics: str) -> None:
        def is_healthy(at: int) -> bool:
            metadata = self.metadata(at)
            partitions = [it for topic in metadata["Topics"] for it in topic["Partitions"]]
            assert all(len(it["IsrNodes"]) == len(it["ReplicaNodes"]) for it in partitions), partitions
            assert {it["Name"] for it in metadata["Topics"]} >= set(topics)
            return len(metadata["Brokers"]) == len(self.brokers)

        eventually(f"{self.directory} is healthy", lambda: all(map(is_healthy, self.brokers)), 180, 0.2)

    def await_isr(self, topic: str, *brokers: int) -> None:
        def isr() -> list[int]:
            [found] = [it for it in self.metadata()["Topics"] if it["Name"] == topic]
            return sorted(found["Partitions"][0]["IsrNodes"])

        eventually(f"the ISR of {topic} is {brokers}", lambda: isr() == list(brokers), 120, 0.2)

    def create(self, topic: str, assignment: list[list[int]], **config: Any) -> None:
        new = {
            "Name": topic,
            "NumPartitions": -1,
            "ReplicationFactor": -1,
            "Assignments": [
                {"PartitionIndex": index, "BrokerIds": it} for index, it in enumerate(assignment)
            ],
            "Configs": [
                {"Name": key.replace("_", "."), "Value": str(value)} for key, value in config.items()
            ],
        }
        [result] = ask(self.controller(), "CreateTopics", 5, {"Topics": [new], "timeoutMs": 25_000})["Topics"]
        assert result["ErrorCode"] == 0, result
        self.await_health(topic)

    def controller(self) -> Server:
        """The broker that takes requests for the controller."""
        return self.brokers[self.metadata()["ControllerId"] if HAS_ZOOKEEPER else 1]
