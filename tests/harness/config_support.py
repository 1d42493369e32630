"""Shared code of the test_config_*.py files."""

import itertools
import time
from collections.abc import Callable
from typing import Any

from clients import TOPIC, ask, codec, configure
from cluster import Cluster, Node, eventually

Config = dict[str, Any]

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
# Frequent heartbeats make restarts quick. The session timeout stays long, so that load fences no broker.
TIMERS = {"broker.heartbeat.interval.ms": 50}
numbers = itertools.count(1)


def covers(*keys: str) -> Callable[[Any], Any]:
    """Declares the keys whose effect a test shows. test_config_coverage.py collects them."""

    def mark(test: Any) -> Any:
        test.config_keys = keys
        return test

    return mark


def small_cluster(config: Config | None = None, brokers: int = 1, controllers: int = 1) -> Cluster:
    return Cluster(f"--brokers={brokers}", f"--controllers={controllers}", config=config, timers=TIMERS)


def launch(node: Node, config: Config) -> None:
    """Restarts a node with `config` on top of the cluster's settings, without waiting for it."""
    if node.alive():
        node.stop()
    shared = node.cluster.overrides
    node.cluster.overrides = shared + [f"-X{key}={value}" for key, value in config.items()]
    try:
        node.start()
    finally:
        node.cluster.overrides = shared


def restart(node: Node, config: Config) -> None:
    launch(node, config)
    node.ready()


def wait(what: str, condition: Callable[[], Any]) -> Any:
    return eventually(what, condition, 20, every=0.005, up_to=0.05)


def now() -> int:
    return int(time.time() * 1000)


def create_topic(broker: Node, name: str, config: Config, validate_only: bool = False) -> Any:
    """Sends CreateTopics with the default partition count and replication factor."""
    configs = [{"Name": key, "Value": str(value)} for key, value in config.items()]
    topic = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1, "Configs": configs}
    request = {"Topics": [topic], "timeoutMs": 20000, "validateOnly": validate_only}
    return ask(broker, "CreateTopics", 7, request)["Topics"][0]


class Log:
    """A new topic whose partitions are all led by the first of `replicas`."""

    def __init__(
        self, c: Cluster, config: Config | None = None, replicas: tuple[int, ...] = (1,), partitions: int = 1
    ) -> None:
        self.cluster, self.broker = c, c.brokers[replicas[0]]
        self.name = c.create(f"t{next(numbers)}", [list(replicas)] * partitions, **(config or {}))
        self.directory = self.broker.data / f"{self.name}-0"

    def state(self, at: int | None = None, partition: int = 0) -> Any:
        return self.cluster.state(self.name, partition, at or self.broker.id) or {}

    def produce(self, age: int = 0, acks: int = 1, partition: int = 0, **batch: Any) -> int:
        """Sends one batch whose timestamp is `age` ms in the past, and returns the error code."""
        data = {"Index": partition, "Records": codec.batch(**{"ts": now() - age, **batch})}
        topics = [{"Name": self.name, "PartitionData": [data]}]
        request = {"TransactionalId": None, "Acks": acks, "TimeoutMs": 20000, "TopicData": topics}
        response = ask(self.broker, "Produce", 8, request)
        return int(response["Responses"][0]["PartitionResponses"][0]["ErrorCode"])

    def append(self, **batch: Any) -> None:
        assert self.produce(**batch) == 0

    def fetch(self, session_epoch: int = -1) -> Any:
        partition = {"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 24}
        topics = [{"Topic": self.name, "Partitions": [partition]}]
        return ask(self.broker, "Fetch", 12, {"SessionEpoch": session_epoch, "Topics": topics})

    def batches(self) -> Any:
        return codec.batches(self.fetch()["Responses"][0]["Partitions"][0]["Records"])

    def checkpoint(self, file: str) -> int:
        """The offset of partition 0 in one of the broker's checkpoint files, or 0."""
        path = self.broker.data / file
        lines = path.read_text().splitlines() if path.exists() else []
        return next((int(line.split()[2]) for line in lines if line.startswith(f"{self.name} 0 ")), 0)

    def alter(self, kind: int, name: str, config: Config) -> None:
        """Changes a resource's config (None deletes a key) and waits until the leader has applied it."""
        assert configure(self.broker, kind, name, **config) == (0, None)
        # A broker describes a change just before it applies it. Once it describes a later one, it has.
        self._round_trip()
        self._round_trip()

    def _round_trip(self) -> None:
        key, value = "follower.replication.throttled.replicas", f"0:{next(numbers)}"
        assert configure(self.broker, TOPIC, self.name, **{key: value}) == (0, None)
        resource = {"ResourceType": TOPIC, "ResourceName": self.name, "ConfigurationKeys": [key]}

        def described() -> bool:
            response = ask(self.broker, "DescribeConfigs", 4, {"Resources": [resource]})
            return bool(response["Results"][0]["Configs"][0]["Value"] == value)

        wait("the broker has received the change", described)

    def delete(self) -> int:
        request = {"TopicNames": [self.name], "TimeoutMs": 20000}
        return int(ask(self.broker, "DeleteTopics", 5, request)["Responses"][0]["ErrorCode"])
