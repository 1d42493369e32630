"""KIP-848 groups, migration, group administration and the records of the offsets topic."""

import io
import re
import struct
import time
import uuid
from typing import Any

from cases_groups import commit, coordinator, join
from probe import case


class Group:
    """A new group, and a topic of four partitions."""

    def __init__(self, x: Any) -> None:
        self.x, self.topic, self.name = x, x.topic(4), x.name()
        self.connection = coordinator(x, self.name)

    def call(self, api: str, version: int, **fields: Any) -> Any:
        return self.connection.call(api, version, {"GroupId": self.name, **fields})

    def beat(self, member: str, epoch: int, owned: list[int] | None = None, **fields: Any) -> Any:
        if owned is not None:
            fields["TopicPartitions"] = [{"TopicId": self.topic.id, "Partitions": owned}]
        r = self.call("ConsumerGroupHeartbeat", 1, MemberId=member, MemberEpoch=epoch, **fields)
        return {key: r[key] for key in ("ErrorCode", "MemberEpoch", "HeartbeatIntervalMs", "Assignment")}

    def first(self, member: str, **fields: Any) -> Any:
        full: dict[str, Any] = {
            "RebalanceTimeoutMs": 60000,
            "SubscribedTopicNames": [self.topic.name],
            "TopicPartitions": [],
        }
        return self.beat(member, 0, **(full | {"ServerAssignor": "range"} | fields))

    def commit(self, member: str, epoch: int, partition: int, version: int = 9) -> Any:
        r = commit(self.x, self.connection, self.name, self.topic, 5, epoch, member, version, p=partition)
        return r["Topics"][0]["Partitions"][0]["ErrorCode"]

    def describe(self) -> Any:
        request = {"GroupIds": [self.name], "IncludeAuthorizedOperations": True}
        group = self.connection.call("ConsumerGroupDescribe", 1, request)["Groups"][0]
        group["Members"].sort(key=lambda member: member["MemberId"])
        return group

    def embedded(self, partitions: bytes = b"") -> bytes:
        """A subscription of version 0 or, with partitions, an assignment."""
        name: bytes = self.topic.name.encode()
        return struct.pack(">hih", 0, 1, len(name)) + name + partitions + b"\xff" * 4

    def join(self, member: str = "") -> Any:
        protocols = [{"Name": "range", "Metadata": self.embedded()}]
        r = join(self.connection, self.name, member, 3, 60000, 60000, protocols)
        return r | {"Members": len(r["Members"])}

    def classic_member(self) -> str:
        member: str = self.join()["MemberId"]
        everything = {"MemberId": member, "Assignment": self.embedded(struct.pack(">5i", 4, 0, 1, 2, 3))}
        self.call("SyncGroup", 3, MemberId=member, GenerationId=1, Assignments=[everything])
        return member

    def masked(self, data: bytes) -> str:
        """Hexadecimal, without names, ids and timestamps."""
        text = re.sub(rb"probe-[-0-9a-f]{36}", b"probe", data).hex()
        names = {"group": self.name.encode(), "topic": self.topic.name.encode(), "id": self.topic.id.bytes}
        for label, value in names.items():
            text = text.replace(value.hex(), f"<{label}>")
        return re.sub(r"000001[9a-e][0-9a-f]{9}", "<time>", text)

    def records(self) -> list[tuple[str, str]]:
        """The latest value of each of the group's keys."""
        code = 0
        for char in self.name:
            code = (31 * code + ord(char) + 2**31) % 2**32 - 2**31
        request = self.x.fetch_body("__consumer_offsets", 0, abs(code) % 50, 12)
        data = self.connection.call("Fetch", 12, request)["Responses"][0]["Partitions"][0]["Records"]
        latest = {}
        for key, value in keys_and_values(data):
            # Type 3 ends with a hash that each implementation computes in its own way.
            latest[self.masked(key)] = self.masked(value[:-8] if key[1] == 3 else value)
        return sorted((key, value) for key, value in latest.items() if value and "<group>" in key)


def keys_and_values(batches: bytes) -> list[tuple[bytes, bytes]]:
    stream, found = io.BytesIO(batches), []

    def varint() -> int:
        value = shift = 0
        while (byte := stream.read(1)[0]) > 127:
            value, shift = value | (byte & 127) << shift, shift + 7
        value |= byte << shift
        return 0 if value & 1 else value >> 1

    while header := stream.read(61):
        for _ in range(int.from_bytes(header[57:], "big")):
            _length, _attributes, _time, _offset = (varint() for _ in range(4))
            found.append((stream.read(varint()), stream.read(varint())))
            varint()
    return found


def pass_assignment_interval() -> None:
    time.sleep(1.1)


@case("group.consumer.reconcile", "revoke before assign; old epochs in heartbeats and commits; the records")
def reconcile(x: Any) -> Any:
    g = Group(x)
    steps = [g.first("a")]
    pass_assignment_interval()
    steps += [g.first("b"), g.beat("a", 2), g.beat("b", 3), g.describe(), g.commit("a", 2, 3), g.records()]
    steps += [g.beat("a", 2, [0, 1]), g.beat("b", 3), g.beat("a", 2), g.beat("a", 4), g.beat("c", 3)]
    steps += [g.commit("a", 2, 0), g.commit("a", 2, 3), g.commit("a", 3, 0, 8), g.commit("", -1, 0)]
    return [*steps, g.beat("a", -1), g.beat("b", -1), g.describe(), g.records()]


@case("group.consumer.invalid", "malformed first heartbeats")
def invalid(x: Any) -> Any:
    g = Group(x)
    fields = {
        "InstanceId": "",
        "RebalanceTimeoutMs": -1,
        "TopicPartitions": None,
        "SubscribedTopicNames": None,
    }
    fields |= {"ServerAssignor": "x", "SubscribedTopicRegex": "["}
    steps = [g.beat("a", epoch) for epoch in (1, -1, -2, -3)]
    return [*steps, g.first(""), *(g.first("a", **{key: value}) for key, value in fields.items())]


@case("group.consumer.static", "a static member is replaced only after it has left with epoch -2")
def static(x: Any) -> Any:
    g = Group(x)
    steps = [g.first(member, InstanceId="i") for member in "aab"]
    steps += [g.beat("a", -2, InstanceId="i"), g.describe(), g.first("b", InstanceId="i")]
    leave = [{"MemberId": "", "GroupInstanceId": "i"}]
    return [*steps, g.beat("a", 2, InstanceId="i"), g.call("LeaveGroup", 4, Members=leave)]


@case("group.consumer.migration", "a classic member stays through an upgrade and a downgrade")
def migration(x: Any) -> Any:
    g = Group(x)
    old = g.classic_member()
    steps = [g.commit(old, 1, 0), g.records(), g.first("a"), g.describe(), g.records()]
    steps += [g.call("Heartbeat", 3, MemberId=old, GenerationId=1), g.join(old)]
    steps += [g.masked(g.call("SyncGroup", 3, MemberId=old, GenerationId=2)["Assignment"]), g.beat("a", 2)]
    return [*steps, g.beat("a", -1), g.call("Heartbeat", 3, MemberId=old, GenerationId=2), g.join(old)]


@case("group.consumer.admin", "DescribeGroups, OffsetFetch and OffsetDelete on a consumer group")
def admin(x: Any) -> Any:
    g = Group(x)
    topics = [{"Name": g.topic.name, "Partitions": [{"PartitionIndex": 0}]}]
    steps = [g.call("OffsetDelete", 0, Topics=topics), g.commit("a", 1, 0), g.commit("a", 1, 0, 8)]
    steps += [g.first("a"), g.commit("a", 2, 0), g.call("OffsetDelete", 0, Topics=topics)]
    steps += [g.connection.call("DescribeGroups", version, {"Groups": [g.name]}) for version in (5, 6)]
    for member, epoch in [("a", 2), ("a", 1), ("b", 2), (None, -1)]:
        group = {"GroupId": g.name, "MemberId": member, "MemberEpoch": epoch, "Topics": None}
        steps.append(g.connection.call("OffsetFetch", 10, {"Groups": [group]}))
    return [*steps, g.beat("a", -1), g.call("OffsetDelete", 0, Topics=topics)]


def refusal(response: Any) -> Any:
    return {key: response[key] for key in ("ErrorCode", "ErrorMessage")}


@case("group.consumer.messages", "the messages of refused heartbeats")
def _(x: Any) -> Any:
    g = Group(x)
    full = {"RebalanceTimeoutMs": 60000, "SubscribedTopicNames": [g.topic.name], "TopicPartitions": []}

    def beat(member: str, epoch: int, **fields: Any) -> Any:
        return refusal(g.call("ConsumerGroupHeartbeat", 1, MemberId=member, MemberEpoch=epoch, **fields))

    return {
        "no group id": [beat(member, 0, GroupId=name, **full) for member in ("a", "") for name in ("", " ")],
        "unknown group": [beat("a", 1), beat("a", -1)],
        "joined": beat("a", 0, InstanceId="i", **full),
        "epochs": [beat("a", 9), beat("a", 1)],
        "unknown member": [beat("b", 2), beat("b", -1)],
        "unknown instance": [beat("a", epoch, InstanceId="j") for epoch in (2, -1, -2)],
        "instance in use": [beat("b", 0, InstanceId="i", **full), beat("b", 2, InstanceId="i")],
    }


@case("group.consumer.refused-upgrade", "why a classic group cannot become a consumer group")
def _(x: Any) -> Any:
    def upgrade(protocol_type: str, subscription: bytes | None, user_data: bytes) -> Any:
        g = Group(x)
        protocols = [{"Name": "range", "Metadata": g.embedded() if subscription is None else subscription}]
        member = join(g.connection, g.name, "", 3, 60000, 60000, protocols, protocol_type)["MemberId"]
        assignment = struct.pack(">hii", 0, 0, len(user_data)) + user_data
        assignments = [{"MemberId": member, "Assignment": assignment}]
        g.call("SyncGroup", 3, MemberId=member, GenerationId=1, Assignments=assignments)
        full = {"RebalanceTimeoutMs": 60000, "SubscribedTopicNames": [g.topic.name], "TopicPartitions": []}
        return refusal(g.call("ConsumerGroupHeartbeat", 1, MemberId="a", MemberEpoch=0, **full))

    return [upgrade("connect", None, b""), upgrade("consumer", b"", b""), upgrade("consumer", None, b"data")]


@case(
    "group.consumer.classic-join",
    "a classic member gets an id before its metadata is read, and none with a refusal",
)
def _(x: Any) -> Any:
    g = Group(x)
    g.first("a")
    valid, empty = ([{"Name": "range", "Metadata": it}] for it in (g.embedded(), b""))

    def attempt(member: str, version: int, protocols: Any, **fields: Any) -> Any:
        return join(g.connection, g.name, member, version, 60000, 60000, protocols, **fields)

    first = attempt("", 9, empty)
    member = first["MemberId"]
    return {
        "empty metadata": [first, attempt(member, 9, empty), attempt("", 3, empty)],
        "another protocol type": attempt(member, 9, valid, ptype="connect"),
        "no protocols": attempt(member, 9, []),
        "unknown instance": attempt(member, 9, valid, instance="i"),
    }


@case("group.consumer.member-order", "members are described in the order of Kafka's hash table")
def _(x: Any) -> Any:
    g = Group(x)
    for member in ("member-1", "member-2", "member-3"):
        g.first(member)
    [group] = g.connection.call("ConsumerGroupDescribe", 1, {"GroupIds": [g.name]})["Groups"]
    return [member["MemberId"] for member in group["Members"]]


@case("group.offset-fetch.unknown-id-last", "topics with an unknown id follow the others")
def _(x: Any) -> Any:
    g = Group(x)
    g.commit("", -1, 0)
    topics = [{"TopicId": it, "PartitionIndexes": [0]} for it in (uuid.UUID(int=5), g.topic.id)]
    [group] = g.connection.call("OffsetFetch", 10, {"Groups": [{"GroupId": g.name, "Topics": topics}]})[
        "Groups"
    ]
    return [[topic["TopicId"], topic["Partitions"][0]["ErrorCode"]] for topic in group["Topics"]]
