"""Writes the data directories that test_upgrade.py opens.

MINIKAFKA_BIN=<binary of the release> PYTHONPATH=tests/e2e python tests/harness/upgrade_fixture.py <format version> [<release> [combined]]

With a release such as 0.2.0, the archives are named after it and also hold the state of `fill_release`.

The archives in tests/upgrade hold:

- `format-N-{stopped,killed}.tar.gz`: Logs with several segments, epochs, producers and codecs, and the kinds
  of record added up to version N.
- `release-0.2.0-{stopped,killed}.tar.gz`: Such logs, compacted and trimmed ones, classic, consumer and share
  groups, transactions and their offsets, ACLs, SCRAM users, quotas, dynamic configs, and deletions.
- `release-0.3.0-{stopped,killed}.tar.gz`: The same at feature level 1, with updates of share state and, after
  the stop, checksums in the shutdown markers.
- `release-0.3.0-combined-…`: The same on three combined nodes. All others have separate controllers.
- `release-0.4.0-…` to `release-0.6.0-…`: The same at feature level 2, with a replica that is being moved and a
  broker whose directory was replaced.
- `release-0.7.0-…`, `release-0.8.0-…`: The same at feature level 3.
- `dynamic-voters.tar.gz`: Two killed controllers whose snapshot and log hold added and removed voters, and
  their broker.
- `empty-batches.tar.gz`, `oversized-config.tar.gz`: Compacted logs with empty batches; metadata with a config
  value of 17 MiB.
"""

import pathlib
import shutil
import subprocess
import sys
import tempfile
import uuid

import cluster as lab
from acl_cases import EVERY_ACL, acl, upsertion
from cases_share import ACCEPT, REJECT, RELEASE, ranges, results
from cases_share import Group as ShareGroup
from clients import BROKER, ask, configure, produce_all, read_all, reassign
from confluent_kafka import Consumer, Producer, TopicPartition
from deployment import mount, unmount
from group_support import Group
from runner import minikafka

FIXTURES = lab.ROOT / "tests" / "upgrade"
CODECS = ["none", "gzip", "snappy", "zstd"]
PER_CODEC = 100
ASSIGNMENTS = {"orders": [[1, 2, 3], [2, 3, 1], [3, 1, 2]], "keyed": [[2, 1]], "single": [[3]]}
PARTITIONS = [(topic, index) for topic, replicas in ASSIGNMENTS.items() for index in range(len(replicas))]
# From format version 3 on: what compaction leaves of the topic "compacted". The last is a tombstone.
COMPACTED = [(9, b"a9"), (19, b"b9"), (30, None)]
# From format version 4 on, the metadata has an ACL.
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
# An authorizer closes the HTTP routes that the harness reads, except to this token.
HTTP_TOKEN = "upgrade-fixture-http-token"
# From format version 5 on.
QUOTA_ENTITY = [{"EntityType": "user", "EntityName": "alice"}]
# From format version 7 on: what compaction leaves of the topic "moving". Each record takes a fetch.
MOVING_VALUE = bytes(600_000)
MOVING = [(offset, MOVING_VALUE) for offset in (1, 3, 5, 7)]
# Stored members must outlast the test that looks for them.
LONG_SESSIONS = {
    f"group.{kind}.{key}": 600_000
    for kind in ("consumer", "share")
    for key in ("session.timeout.ms", "max.session.timeout.ms")
}


class StoredShareGroup(ShareGroup):
    """A share group on an existing topic with one partition."""

    def __init__(self, c, name="queue", topic="jobs"):
        self.cluster, self.topic_name = c, topic
        self.x, self.id = lab.probe.Ctx(c.addresses(), "stored"), name
        [found] = self.x.b().call("Metadata", 12, {"Topics": [{"Name": topic}]})["Topics"]
        self.topic = lab.probe.Topic(topic, uuid.UUID(found["TopicId"]), 1)

    def acquire(self, member):
        """Returns the offset ranges and delivery counts that the current leader hands out."""

        def fetch():
            leader = self.cluster.partition(self.topic_name)["leader"]
            member.connection, member.session = self.x.new(leader - 1), 0
            return ranges(member.fetch())

        return lab.eventually("records", fetch, 60)


def unpack(archive: str, directory: pathlib.Path) -> None:
    """Extracts an archive of tests/upgrade, which is named without its suffix."""
    directory.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "xzf", FIXTURES / f"{archive}.tar.gz", "-C", directory], check=True)


def values(topic, partition):
    """Every record of a partition, in order."""
    return [f"{topic}-{partition}-{n}-{'x' * (n % 50)}".encode() for n in range(PER_CODEC * len(CODECS))]


def fill(c):
    """Leaves several segments, leader epochs, producers and codecs in each log."""
    for topic, replicas in ASSIGNMENTS.items():
        c.create(topic, replicas, retention_ms=-1, internal_segment_bytes=4096, segment_index_bytes=1024)
    for turn, codec in enumerate(CODECS):
        for topic, partition in PARTITIONS:
            outcomes = produce_all(
                c.bootstrap,
                topic,
                values(topic, partition)[turn * PER_CODEC : (turn + 1) * PER_CODEC],
                partition,
                key=b"key" if topic == "keyed" else None,
                enable_idempotence=True,
                compression_type=codec,
                batch_num_messages=10,
            )
            assert not any(error for _, error, _ in outcomes), outcomes
        if turn == 1:
            c.brokers[1].stop()
            c.brokers[1].start()
            c.brokers[1].ready()
            lab.eventually("full ISRs", lambda: in_sync(c), 30)


def fill_compacted(c):
    """Leaves gaps, empty batches and a tombstone that never expires."""
    config = {"cleanup_policy": "compact", "max_compaction_lag_ms": 1, "delete_retention_ms": 10**15}
    c.create("compacted", [[1, 2, 3]], segment_index_bytes=1024, **config)
    for key in (b"a", b"b", b"c"):
        written = [b"%s%d" % (key, n) for n in range(10)] + ([None] if key == b"c" else [])
        produce_all(c.bootstrap, "compacted", written, key=key, enable_idempotence=True, batch_num_messages=1)
    lab.eventually("compaction", lambda: read_all(c.bootstrap, "compacted") == COMPACTED, 30)


def transact(c, *endings):
    """Runs one transaction for each ending ("commit", "abort" or "open"), which is also its only value."""
    producer = Producer({"bootstrap.servers": c.bootstrap, "transactional.id": "stored"})
    producer.list_topics("transactional", 60)
    producer.init_transactions(60)
    for ending in endings:
        producer.begin_transaction()
        producer.produce("transactional", ending.encode())
        assert producer.flush(60) == 0
        if ending != "open":
            getattr(producer, f"{ending}_transaction")(60)


def fill_trimmed(c):
    """Leaves a log start that only the partition's directory records after a kill."""
    c.create("trimmed", [[1, 2, 3]], retention_ms=-1, segment_index_bytes=1024)
    produce_all(c.bootstrap, "trimmed", [b"deleted", b"kept"])
    topics = [{"Name": "trimmed", "Partitions": [{"PartitionIndex": 0, "Offset": 1}]}]
    response = ask(c.brokers[1], "DeleteRecords", 2, {"Topics": topics, "TimeoutMs": 20000})
    assert response["Topics"][0]["Partitions"][0]["LowWatermark"] == 1


def fill_share_group(c):
    """Leaves a member, settled and released records, and one that was never acknowledged."""
    c.create("jobs", [[1, 2, 3]], retention_ms=-1, segment_index_bytes=1024)
    group = StoredShareGroup(c)
    group.configure(auto_offset_reset="earliest", delivery_count_limit=7)
    group.produce(6)
    member = group.join()
    assert member.acquire() == [[0, 5, 1]]
    [result] = results(member.acknowledge((0, 4, ACCEPT, RELEASE, ACCEPT, REJECT, RELEASE)))
    assert result["ErrorCode"] == 0
    return member


def fill_share_updates(c: lab.Cluster) -> bool:
    """Leaves small changes to a fragmented state. Returns whether they were stored as updates."""
    c.create("tasks", [[1, 2, 3]], retention_ms=-1, segment_index_bytes=1024)
    group = StoredShareGroup(c, "updated", "tasks")
    group.configure(auto_offset_reset="earliest")
    group.produce(13)
    member = group.join()
    assert group.acquire(member) == [[0, 12, 1]]
    for batch in [(0, 9, *[RELEASE, ACCEPT] * 5), (10, 10, ACCEPT), (12, 12, ACCEPT), (11, 11, RELEASE)]:
        assert [it["ErrorCode"] for it in results(member.acknowledge(batch))] == [0]
    key = (1001).to_bytes(2) + len(group.id).to_bytes(2) + group.id.encode()
    return any(key in log.read_bytes() for log in c.data.glob("*/__consumer_offsets-*/*.log"))


def check_share_updates(c: lab.Cluster) -> None:
    group = StoredShareGroup(c, "updated", "tasks")
    assert group.acquire(group.join()) == [[offset, offset, 2] for offset in (0, 2, 4, 6, 8, 11)]


def fill_move(c: lab.Cluster) -> None:
    """Leaves a compacted log of which a throttle has let a new replica copy only the start."""
    config = {"cleanup_policy": "compact", "max_compaction_lag_ms": 1, "segment_index_bytes": 1024}
    c.create("moving", [[1]], follower_replication_throttled_replicas="*", **config)
    for key in (b"a", b"b", b"c", b"d"):
        produce_all(c.bootstrap, "moving", [MOVING_VALUE] * 2, key=key)
    lab.eventually("compaction", lambda: read_all(c.bootstrap, "moving") == MOVING, 30)

    assert configure(c.brokers[2], BROKER, "2", follower_replication_throttled_rate=1)[0] == 0
    assert reassign(c.brokers[1], "moving", [1, 2]) == 0
    checkpoint = c.brokers[2].data / "moving-0" / "minikafka-assignment-checkpoint"
    lab.eventually("a copy", lambda: checkpoint.exists() and c.state("moving", 0, 2)["log_end_offset"], 30)


def check_move(c: lab.Cluster) -> None:
    assert c.partition("moving")["isr"] == [1]
    assert configure(c.brokers[2], BROKER, "2", follower_replication_throttled_rate=None)[0] == 0
    lab.eventually("the move is complete", lambda: c.partition("moving")["isr"] == [1, 2], 60)
    assert "started_anew" not in {event["kind"] for event in c.kinds(c.brokers[2])}
    assert read_all(c.bootstrap, "moving") == MOVING


def fill_new_logs(c: lab.Cluster) -> None:
    """Leaves a topic that waits for the previous directories of both its replicas."""
    c.create("waiting", [[1, 2]], retention_ms=-1, segment_index_bytes=1024)
    brokers = [c.brokers[1], c.brokers[2]]
    for broker in brokers:
        broker.stop()
    for broker in brokers:
        shutil.rmtree(unmount(broker))
        broker.start()
    for broker in brokers:
        broker.ready()


def check_new_logs(c: lab.Cluster) -> None:
    released = minikafka("leader elect --all --type empty", bootstrap=c.bootstrap)
    assert released.stdout == "waiting-0: elected\n"
    assert produce_all(c.bootstrap, "waiting", [b"new"]) == [(b"new", None, 0)]


def fill_former_directory(c: lab.Cluster) -> None:
    """Gives broker 3 a new disk, and keeps what identifies the old one."""
    broker = c.brokers[3]
    broker.stop()
    former = (broker.data / "meta.properties").read_text()
    shutil.rmtree(broker.data)
    broker.data.mkdir()
    (broker.data / "former.properties").write_text(former)
    broker.start()
    broker.ready()


def check_former_directory(c: lab.Cluster) -> None:
    broker = c.brokers[3]
    with tempfile.TemporaryDirectory() as data:
        shutil.copy(broker.data / "former.properties", f"{data}/meta.properties")
        listener = "PLAINTEXT://127.0.0.1:0"
        settings = [f"log.dirs={data}", f"listeners={listener}", f"advertised.listeners={listener}"]
        settings += ["minikafka.http.listen=127.0.0.1:0", f"minikafka.ready.file={data}/ready"]
        command = [lab.BINARY, "broker", "--config", broker.config, *(f"-X{it}" for it in settings)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as old:
            is_refused = any("is superseded by" in line for line in old.stdout or ())
            old.kill()
    assert is_refused


def fill_superseded_logs(c: lab.Cluster) -> None:
    """Leaves only broker 3 running, as the leader of a topic whose second record its directory lacks."""
    broker = c.brokers[3]
    c.create("superseded", [[3, 1]], min_insync_replicas=1, retention_ms=-1, segment_index_bytes=1024)
    produce_all(c.bootstrap, "superseded", [b"early"])
    broker.stop()
    disk = unmount(broker)
    broker.start()
    lab.eventually("it has caught up", lambda: in_sync(c) and c.partition("superseded")["isr"] == [1, 3], 60)
    produce_all(c.bootstrap, "superseded", [b"late"])

    for node in c.brokers.values():
        node.stop()
    mount(broker, disk)
    broker.start()
    broker.ready()


def fill_quota(c):
    entry = {"Entity": QUOTA_ENTITY, "Ops": [{"Key": "producer_byte_rate", "Value": 1024}]}
    assert ask(c.brokers[1], "AlterClientQuotas", 1, {"Entries": [entry]})["Entries"][0]["ErrorCode"] == 0


def fill_security(c):
    for api, version, request in [
        ("CreateAcls", 3, {"Creations": [acl("alice", "Read Topic", name="orders")]}),
        ("AlterUserScramCredentials", 0, {"Upsertions": [upsertion("alice")]}),
    ]:
        assert ask(c.brokers[1], api, version, request)["Results"][0]["ErrorCode"] == 0


def fill_groups(c: lab.Cluster) -> None:
    """Leaves a member with an assignment in a classic group, and one with a pattern in a consumer group."""
    classic = Group(c, "classic")
    joined = classic.join(session=600_000)
    member = {"MemberId": joined["MemberId"]}
    assignments = [member | {"Assignment": b"assigned"}]
    synced = classic.ask(
        "SyncGroup", 0, GenerationId=joined["GenerationId"], Assignments=assignments, **member
    )
    assert synced["ErrorCode"] == 0

    consumer = Group(c, "consumer")
    epoch = consumer.join_consumer("member", InstanceId="static", SubscribedTopicRegex="ord.*")["MemberEpoch"]

    def is_assigned() -> bool:
        nonlocal epoch
        epoch = consumer.ask("ConsumerGroupHeartbeat", 1, MemberId="member", MemberEpoch=epoch)["MemberEpoch"]
        return bool(consumer.describe_consumer()["Members"][0]["Assignment"]["TopicPartitions"])

    lab.eventually("an assignment", is_assigned, 30)


def fill_transactional_offsets(c: lab.Cluster) -> None:
    """Leaves offset 11 committed by a transaction, and offset 12 aborted."""
    consumer = Consumer({"bootstrap.servers": c.bootstrap, "group.id": "transactional"})
    producer = Producer({"bootstrap.servers": c.bootstrap, "transactional.id": "offsets"})
    producer.init_transactions(60)
    for offset, end in [(11, producer.commit_transaction), (12, producer.abort_transaction)]:
        producer.begin_transaction()
        offsets = [TopicPartition("orders", 0, offset)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 60)
        end(60)
    consumer.close()


def fill_removals(c: lab.Cluster) -> None:
    """Creates and removes a topic, a group, an ACL, a user and a quota. None may come back."""
    c.create("removed", [[1, 2, 3]], segment_index_bytes=1024)
    group = Group(c, "removed")
    assert group.commit("orders", 1, retention=10**15) == 0
    quota = {"Entity": [{"EntityType": "client-id", "EntityName": None}]}
    rate = {"Key": "consumer_byte_rate", "Value": 10**9}
    for api, version, request, field in [
        ("DeleteGroups", 2, {"GroupsNames": ["removed"]}, "Results"),
        ("CreateAcls", 3, {"Creations": [acl("bob", "Write Topic")]}, "Results"),
        ("AlterUserScramCredentials", 0, {"Upsertions": [upsertion("bob")]}, "Results"),
        ("AlterClientQuotas", 1, {"Entries": [quota | {"Ops": [rate]}]}, "Entries"),
        ("DeleteTopics", 5, {"TopicNames": ["removed"], "TimeoutMs": 20000}, "Responses"),
        ("DeleteAcls", 3, {"Filters": [EVERY_ACL | {"PrincipalFilter": "User:bob"}]}, "FilterResults"),
        ("AlterUserScramCredentials", 0, {"Deletions": [{"Name": "bob", "Mechanism": 1}]}, "Results"),
        ("AlterClientQuotas", 1, {"Entries": [quota | {"Ops": [rate | {"Remove": True}]}]}, "Entries"),
    ]:
        assert ask(group.node, api, version, request)[field][0]["ErrorCode"] == 0, api


def fill_release(c: lab.Cluster) -> None:
    """Leaves the kinds of state that the archives named after a format version lack."""
    fill_groups(c)
    fill_transactional_offsets(c)
    assert configure(c.brokers[1], BROKER, "", message_max_bytes=2_000_000)[0] == 0
    assert configure(c.brokers[1], BROKER, "1", num_replica_fetchers=2)[0] == 0
    fill_removals(c)


def in_sync(c):
    states = (c.partition(topic, partition) for topic, partition in PARTITIONS)
    return all(state["isr"] == sorted(state["replicas"]) for state in states)


def write(ending: str, version: str, release: str | None = None, layout: str | None = None) -> None:
    config = {"metadata.log.max.record.bytes.between.snapshots": 1024, "log.cleaner.backoff.ms": 100}
    config["offsets.topic.num.partitions"] = 2
    if int(version) >= 4:
        config |= AUTHORIZER | {"transaction.state.log.num.partitions": 1, "minikafka.http.token": HTTP_TOKEN}
    if release:
        config |= LONG_SESSIONS
    flags = [f"--{layout}"] if layout else []
    with tempfile.TemporaryDirectory() as data:
        with lab.Cluster(*flags, config=config, timers=lab.LAB, data=data) as c:
            c.http_headers = {"Authorization": f"Bearer {HTTP_TOKEN}"}
            if int(version) >= 10 and not release:
                fill_new_logs(c)
            if int(version) >= 8:
                fill_former_directory(c)
            if int(version) >= 4:
                fill_security(c)
            fill(c)
            if int(version) >= 3:
                fill_compacted(c)
                assert Group(c, "stored").commit("orders", 42, retention=10**15) == 0
            if int(version) >= 4:
                c.create("transactional", [[1, 2, 3]], retention_ms=-1, segment_index_bytes=1024)
                transact(c, "commit", "abort", "open")
            if int(version) >= 5:
                fill_trimmed(c)
                fill_quota(c)
                # Closing its connection would release the record that the member holds.
                _connected_member = fill_share_group(c)
            if int(version) >= 6:
                assert fill_share_updates(c)
            if int(version) >= 7:
                fill_move(c)
            if release:
                fill_release(c)
            elif int(version) >= 9:
                fill_superseded_logs(c)
            for node in filter(lab.Node.alive, [*c.brokers.values(), *c.controllers.values()]):
                if ending == "killed":
                    node.kill()
                else:
                    node.stop()
        # `up` writes these at each start, and they hold paths of this machine.
        skipped = [f"--exclude={name}" for name in ("config", "server.log", "restarts.log", "*ready*")]
        # A megabyte of filler that a start creates again.
        skipped.append("--exclude=minikafka-*reserve")
        name = f"release-{release}" if release else f"format-{version}"
        if layout:
            name += f"-{layout}"
        archive = FIXTURES / f"{name}-{ending}.tar.gz"
        subprocess.run(["tar", "czSf", archive, *skipped, "-C", data, "."], check=True)


if __name__ == "__main__":
    for how in ("stopped", "killed"):
        write(how, *sys.argv[1:])
