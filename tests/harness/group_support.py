"""Raw group requests for the test_group*.py files."""

import itertools
from typing import Any

from clients import ask
from cluster import Cluster, Node, eventually

OFFSETS = "__consumer_offsets"
GROUP = 32
numbers = itertools.count(1)


class Group:
    """A group whose coordinator has loaded."""

    def __init__(self, c: Cluster, name: str | None = None) -> None:
        self.cluster, self.name = c, name or f"group-{next(numbers)}"
        eventually(f"the coordinator of {self.name} has loaded", self.find, 60)

    def find(self) -> bool:
        broker = next(node for node in self.cluster.brokers.values() if node.alive())
        found = ask(broker, "FindCoordinator", 3, {"Key": self.name})
        self.node: Node = self.cluster.brokers[found["NodeId"]]
        return bool(self.ask("OffsetFetch", 7, Topics=None)["ErrorCode"] == 0)

    def ask(self, api: str, version: int, **fields: Any) -> Any:
        return ask(self.node, api, version, {"GroupId": self.name, **fields})

    def commit_eventually(self, topic: str, offset: int) -> None:
        """Commits as a client does: on a slow machine the coordinator can move at any time."""
        eventually("a commit succeeds", lambda: self.find() and self.commit(topic, offset) == 0, 60)

    def join(self, session: int = 60_000) -> Any:
        protocols = [{"Name": "range", "Metadata": bytes(10)}]
        return self.ask(
            "JoinGroup", 0, SessionTimeoutMs=session, ProtocolType="consumer", Protocols=protocols
        )

    def join_consumer(self, member: str, **fields: Any) -> Any:
        first = {"RebalanceTimeoutMs": 60_000, "SubscribedTopicNames": ["t"], "TopicPartitions": []}
        return self.ask("ConsumerGroupHeartbeat", 1, MemberId=member, **first, **fields)

    def describe_consumer(self) -> Any:
        return ask(self.node, "ConsumerGroupDescribe", 1, {"GroupIds": [self.name]})["Groups"][0]

    def commit(self, topic: str, offset: int, metadata: str = "", retention: int = -1) -> int:
        partition = {"PartitionIndex": 0, "CommittedOffset": offset, "CommittedMetadata": metadata}
        topics = [{"Name": topic, "Partitions": [partition]}]
        response = self.ask("OffsetCommit", 4, RetentionTimeMs=retention, Topics=topics)
        return int(response["Topics"][0]["Partitions"][0]["ErrorCode"])

    def offsets(self) -> list[int]:
        response = self.ask("OffsetFetch", 7, Topics=None)
        assert response["ErrorCode"] == 0, response
        return [p["CommittedOffset"] for topic in response["Topics"] for p in topic["Partitions"]]


def configs(node: Node, kind: int, name: str) -> dict[str, str]:
    resource = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}
    result = ask(node, "DescribeConfigs", 4, {"Resources": [resource]})["Results"][0]
    return {entry["Name"]: entry["Value"] for entry in result["Configs"]}
