"""Share groups (KIP-932): membership, sessions, acquisition, acknowledgement and the admin APIs."""

import time
import uuid

from codec import batch, batches
from probe import case

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
GROUP = 32


def until(attempt, done):
    deadline = time.monotonic() + 60
    while not done(result := attempt()):
        if time.monotonic() > deadline:
            raise TimeoutError(result)
        time.sleep(0.05)
    return result


def shares(name, rule):
    """Registers a case that yields its responses."""
    return lambda steps: case(f"share.{name}", rule)(lambda x: list(steps(Group(x))))


class Group:
    """A share group with its own topic. It reads from the earliest offset unless a case says otherwise."""

    def __init__(self, x):
        self.x, self.topic, self.id = x, x.topic(2), x.name()
        self.configure(auto_offset_reset="earliest")

    def call(self, api, version, request):
        def attempt():
            find = {"Key": self.id, "KeyType": 0}
            found = until(lambda: self.x.b().call("FindCoordinator", 3, find), lambda it: not it["ErrorCode"])
            return self.x.b(self.x.ids.index(found["NodeId"])).call(api, version, request)

        def codes(response):
            return [it.get("ErrorCode") for it in [response, *response.get("Groups", [])]]

        return until(attempt, lambda it: not {14, 15, 16} & set(codes(it)))

    def configs(self, broker):
        request = {"Resources": [{"ResourceType": GROUP, "ResourceName": self.id, "ConfigurationKeys": None}]}
        configs = self.x.b(broker).call("DescribeConfigs", 4, request)["Results"][0]["Configs"]
        return {it["Name"]: it for it in configs}

    def configure(self, **values):
        values = {"share." + name.replace("_", "."): str(value) for name, value in values.items()}
        changes = [{"Name": name, "ConfigOperation": 0, "Value": value} for name, value in values.items()]
        request = {"Resources": [{"ResourceType": GROUP, "ResourceName": self.id, "Configs": changes}]}
        [result] = self.x.b().call("IncrementalAlterConfigs", 1, request)["Responses"]
        for broker in range(0 if result["ErrorCode"] else 3):
            until(
                lambda broker=broker: self.configs(broker),
                lambda found: all(found[name]["Value"] == value for name, value in values.items()),
            )
        return {"ErrorCode": result["ErrorCode"]}

    def produce(self, *counts, partition=0):
        for count in counts:
            self.x.produce(self.topic, batch(count, ts=int(time.time() * 1000)), partition)

    def heartbeat(self, member, epoch, **fields):
        request = {"GroupId": self.id, "MemberId": member, "MemberEpoch": epoch} | fields
        return self.call("ShareGroupHeartbeat", 1, request)

    def join(self):
        return Member(self)

    def describe(self):
        return self.call("ShareGroupDescribe", 1, {"GroupIds": [self.id]})["Groups"][0]

    def offsets(self, partitions=(0,), name=None):
        topics = partitions and [{"TopicName": name or self.topic.name, "Partitions": list(partitions)}]
        request = {"Groups": [{"GroupId": self.id, "Topics": topics}]}
        [group] = self.call("DescribeShareGroupOffsets", 1, request)["Groups"]
        for topic in group["Topics"]:
            topic["Partitions"].sort(key=lambda it: it["PartitionIndex"])
        return group

    def lag(self):
        """Kafka's start offset trails the acknowledgements by one write, so only the lag can be compared."""
        return self.offsets()["Topics"][0]["Partitions"][0]["Lag"]

    def reset(self, offset, partition=0, name=None):
        partitions = [{"PartitionIndex": partition, "StartOffset": offset}]
        topics = [{"TopicName": name or self.topic.name, "Partitions": partitions}]
        return self.call("AlterShareGroupOffsets", 0, {"GroupId": self.id, "Topics": topics})

    def delete_offsets(self, name=None):
        request = {"GroupId": self.id, "Topics": [{"TopicName": name or self.topic.name}]}
        return self.call("DeleteShareGroupOffsets", 0, request)

    def delete(self):
        return self.call("DeleteGroups", 2, {"GroupsNames": [self.id]})["Results"][0]


class Member:
    """A member that has its assignment, with its own connection to the leader of partition 0."""

    def __init__(self, group):
        self.group, self.id, self.epoch, self.session = group, uuid.uuid4().hex[:21] + "A", 0, 0
        self.connection = group.x.new()
        until(lambda: self.heartbeat(SubscribedTopicNames=[group.topic.name]), assigned)

    def heartbeat(self, **fields):
        response = self.group.heartbeat(self.id, self.epoch, **fields)
        self.epoch = response["MemberEpoch"]
        return response

    def leave(self):
        self.acknowledge(ShareSessionEpoch=-1)
        self.group.heartbeat(self.id, -1)

    def send(self, api, acks, partition, topic, fields):
        acks = [{"FirstOffset": a, "LastOffset": b, "AcknowledgeTypes": list(types)} for a, b, *types in acks]
        partitions = [{"PartitionIndex": partition, "AcknowledgementBatches": acks}]
        request = {"GroupId": self.group.id, "MemberId": self.id, "ShareSessionEpoch": self.session}
        request["Topics"] = [{"TopicId": topic or self.group.topic.id, "Partitions": partitions}]
        if "ShareSessionEpoch" not in fields:
            self.session += 1
        response = self.connection.call(api, 2, request | fields)
        response.pop("ErrorMessage")
        for result in (it for topic in response["Responses"] for it in topic["Partitions"]):
            result.pop("ErrorMessage")
            result.pop("AcknowledgeErrorMessage", None)
            if result.get("AcquiredRecords"):
                result.pop("CurrentLeader")  # minikafka also names the leader with records
            if "Records" in result:
                result["Batches"] = [it["base"] for it in batches(result.pop("Records"))]
        return response

    def fetch(self, *acks, partition=0, topic=None, **fields):
        limits = {"MaxWaitMs": 1000, "MinBytes": 1, "MaxRecords": 500, "BatchSize": 500}
        return self.send("ShareFetch", acks, partition, topic, limits | fields)

    def acknowledge(self, *acks, partition=0, topic=None, **fields):
        return self.send("ShareAcknowledge", acks, partition, topic, fields)

    def acquire(self, **fields):
        """Fetches until it has records, and returns their ranges with the delivery counts."""
        return until(lambda: ranges(self.fetch(**fields)), bool)

    def poll(self, *acks, **fields):
        return ranges(self.fetch(*acks, **fields))


def assigned(response):
    return (response["Assignment"] or {}).get("TopicPartitions")


def results(response):
    return [it for topic in response["Responses"] for it in topic["Partitions"]]


def ranges(response):
    return [list(it.values()) for result in results(response) for it in result["AcquiredRecords"]]


def code(response):
    found = [response, *(results(response) if "Responses" in response else [])]
    return [{key: it[key] for key in it if key.endswith("ErrorCode")} for it in found]


@shares("heartbeat.invalid", "malformed heartbeats, unknown groups and members, and wrong epochs")
def _(g):
    names = {"SubscribedTopicNames": [g.topic.name]}
    yield from (g.heartbeat("m", 1), g.heartbeat("m", -1), g.heartbeat("", 0, **names), g.heartbeat("m", 0))
    yield from (g.heartbeat("m", 0, SubscribedTopicNames=[]), g.heartbeat("m", -2))
    yield from (g.heartbeat("m", 0, RackId="", **names), g.heartbeat("m", 0, GroupId="", **names))
    m = g.join()
    yield from map(code, (g.heartbeat("m", 1), g.heartbeat("m", -1), g.heartbeat(m.id, m.epoch + 5)))
    yield from (m.heartbeat() | {"MemberEpoch": 0}, g.heartbeat(m.id, -1))


@shares("describe", "a missing, a stable and an empty group")
def _(g):
    yield g.describe()
    m = g.join()
    epochs = dict.fromkeys(("GroupEpoch", "AssignmentEpoch"), 0)
    stable = g.describe() | epochs
    yield stable | {"Members": [it | {"MemberEpoch": 0} for it in stable["Members"]]}
    listed = g.call("ListGroups", 5, {"TypesFilter": ["share"]})["Groups"]
    yield [it for it in listed if it["GroupId"] == g.id]
    m.leave()
    yield g.describe() | epochs


@shares("other-protocols", "a group id belongs to one kind of group")
def _(g):
    def commit():
        topics = [{"Name": g.topic.name, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 1}]}]
        return g.call("OffsetCommit", 9, {"GroupId": g.id, "Topics": topics})["Topics"][0]["Partitions"]

    g.join().leave()
    join = {"GroupId": g.id, "SessionTimeoutMs": 10000, "ProtocolType": "consumer"}
    yield code(g.call("JoinGroup", 0, join | {"Protocols": [{"Name": "range", "Metadata": b""}]}))
    join = {"GroupId": g.id, "MemberId": "m", "RebalanceTimeoutMs": 1000, "TopicPartitions": []}
    yield code(g.call("ConsumerGroupHeartbeat", 1, join | {"SubscribedTopicNames": ["a"]}))
    yield from (commit(), g.call("OffsetFetch", 8, {"Groups": [{"GroupId": g.id, "Topics": None}]}))
    yield code(g.call("Heartbeat", 4, {"GroupId": g.id, "MemberId": "m"}))
    yield code(g.call("OffsetDelete", 0, {"GroupId": g.id}))
    yield g.call("DescribeGroups", 6, {"Groups": [g.id]})
    yield from (g.delete(), commit(), g.heartbeat("m", 0, SubscribedTopicNames=["a"]), g.describe())
    yield from (g.reset(0), g.delete_offsets(), g.offsets(None))


@shares("fetch", "acknowledgements ride on a fetch, and only released records return")
def _(g):
    g.produce(3, 3)
    m = g.join()
    yield m.acquire()
    yield m.fetch((0, 1, ACCEPT), (2, 5, RELEASE, REJECT, RELEASE, ACCEPT))
    yield from (g.lag(), m.acknowledge((2, 2, ACCEPT), (4, 4, GAP)), m.fetch(), g.lag())


@shares("fetch.limits", "MaxRecords is rounded up to whole batches unless the mode is record_limit")
def _(g):
    g.produce(*[10] * 8)
    m = g.join()
    yield m.acquire(MaxRecords=3)
    yield from (m.fetch(MaxRecords=15), m.fetch(MaxRecords=3, ShareAcquireMode=1))
    yield from (m.poll(MaxRecords=3), m.poll(MaxBytes=1), m.poll(MaxRecords=20, BatchSize=10))
    yield from (m.poll(MaxRecords=0), m.poll())


@shares("fetch.latest", "by default a group starts at the log end")
def _(g):
    g.configure(auto_offset_reset="latest")
    g.produce(3)
    m = g.join()
    yield from (m.poll(), m.poll())
    g.produce(2)
    yield m.acquire()


@shares("fetch.errors", "unknown topics and partitions, and a broker that is not the leader")
def _(g):
    m = g.join()
    yield from (m.fetch(partition=1), g.join().fetch(partition=9), g.join().fetch(topic=uuid.uuid4()))
    yield from (code(m.fetch(GroupId=None)), code(m.fetch(GroupId="")), code(m.fetch(MemberId="")))


@shares("fetch.deleted-records", "the start offset follows the log start")
def _(g):
    g.produce(3, 3, 3)
    m = g.join()
    yield m.acquire(MaxRecords=3)
    topics = [{"Name": g.topic.name, "Partitions": [{"PartitionIndex": 0, "Offset": 6}]}]
    g.x.b().call("DeleteRecords", 2, {"Topics": topics, "TimeoutMs": 30000})
    yield from (m.acquire(), code(m.acknowledge((0, 2, ACCEPT))), code(m.acknowledge((6, 8, ACCEPT))))
    yield g.lag()


@shares("window", "no new records are acquired while the oldest is too far behind")
def _(g):
    g.configure(partition_max_record_locks=100)
    g.produce(*[40] * 5)
    m = g.join()
    yield from (m.acquire(), m.poll(), m.poll((1, 119, ACCEPT)), m.poll((0, 0, ACCEPT)))


@shares("delivery-limit", "a record that was released at the limit is archived")
def _(g):
    g.configure(delivery_count_limit=3)
    g.produce(1)
    m = g.join()
    yield m.acquire()
    for _ in range(3):
        yield from (code(m.acknowledge((0, 0, RELEASE))), m.poll())
    yield g.lag()


@shares("acknowledge.invalid", "records of another member, settled or unknown records, and malformed batches")
def _(g):
    g.produce(10)
    m, other = g.join(), g.join()
    yield from (m.acquire(), other.poll(), code(other.acknowledge((0, 0, ACCEPT))))
    for acks in (
        [(5, 5, ACCEPT)],
        [(5, 5, ACCEPT)],
        [(4, 6, ACCEPT)],
        [(4, 4, ACCEPT)],
        [(20, 21, ACCEPT)],
        [(9, 12, ACCEPT)],
        [(3, 2, ACCEPT)],
        [(2, 3, ACCEPT), (0, 1, ACCEPT)],
        [(0, 2, ACCEPT, ACCEPT)],
        [(0, 0)],
        [(0, 0, 9)],
        [(0, 0, ACCEPT)],
        [(0, 0, ACCEPT)],
    ):
        yield [acks, code(m.acknowledge(*acks))]
    yield from (m.acknowledge((0, 0, ACCEPT), partition=1), m.acknowledge((0, 0, ACCEPT), partition=9))
    yield from (m.acknowledge((0, 0, ACCEPT), topic=uuid.uuid4()), m.acknowledge())


@shares("renew", "a renewal needs its flag, and such a fetch acquires nothing")
def _(g):
    g.produce(2, 2)
    m = g.join()
    idle = dict.fromkeys(("MaxWaitMs", "MinBytes", "MaxBytes", "MaxRecords"), 0)
    yield from (m.acquire(MaxRecords=2), code(m.acknowledge((0, 0, RENEW))))
    yield m.acknowledge((0, 1, RENEW, ACCEPT), IsRenewAck=True)
    yield m.fetch((0, 0, RENEW), IsRenewAck=True, **idle)
    g.configure(renew_acknowledge_enable="false")
    yield code(m.acknowledge((0, 0, RENEW), IsRenewAck=True))
    yield code(m.fetch((0, 0, RENEW), IsRenewAck=True))


@shares("session", "epochs of a share session")
def _(g):
    g.produce(2)
    m = g.join()
    for epoch in (1, -1, 0):
        yield code(m.acknowledge(ShareSessionEpoch=epoch))
    yield from (m.fetch(ShareSessionEpoch=1), code(m.fetch(ShareSessionEpoch=-1)))
    yield code(m.fetch((0, 0, ACCEPT), ShareSessionEpoch=0))
    yield from (m.acquire(), code(m.fetch(ShareSessionEpoch=99)), code(m.acknowledge(ShareSessionEpoch=99)))
    m.session = 0
    yield from (m.poll(), code(m.acknowledge((0, 0, ACCEPT))), m.fetch((1, 1, ACCEPT), ShareSessionEpoch=-1))
    yield code(m.fetch())


@shares("session.forget", "a forgotten partition is not fetched, and its records stay locked")
def _(g):
    g.produce(2)
    m, other = g.join(), g.join()
    yield m.acquire()
    g.produce(2)
    yield m.fetch(Topics=[], ForgottenTopicsData=[{"TopicId": g.topic.id, "Partitions": [0]}])
    yield from (other.acquire(), code(m.acknowledge((0, 1, ACCEPT))), m.fetch(Topics=[]))


@shares("session.close", "closing the session or the connection releases the member's records")
def _(g):
    g.produce(3)
    first, second, third = g.join(), g.join(), g.join()
    yield from (first.acquire(), first.acknowledge((1, 1, ACCEPT), ShareSessionEpoch=-1), second.acquire())
    second.connection.s.close()
    started = time.monotonic()
    yield from (third.acquire(), time.monotonic() - started < 25)
    second.connection = g.x.new()
    yield code(second.fetch())


@shares("isolation", "read_committed skips aborted records and stops at an open transaction")
def _(g):
    from cases_transactions import Producer

    g.configure(isolation_level="read_committed")
    p, m = Producer(g.x, True, g.topic), g.join()
    for commit in (False, True):
        p.write(records=2)
        p.end(commit)
        p.completed()
    p.write(records=2)
    yield from ([it for it in m.acquire() if it[0] <= 3][-1][0], m.poll())


@shares("offsets", "offsets of an empty group can be reset and deleted")
def _(g):
    g.produce(5, 5)
    yield from (g.offsets(), g.offsets(None), g.delete_offsets())
    m = g.join()
    yield from (g.offsets(None), m.acquire(), code(m.acknowledge((0, 5, ACCEPT), (8, 8, ACCEPT))))
    yield from (g.lag(), g.offsets([1]), g.offsets(name="missing"))
    yield from (g.reset(1), g.delete_offsets(), g.delete())
    m.leave()
    yield from (g.reset(2), g.reset(2, partition=9), g.reset(2, name="missing"), g.offsets())
    yield from (g.delete_offsets("missing"), g.delete_offsets(), g.delete_offsets(), g.offsets(None))
    yield from (g.delete(), g.delete(), g.reset(7), g.describe()["GroupState"], g.join().acquire())


@shares("configs", "the keys of a share group, and their bounds")
def _(g):
    keys = ("Value", "ConfigSource", "ConfigType", "ReadOnly")
    yield {name: [it[key] for key in keys] for name, it in sorted(g.configs(0).items()) if "share." in name}
    for name, values in {
        "auto_offset_reset": ("none", "by_duration:PT1H", "by_duration:P2DT3.5S", "by_duration:1h"),
        "isolation_level": ("read_committed", "other"),
        "record_lock_duration_ms": (14999, 15000, 60001),
        "delivery_count_limit": (1, 10, 11),
        "partition_max_record_locks": (99, 4001),
        "session_timeout_ms": (44999, 60000),
        "renew_acknowledge_enable": ("maybe",),
    }.items():
        yield from ([name, value, g.configure(**{name: value})] for value in values)


@shares(
    "fetch.idle-partitions", "an idle partition is in the response that follows its addition to the session"
)
def _(group):
    member = group.join()
    # Kafka leaves out a partition whose state it is still loading. The next fetch opens the session again.
    until(lambda: results(member.fetch(ShareSessionEpoch=0, MaxWaitMs=100)), bool)
    yield member.fetch(MaxWaitMs=100)
    yield member.fetch(MaxWaitMs=100)
    forgotten = [{"TopicId": group.topic.id, "Partitions": [0]}]
    yield member.fetch(MaxWaitMs=100, Topics=[], ForgottenTopicsData=forgotten)
    yield member.fetch(MaxWaitMs=100, MaxRecords=0)
    yield member.fetch(MaxWaitMs=100)
    yield member.fetch(MaxWaitMs=100)


@shares("member-order", "members are described in the order of Kafka's hash table")
def _(group):
    for member in ("member-1", "member-2", "member-3"):
        group.heartbeat(member, 0, SubscribedTopicNames=[group.topic.name])
    yield [member["MemberId"] for member in group.describe()["Members"]]


@shares("assignment-interval", "the epochs of two members that join within share.assignment.interval.ms")
def _(group):
    group.configure(assignment_interval_ms=15000)
    for member in ("a", "b"):
        yield group.heartbeat(member, 0, SubscribedTopicNames=[group.topic.name])["MemberEpoch"]


@shares("classic-join", "the refusal of a classic member has no member id")
def _(group):
    group.join()
    request = {"GroupId": group.id, "SessionTimeoutMs": 10000, "MemberId": "a", "ProtocolType": "consumer"}
    yield group.call("JoinGroup", 9, request | {"Protocols": [{"Name": "range", "Metadata": b""}]})
