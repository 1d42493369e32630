"""How a cluster lists the members of an ISR and of the quorum. The cases run against Kafka and minikafka.

This starts Kafka and records its results:

    export PYTHONPATH=tests/compatibility:tests/e2e:tests/oracle/probe:tests/oracle/sequences
    MINIKAFKA_TEST_SERVER=kraft python tests/harness/membership_cases.py
"""

import json
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from any_cluster import SERVER, AnyCluster
from clients import ask, produce_all, reassign
from cluster import ROOT
from waiting import eventually

RECORDED = ROOT / "tests/oracle/membership-kafka-4.4.json"
ASSIGNMENTS = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]]
# The replicas of a partition before and after: reordered, removed, added and replaced.
MOVES = [
    ([2, 1, 3], [3, 2, 1]),
    ([3, 2, 1], [3, 1]),
    ([3, 2, 1], [2, 1]),
    ([3, 2], [3, 2, 1]),
    ([3, 1], [2, 3, 1]),
    ([3, 2], [3, 1]),
    ([2, 1], [3, 2]),
]
CONFIG = {"auto.leader.rebalance.enable": "false", "replica.lag.time.max.ms": 6000}

Partition = dict[str, Any]


def write(c: AnyCluster, topic: str, partitions: int, acks: str) -> None:
    for partition in range(partitions):
        [(_, error, _)] = produce_all(c.bootstrap, topic, [b"x"], partition, acks=acks)
        assert error is None


def create(c: AnyCluster, topic: str, assignments: list[list[int]]) -> None:
    """Returns once each follower has fetched. A leader removes one that has not, even from an idle log."""
    c.create(topic, assignments)
    write(c, topic, len(assignments), acks="all")


def is_in_sync(partition: Partition) -> bool:
    return set(partition["IsrNodes"]) == set(partition["ReplicaNodes"])


def listed(c: AnyCluster, topic: str, is_settled: Callable[[Partition], bool], at: int = 2) -> list[str]:
    """Waits until each partition is settled, and describes it. Both APIs must give the same order."""

    def describe(api: str, version: int, **fields: Any) -> list[str]:
        [found] = ask(c.brokers[at], api, version, {"Topics": [{"Name": topic}], **fields})["Topics"]
        partitions = sorted(found["Partitions"], key=lambda partition: partition["PartitionIndex"])
        assert partitions and all(map(is_settled, partitions)), partitions
        return [
            f"replicas {it['ReplicaNodes']}, leader {it['LeaderId']}, ISR {it['IsrNodes']}"
            for it in partitions
        ]

    lines = eventually(f"{topic} has settled", lambda: describe("Metadata", 12), 120, 0.2)
    assert describe("DescribeTopicPartitions", 0, ResponsePartitionLimit=100, Cursor=None) == lines
    return lines


def lacks(broker: int) -> Callable[[Partition], bool]:
    return lambda partition: set(partition["IsrNodes"]) == set(partition["ReplicaNodes"]) - {broker}


def stop_and_elect(c: AnyCluster) -> dict[str, list[str]]:
    create(c, "stopped", ASSIGNMENTS)
    steps = {"created": listed(c, "stopped", is_in_sync)}

    c.brokers[3].stop()
    steps["3 has stopped"] = listed(c, "stopped", lacks(3))
    c.brokers[3].start()
    steps["3 is back"] = listed(c, "stopped", is_in_sync)

    c.await_health()
    partitions = [{"Topic": "stopped", "Partitions": list(range(len(ASSIGNMENTS)))}]
    ask(
        c.brokers[2],
        "ElectLeaders",
        2,
        {"ElectionType": 0, "TopicPartitions": partitions, "TimeoutMs": 25_000},
    )
    steps["3 leads again"] = listed(c, "stopped", lambda it: it["LeaderId"] == it["ReplicaNodes"][0])
    return steps


def crash(c: AnyCluster) -> dict[str, list[str]]:
    create(c, "crashed", ASSIGNMENTS)
    c.brokers[1].kill()
    steps = {"1 has crashed": listed(c, "crashed", lacks(1))}
    c.brokers[1].start()
    steps["1 is back"] = listed(c, "crashed", is_in_sync)
    c.await_health()
    return steps


def fall_behind(c: AnyCluster) -> dict[str, list[str]]:
    """Here the leader shrinks the ISR, and not the controller."""
    assignments = [it for it in ASSIGNMENTS if it[0] != 1]
    create(c, "lagging", assignments)
    with c.brokers[1].stopped_fetchers():
        write(c, "lagging", len(assignments), acks="1")
        steps = {"1 has fallen behind": listed(c, "lagging", lacks(1))}
    steps["1 has caught up"] = listed(c, "lagging", is_in_sync)
    return steps


def move_replicas(c: AnyCluster) -> dict[str, list[str]]:
    lines = []
    for number, (before, after) in enumerate(MOVES):
        topic = f"moved-{number}"
        create(c, topic, [before])
        assert reassign(c.brokers[2], topic, after) == 0

        def has_moved(partition: Partition, after: list[int] = after) -> bool:
            return partition["ReplicaNodes"] == after and is_in_sync(partition)

        [line] = listed(c, topic, has_moved)
        lines.append(f"from {before} to {line}")
    return {"reassigned": lines}


def isr_orders(directory: Path) -> dict[str, list[str]]:
    with AnyCluster(directory, brokers=3, controllers=1, config=CONFIG) as c:
        return move_replicas(c) | stop_and_elect(c) | crash(c) | fall_behind(c)


def quorum_members(directory: Path, controllers: int) -> dict[str, list[int]]:
    """Without `controllers`, the two brokers are combined nodes."""
    with AnyCluster(directory, brokers=2, controllers=controllers) as c:
        metadata_log = {"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}
        [topic] = ask(c.brokers[1], "DescribeQuorum", 2, {"Topics": [metadata_log]})["Topics"]
        [quorum] = topic["Partitions"]
        return {
            role: sorted(member["ReplicaId"] for member in quorum[role])
            for role in ("CurrentVoters", "Observers")
        }


CASES: dict[str, Callable[[Path], Any]] = {
    "quorum of combined nodes": lambda directory: quorum_members(directory, controllers=0),
    "quorum with separate brokers": lambda directory: quorum_members(directory, controllers=1),
    "order of the ISR": isr_orders,
}


def record() -> None:
    assert SERVER == "kraft", "set MINIKAFKA_TEST_SERVER=kraft"
    results = {}
    for name, case in CASES.items():
        with tempfile.TemporaryDirectory() as directory:
            results[name] = case(Path(directory))
    RECORDED.write_text(json.dumps(results, indent=2) + "\n")


if __name__ == "__main__":
    record()
