"""Requests and tool calls for a node with an authorizer. The same cases run against Kafka and minikafka.

A row names the permissions that its request needs. It is sent before SASL, anonymously, by users who have
every operation on those resource types except a needed one, and by a user who has only the needed ones.
No ACL covers the resources named `secret`.

    python tests/harness/acl_cases.py config PORT > server.properties     # add log.dirs, then start Kafka
    python tests/harness/acl_cases.py record PORT KAFKA_BIN_DIRECTORY
"""

import json
import pathlib
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from typing import NamedTuple

ORACLE = pathlib.Path(__file__).resolve().parents[1] / "oracle"
sys.path.insert(0, str(ORACLE / "probe"))
import codec

RECORDED = ORACLE / "acls-kafka-4.4.json"
TYPES = {"Topic": 2, "Group": 3, "Cluster": 4, "TransactionalId": 5, "User": 7}
OPERATIONS = {
    "All": 2, "Read": 3, "Write": 4, "Create": 5, "Delete": 6, "Alter": 7, "Describe": 8, "ClusterAction": 9,
    "DescribeConfigs": 10, "AlterConfigs": 11, "IdempotentWrite": 12, "CreateTokens": 13,
}  # fmt: skip
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
DENY, ALLOW = 2, 3
EVERY_ACL = {
    "ResourceTypeFilter": ANY, "ResourceNameFilter": None, "PatternTypeFilter": ANY, "PrincipalFilter": None,
    "HostFilter": None, "Operation": ANY, "PermissionType": ANY,
}  # fmt: skip
TOPICS = ("a", "a-missing", "secret", "secret-missing")
GROUPS = ["a", "a-missing", "secret"]
# Of these fields, only whether they are set is compared.
VOLATILE = {
    "ApiKeys", "SupportedFeatures", "FinalizedFeatures", "FinalizedFeaturesEpoch", "ClusterId", "Port",
    "Configs", "Records", "LogDir", "TotalBytes", "UsableBytes", "ProducerId", "TopicId",
    "TransactionStartTimeMs",
}  # fmt: skip
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


class Connection:
    """A connection that authenticates with PLAIN if `user` is given."""

    def __init__(self, port, user=None):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.stream = self.socket.makefile("rb")
        if user:
            assert self.call("SaslHandshake", 1, Mechanism="PLAIN")["ErrorCode"] == 0
            assert self.call("SaslAuthenticate", 2, AuthBytes=f"\0{user}\0pw".encode())["ErrorCode"] == 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stream.close()
        self.socket.close()

    def send(self, api, version, **fields):
        key = codec.BY_NAME[api]
        self.socket.sendall(codec.frame(codec.header(key, version, 1) + codec.body(key, version, fields)))

    def receive(self, api, version):
        try:
            size = int.from_bytes(self.stream.read(4), "big")
        except ConnectionResetError:
            return "closed"
        return codec.decode(codec.BY_NAME[api], version, self.stream.read(size))[1] if size else "closed"

    def call(self, api, version, **fields):
        self.send(api, version, **fields)
        return self.receive(api, version)

    def retry(self, api, version, **fields):
        """Repeats a request until its response has no error."""
        deadline = time.monotonic() + 60
        while any(values(response := self.call(api, version, **fields), "ErrorCode")):
            assert time.monotonic() < deadline, response
            time.sleep(0.05)
        return response


def values(response, field):
    """Returns the values of a field at any depth."""
    if isinstance(response, dict):
        return [
            it
            for key, value in response.items()
            for it in ([value] if key == field else values(value, field))
        ]
    return [it for item in response for it in values(item, field)] if isinstance(response, list) else []


def normalized(value, key=None):
    if key in VOLATILE:
        return bool(value) and value not in (-1, str(uuid.UUID(int=0)))
    if isinstance(value, dict):
        return {key: normalized(it, key) for key, it in value.items() if key != "ThrottleTimeMs"}
    if isinstance(value, list):
        return sorted(map(normalized, value), key=json.dumps)
    if key == "ErrorMessage":
        # Some of Kafka's messages print the Java object of the request.
        return "Cluster authorization failed." if value and value.startswith("Request ") else value or None
    return value.hex() if isinstance(value, bytes) else value


def acl(user, permission, kind=ALLOW, name="a", **fields):
    """Builds an ACL from text such as `Read Topic`. It covers the names that start with `name`."""
    operation, resource = permission.split()
    name = f"User:{name}" if resource == "User" else name
    literal = resource == "Cluster" or name == "*"
    return {
        "ResourceType": TYPES[resource],
        "ResourceName": "kafka-cluster" if resource == "Cluster" else name,
        "ResourcePatternType": LITERAL if literal else PREFIXED,
        "Principal": f"User:{user}",
        "Host": "*",
        "Operation": OPERATIONS[operation],
        "PermissionType": kind,
        **fields,
    }


class Row(NamedTuple):
    api: str
    name: str
    version: int
    needs: list
    fields: dict


def new_topic(name):
    return {"Name": name, "NumPartitions": 1, "ReplicationFactor": 1}


def upsertion(name, **fields):
    return {
        "Name": name,
        "Mechanism": 1,
        "Iterations": 4096,
        "Salt": b"s",
        "SaltedPassword": b"p" * 32,
    } | fields


def joining(group, **fields):
    return {"GroupId": group, "MemberId": "m", "RebalanceTimeoutMs": 60000, "TopicPartitions": [], **fields}


def rows(ids):
    """Returns the table. `ids` maps the names of existing topics to their ids."""
    table = []

    def row(name, versions, needs, **fields):
        needs = needs.split(", ") if needs else []
        table.extend(Row(name.split()[0], f"{name} v{it}", it, needs, fields) for it in versions)

    def topic_id(name):
        return ids.get(name, uuid.UUID(int=len(name)))

    def named(key="Name", **fields):
        return [{key: name, **fields} for name in TOPICS]

    def identified(key="Name", **fields):
        return [{key: name, "TopicId": topic_id(name), **fields} for name in TOPICS]

    first = [{"PartitionIndex": 0}]
    wait = {"TimeoutMs": 30000}
    # fmt: off
    row("ApiVersions", [3], "", ClientSoftwareName="test", ClientSoftwareVersion="1")
    row("SaslHandshake", [1], "", Mechanism="PLAIN")
    row("SaslAuthenticate", [2], "")

    data = identified(PartitionData=[{"Index": 0, "Records": codec.batch()}])
    row("Produce", [3, 12, 13], "Write Topic", Acks=-1, TopicData=data, **wait)
    fetched = identified("Topic", Partitions=[{"PartitionMaxBytes": 1000}])
    row("Fetch", [4, 12, 18], "Read Topic", Topics=fetched)
    row("Fetch as a replica", [12, 18], "ClusterAction Cluster", Topics=fetched, ReplicaId=7)
    table[-1] = table[-1]._replace(fields={"Topics": fetched, "ReplicaState": {"ReplicaId": 7}})
    row("ListOffsets", [1, 11], "Describe Topic", ReplicaId=-1, Topics=named(Partitions=[{"Timestamp": -1}]))
    epochs = named("Topic", Partitions=[{}])
    row("OffsetForLeaderEpoch", [4], "Describe Topic", Topics=epochs)
    row("OffsetForLeaderEpoch as a broker", [4], "ClusterAction Cluster", Topics=epochs)
    row("DeleteRecords", [2], "Delete Topic", Topics=named(Partitions=first), **wait)
    row("InitProducerId", [5], "IdempotentWrite Cluster", TransactionalId=None)
    row("InitProducerId as a writer", [5], "Write Topic", TransactionalId=None)

    listing = {"AllowAutoTopicCreation": False, "IncludeTopicAuthorizedOperations": True,
               "IncludeClusterAuthorizedOperations": True}
    row("Metadata", [10, 13], "Describe Topic, Describe Cluster", Topics=named(), **listing)
    row("Metadata by id", [13], "Describe Topic", Topics=identified(), **listing)
    row("Metadata of all", [13], "Describe Topic", Topics=None, **listing)
    row("Metadata of all", [0], "Describe Topic", Topics=[])
    row("Metadata of secret", [0], "Describe Topic", Topics=[{"Name": "secret"}])
    row("Metadata without Create", [1, 13], "Describe Topic", Topics=[{"Name": "a?"}, {"Name": "a"}])
    row("Metadata with Create", [13], "Describe Topic, Create Topic", Topics=[{"Name": "a?"}])
    row("DescribeTopicPartitions", [0], "Describe Topic", Topics=named())
    row("DescribeTopicPartitions of secret", [0], "Describe Topic", Topics=[{"Name": "secret"}])
    row("DescribeTopicPartitions of all", [0], "Describe Topic", ResponsePartitionLimit=3)
    row("DescribeCluster", [2], "Describe Cluster", IncludeClusterAuthorizedOperations=True)

    creation = {"Topics": list(map(new_topic, TOPICS)), "validateOnly": True}
    row("CreateTopics", [7], "Create Topic, DescribeConfigs Topic", **creation)
    row("CreateTopics anywhere", [7], "Create Cluster", **creation)
    row("CreatePartitions", [3], "Alter Topic", Topics=named(Count=2, Assignments=None), ValidateOnly=True,
        **wait)
    row("DeleteTopics", [5], "Delete Topic", TopicNames=["a-old", *TOPICS[1:]], **wait)
    row("DeleteTopics of a missing topic", [6], "Describe Topic", Topics=[{"Name": "a-missing"}], **wait)
    row("DeleteTopics by id", [6], "Delete Topic",
        Topics=[{"TopicId": topic_id(it)} for it in ("a-older", *TOPICS[1:])], **wait)
    row("DeleteTopics anywhere", [6], "Delete Cluster", Topics=[{"Name": "secret-missing"}], **wait)
    row("ElectLeaders", [2], "Alter Cluster", TopicPartitions=[{"Topic": "a", "Partitions": [0]}])
    row("AlterPartitionReassignments", [1], "Alter Cluster", Topics=[{"Name": "a", "Partitions": first}])
    row("ListPartitionReassignments", [0], "Describe Cluster")
    row("DescribeLogDirs", [4], "Describe Cluster", Topics=[])
    row("DescribeQuorum", [2], "Describe Cluster", Topics=[{"TopicName": "a", "Partitions": first}])
    row("UnregisterBroker", [0], "Alter Cluster", BrokerId=7)
    voter = {"ClusterId": None, "VoterId": 7, "VoterDirectoryId": uuid.UUID(int=7)}
    row("AddRaftVoter", [0, 1], "Alter Cluster", **voter, **wait,
        Listeners=[{"Name": "CONTROLLER", "Host": "127.0.0.1", "Port": 1}])
    row("RemoveRaftVoter", [0], "Alter Cluster", **voter)
    row("UpdateFeatures", [1, 2], "Alter Cluster", FeatureUpdates=[{"Feature": "x", "MaxVersionLevel": 1}])
    row("ListConfigResources", [1], "DescribeConfigs Cluster", ResourceTypes=[4])
    for resource, kind, names in [("Topic", 2, TOPICS), ("Group", 32, GROUPS), ("Cluster", 4, ["1"]),
                                  ("Cluster", 8, ["1"])]:
        resources = [{"ResourceType": kind, "ResourceName": name} for name in names]
        row(f"DescribeConfigs of type {kind}", [4], f"DescribeConfigs {resource}", Resources=resources)
        for api in ["IncrementalAlterConfigs"] + ["AlterConfigs"] * (kind != 8):
            row(f"{api} of type {kind}", [1], f"AlterConfigs {resource}", Resources=resources,
                ValidateOnly=True)

    row("FindCoordinator", [3, 6], "Describe Group", Key="a", CoordinatorKeys=GROUPS)
    member = {"GroupId": "a", "MemberId": "m"}
    row("JoinGroup", [5, 9], "Read Group", SessionTimeoutMs=1, **member)
    row("SyncGroup", [4], "Read Group", **member)
    row("Heartbeat", [4], "Read Group", **member)
    row("LeaveGroup", [2, 5], "Read Group", Members=[{"MemberId": "m"}], **member)
    row("OffsetCommit", [9, 10], "Read Group, Read Topic", GroupId="a", Topics=identified(Partitions=first))
    row("OffsetFetch", [1, 7, 9, 10], "Describe Group, Describe Topic", GroupId="a",
        Topics=named(PartitionIndexes=[0]),
        Groups=[{"GroupId": it, "Topics": identified(PartitionIndexes=[0])} for it in ("a", "secret")])
    row("OffsetFetch of all", [7, 9, 10], "Describe Group, Describe Topic", GroupId="a", Topics=None,
        Groups=[{"GroupId": "a", "Topics": None}])
    row("ListGroups", [3], "Describe Group")
    row("ListGroups of the cluster", [3], "Describe Cluster")
    row("DescribeGroups", [5, 6], "Describe Group", Groups=GROUPS, IncludeAuthorizedOperations=True)
    row("ConsumerGroupHeartbeat", [1], "Read Group, Describe Topic", GroupId="a-live", MemberId="x",
        MemberEpoch=1, SubscribedTopicNames=["a"])
    row("ConsumerGroupDescribe", [1], "Describe Group, Describe Topic", GroupIds=["a-live", "secret"],
        IncludeAuthorizedOperations=True)
    row("OffsetDelete", [0], "Delete Group, Read Topic", GroupId="a", Topics=named(Partitions=first))
    row("DeleteGroups", [2], "Delete Group", GroupsNames=GROUPS)

    bob = EVERY_ACL | {"PrincipalFilter": "User:bob"}
    row("CreateAcls", [3], "Alter Cluster", Creations=[acl("bob", "Read Topic")])
    row("DescribeAcls", [3], "Describe Cluster", **bob)
    row("DeleteAcls", [3], "Alter Cluster", Filters=[bob])
    row("AlterUserScramCredentials", [0], "Alter Cluster", Upsertions=[upsertion("bob")],
        Deletions=[{"Name": "nobody", "Mechanism": 1}])
    row("DescribeUserScramCredentials", [0], "Describe Cluster", Users=[{"Name": "bob"}])

    app = [{"EntityType": "client-id", "EntityName": "a"}]
    row("AlterClientQuotas", [1], "AlterConfigs Cluster",
        Entries=[{"Entity": app, "Ops": [{"Key": "producer_byte_rate", "Value": 1000}]}])
    row("DescribeClientQuotas", [1], "DescribeConfigs Cluster")
    row("AlterReplicaLogDirs", [2], "Alter Cluster",
        Dirs=[{"Path": "/missing", "Topics": [{"Name": "a", "Partitions": [0]}]}])
    row("CreateDelegationToken", [1, 3], "")
    row("CreateDelegationToken for a group", [3], "", Renewers=[{"PrincipalType": "Group", "PrincipalName": "g"}])
    row("CreateDelegationToken for another user", [3], "CreateTokens User", OwnerPrincipalType="User",
        OwnerPrincipalName="a")
    for api in ("RenewDelegationToken", "ExpireDelegationToken", "DescribeDelegationToken"):
        row(api, [2], "")

    write = "Write TransactionalId"
    producer = {"TransactionalId": "a", "ProducerId": 999999}
    row("FindCoordinator of a transaction", [3, 6], "Describe TransactionalId", KeyType=1, Key="a",
        CoordinatorKeys=GROUPS)
    row("InitProducerId of a transaction", [5], write, TransactionalId="a", TransactionTimeoutMs=60000)
    data = identified(PartitionData=[{"Records": codec.batch(attrs=16, pid=999999, pepoch=0, seq=0)}])
    row("Produce in a transaction", [11, 13], f"{write}, Write Topic", TransactionalId="a", Acks=-1,
        TopicData=data, **wait)
    for name, topics in [("", named(Partitions=[0])), (" of one topic", named(Partitions=[0])[:1])]:
        row(f"AddPartitionsToTxn{name}", [3], f"{write}, Write Topic", V3AndBelowTransactionalId="a",
            V3AndBelowProducerId=999999, V3AndBelowTopics=topics)
    row("AddPartitionsToTxn", [5], "ClusterAction Cluster", Transactions=[producer | {"Topics": topics}])
    row("AddOffsetsToTxn", [4], f"{write}, Read Group", GroupId="a", **producer)
    row("TxnOffsetCommit", [4, 6], f"{write}, Read Group, Read Topic", GroupId="a",
        Topics=identified(Partitions=first), **producer)
    row("EndTxn", [4, 5], write, **producer)
    markers = [{"ProducerId": 999999, "Topics": [{"Name": "a-missing", "PartitionIndexes": [0]}]}]
    row("WriteTxnMarkers", [1], "Alter Cluster", Markers=markers)
    row("WriteTxnMarkers as a broker", [1], "ClusterAction Cluster", Markers=markers)
    row("DescribeProducers", [0], "Read Topic", Topics=named(PartitionIndexes=[0]))
    row("DescribeTransactions", [0], "Describe TransactionalId, Describe Topic",
        TransactionalIds=["a-open", *GROUPS[1:]])
    row("ListTransactions", [2], "Describe TransactionalId")

    # These rows change no share group. test_acls.py has the topics of a session.
    member = {"GroupId": "a-none", "MemberId": "m"}
    row("ShareGroupHeartbeat", [1], "Read Group, Describe Topic", MemberEpoch=1, SubscribedTopicNames=["a"],
        **member)
    row("ShareGroupDescribe", [1], "Describe Group", GroupIds=["a-live", "a-none", "secret"])
    row("ShareFetch", [2], "Read Group", ShareSessionEpoch=1, **member)
    row("ShareAcknowledge", [2], "Read Group", ShareSessionEpoch=1, **member)
    row("DescribeShareGroupOffsets", [1], "Describe Group", Groups=[{"GroupId": "a", "Topics": None}])
    row("AlterShareGroupOffsets", [0], "Read Group", GroupId="a-live", Topics=[])
    row("DeleteShareGroupOffsets", [0], "Delete Group", GroupId="a-live", Topics=[])
    # fmt: on
    return table


def columns(row):
    """Yields the label, user name and ACLs of each authenticated column of a row."""
    resources = sorted({need.split()[1] for need in row.needs})
    for need in row.needs:
        user = "".join([*resources, "Except", *need.split()])
        everything = [acl(user, f"All {resource}") for resource in resources]
        yield f"denied {need}", user, [*everything, acl(user, need, DENY)]
    user = "only" + "".join(row.needs).replace(" ", "")
    yield "allowed", user, [acl(user, need) for need in row.needs]


def users():
    return {user: acls for row in rows({}) for _, user, acls in columns(row)}


def config(port):
    """A combined node with SASL on `port` and anonymous access on the next port."""
    accounts = " ".join(f'user_{user}="pw"' for user in ["admin", "alice", *users()])
    jaas = f'{PLAIN} username="admin" password="pw" {accounts};'
    listeners = {"SASL": port, "OPEN": port + 1, "CONTROLLER": port + 100}
    return {
        "process.roles": "broker,controller",
        "node.id": 1,
        "listeners": ",".join(f"{name}://127.0.0.1:{at}" for name, at in listeners.items()),
        "listener.security.protocol.map": "SASL:SASL_PLAINTEXT,OPEN:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@127.0.0.1:{port + 100}",
        "inter.broker.listener.name": "SASL",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.sasl.plain.sasl.jaas.config": jaas,
        "listener.name.controller.plain.sasl.jaas.config": jaas,
        "connection.failed.authentication.delay.ms": 0,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:root;User:admin",
        "offsets.topic.replication.factor": 1,
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
        "transaction.state.log.num.partitions": 1,
        "group.consumer.session.timeout.ms": 600000,
        "group.consumer.max.session.timeout.ms": 600000,
    }


def prepare(admin):
    """Creates the ACLs, topics, groups and transactions of the table. Returns the topic ids."""
    admin.retry("CreateAcls", 3, Creations=[it for acls in users().values() for it in acls])
    created = admin.retry("CreateTopics", 7, Topics=list(map(new_topic, ["a", "a-old", "a-older", "secret"])))
    offsets = [{"Name": name, "Partitions": [{}]} for name in ("a", "secret")]
    admin.retry("ListOffsets", 1, ReplicaId=-1, Topics=offsets)
    admin.retry("FindCoordinator", 3, Key="a")
    for group in ("a", "secret"):
        admin.retry("OffsetCommit", 9, GroupId=group, Topics=offsets)
    admin.retry("ConsumerGroupHeartbeat", 1, **joining("a-live", SubscribedTopicNames=["a"]))
    admin.retry("InitProducerId", 5, TransactionalId=None)
    prepare_transactions(admin)
    return {topic["Name"]: topic["TopicId"] for topic in created["Topics"]}


def prepare_transactions(admin):
    admin.retry("FindCoordinator", 3, KeyType=1, Key="a")
    for name in ("secret", "a-open"):
        producer = admin.retry("InitProducerId", 5, TransactionalId=name, TransactionTimeoutMs=600000)
    admin.retry(
        "AddPartitionsToTxn",
        3,
        V3AndBelowTransactionalId="a-open",
        V3AndBelowProducerId=producer["ProducerId"],
        V3AndBelowProducerEpoch=producer["ProducerEpoch"],
        V3AndBelowTopics=[{"Name": name, "Partitions": [0]} for name in ("a", "secret")],
    )


def run_table(port, settle=lambda: None):
    """Yields the name and response of each cell. `settle` waits until a change has reached the broker."""
    with Connection(port, "admin") as admin:
        ids = prepare(admin)
    for row in rows(ids):
        senders = [("before SASL", port, None), ("anonymous", port + 1, None)]
        for label, at, user in senders + [(label, port, user) for label, user, _ in columns(row)]:
            with Connection(at, user) as connection:
                yield f"{row.name}: {label}", normalized(connection.call(row.api, row.version, **row.fields))
        if row.api.startswith(("Create", "Delete", "Alter")):
            settle()


def admin_requests():
    """Yields valid and invalid requests to the ACL and credential APIs."""
    # fmt: off
    for change in [
        {}, {"ResourceName": "a"}, {"ResourceName": "ab", "ResourcePatternType": LITERAL},
        {"ResourceName": "*", "ResourcePatternType": LITERAL}, {"ResourceName": "*"}, {"ResourceName": ""},
        *({"ResourceType": it} for it in (0, 1, 4, 6, 7, 99)), *({"Operation": it} for it in (0, 1, 15, 16)),
        *({"ResourcePatternType": it} for it in (0, 1, 2)), *({"PermissionType": it} for it in (0, 1, 2)),
        *({"Principal": it} for it in ("eve", "", "Group:eve", "User:")),
        *({"Host": it} for it in ("", "name", "10.0.0.0/8", "10.0.0.1/8", "10.0.0.0/33", "x/8", "fd00::/8")),
    ]:
        yield change, "CreateAcls", 3, {"Creations": [acl("eve", "Read Topic", **change)]}
    creations = [acl("eve", "All Group", name=it) for it in ("", "a")]
    yield "one invalid", "CreateAcls", 3, {"Creations": creations}
    eve = EVERY_ACL | {"PrincipalFilter": "User:eve"}
    for change in [
        *({"ResourceNameFilter": "ab", "PatternTypeFilter": it} for it in range(5)),
        {"ResourceTypeFilter": 0}, {"ResourceTypeFilter": 3, "Operation": 3}, {"Operation": 2},
        {"Operation": 99}, {"PermissionType": DENY},
        {"HostFilter": "10.0.0.1"}, {"HostFilter": "10.0.0.0/8"}, {"ResourceNameFilter": ""},
    ]:
        yield change, "DescribeAcls", 3, eve | change
    yield "unknown", "DeleteAcls", 3, {"Filters": [eve | {"Operation": 0}]}
    filters = [eve | {"Operation": 2}, eve | {"ResourceTypeFilter": 3}]
    yield "overlapping", "DeleteAcls", 3, {"Filters": filters}
    yield "the rest", "DeleteAcls", 3, {"Filters": [eve]}
    yield "the rest", "DescribeAcls", 3, eve
    alter = "AlterUserScramCredentials"
    for change in [{"Name": ""}, {"Mechanism": 0}, {"Mechanism": 3}, {"Iterations": 4095}, {"Iterations": -1},
                   {"Iterations": 16385}, {"Iterations": 16384}]:
        yield change, alter, 0, {"Upsertions": [upsertion("eve", **change)]}
    sha512 = upsertion("eve", Mechanism=2, SaltedPassword=b"p" * 64)
    deletion = {"Name": "eve", "Mechanism": 1}
    yield "twice", alter, 0, {"Upsertions": [upsertion("eve")] * 2}
    yield "set and delete", alter, 0, {"Upsertions": [upsertion("eve")], "Deletions": [deletion]}
    yield "both mechanisms", alter, 0, {"Upsertions": [upsertion("eve"), sha512]}
    yield "second mechanism", alter, 0, {"Upsertions": [sha512]}
    for names in (["eve", "nobody", ""], ["eve", "eve"]):
        yield names, "DescribeUserScramCredentials", 0, {"Users": [{"Name": it} for it in names]}
    for change in [{"Name": ""}, {"Mechanism": 0}, {}, {"Mechanism": 1}, {"Mechanism": 2}]:
        yield f"delete {change}", alter, 0, {"Deletions": [deletion | change]}
    yield "deleted", "DescribeUserScramCredentials", 0, {"Users": [{"Name": "eve"}]}
    # fmt: on


def run_admin_requests(port, settle=lambda: None):
    for name, api, version, fields in admin_requests():
        if api.startswith("Describe"):
            settle()
        with Connection(port, "admin") as admin:
            yield f"{api} {name}", normalized(admin.call(api, version, **fields))


TOOL_CALLS = """
acls --add --allow-principal User:p --producer --idempotent --topic t --transactional-id x
acls --add --allow-principal User:c --consumer --topic t --group g --resource-pattern-type prefixed
acls --add --deny-principal User:c --deny-host 10.0.0.1 --operation read --operation DescribeConfigs --topic t
acls --add --allow-principal User:p --operation Write --topic t
acls --add --allow-principal User:p --cluster --user-principal User:u --delegation-token d
acls --list --topic t --resource-pattern-type match
acls --list --principal User:p --principal User:c
acls --remove --force --allow-principal User:p --producer --topic t
acls --list --topic t --group g --resource-pattern-type any
acls --add --list
acls --add --topic t
acls --add --allow-principal User:p
acls --add --allow-principal p --topic t
acls --add --allow-principal User:p --group g --operation Write
acls --add --allow-principal User:p --topic t --resource-pattern-type match
acls --add --allow-principal User:p --topic t --consumer
acls --add --allow-principal User:p --topic t --producer --operation Read
configs --alter --entity-type users --entity-name u --add-config SCRAM-SHA-256=[iterations=8192,password=pw]
configs --alter --user u --add-config SCRAM-SHA-512=[password=pw]
configs --describe --user u
configs --alter --user u --delete-config SCRAM-SHA-256
configs --describe --entity-type users --entity-name u
configs --describe --user nobody
configs --alter --user u --add-config producer_byte_rate=10485760,request_percentage=12.5
configs --user u --describe
configs --alter --user u --add-config consumer_byte_rate=1024,controller_mutation_rate=0.0001
configs --entity-type users --entity-name u --describe
configs --alter --user u --delete-config request_percentage
configs --describe --user=u
configs --alter --user u --delete-config producer_byte_rate,request_percentage
configs --alter --user u --client c --add-config producer_byte_rate=1
configs --alter --entity-type users --entity-default --entity-type clients --entity-name d --add-config consumer_byte_rate=2
configs --describe --user u --client c
configs --describe --entity-type users --entity-name u --entity-type clients
configs --describe --entity-type clients --entity-name d --entity-type users
configs --alter --client-defaults --add-config producer_byte_rate=1e9
configs --describe --client-defaults
configs --describe --client nobody
configs --describe --entity-type ips
configs --alter --entity-type users --entity-name u --entity-type clients --add-config producer_byte_rate=1
configs --alter --client c --add-config retention.ms=1
configs --alter --user u --delete-config retention.ms
configs --alter --client c --add-config producer_byte_rate=fast
""".strip().splitlines()


def client_properties(user):
    jaas = f'{PLAIN} username="{user}" password="pw";'
    return f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas}\n"


def run_tools(port, command):
    """Yields each call with its exit code and output. `command` turns a tool's name into a command line."""
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(client_properties("admin"))
        file.flush()
        for call in TOOL_CALLS:
            tool, *args = call.split()
            args += ["--bootstrap-server", f"127.0.0.1:{port}", "--command-config", file.name]
            done = subprocess.run(
                [*command(f"kafka-{tool}.sh"), *args], capture_output=True, text=True, check=False
            )
            lines = [it for it in done.stdout.splitlines() if not it.startswith(("\tat ", "java."))]
            yield call, {"exit": done.returncode, "stdout": lines, "stderr": done.stderr.splitlines()[:1]}


def write_recording(sections):
    def section(cases):
        return ",\n".join(
            f"{json.dumps(name)}: {json.dumps(it, separators=(',', ':'))}" for name, it in cases
        )

    body = ",\n".join(f'"{name}": {{\n{section(cases)}\n}}' for name, cases in sections.items())
    RECORDED.write_text(f"{{\n{body}\n}}\n")


if __name__ == "__main__":
    kafka = int(sys.argv[2])
    if sys.argv[1] == "config":
        print("\n".join(f"{key}={value}" for key, value in config(kafka).items()))
    else:
        write_recording(
            {
                "table": run_table(kafka, lambda: time.sleep(0.15)),
                "admin": run_admin_requests(kafka, lambda: time.sleep(0.15)),
                "tools": run_tools(kafka, lambda name: [f"{sys.argv[3]}/{name}"]),
            }
        )
