"""A damaged replica gives up leadership and copies from a healthy leader. The last one discards nothing."""

import contextlib
import os
import shutil

import cluster as lab
import pytest
from clients import ask, described, elect, produce_all, read_all
from config_support import covers
from confluent_kafka import Consumer, TopicPartition
from damaged_logs import (
    RECORDS,
    SCRUB_INTERVAL,
    SCRUB_RATE,
    VALUES,
    blocked,
    contents,
    fetch,
    flip,
    kinds,
    segments,
    start,
    write,
)
from error_codes import ErrorCode
from metrics import Metrics
from runner import FAILURE, minikafka


@pytest.fixture
def c():
    """Without the scrub and with long sessions, so that only the test moves leaders."""
    timers = {**lab.LAB, "broker.session.timeout.ms": 20000, "replica.lag.time.max.ms": 30000}
    config = {SCRUB_RATE: 0, SCRUB_INTERVAL: 100}
    with lab.Cluster("--controllers", "1", config=config, timers=timers) as running:
        yield running


def fill(c, topic, replicas=(1, 2, 3)):
    c.create(topic, [list(replicas)], internal_segment_bytes=20000, min_insync_replicas=2)
    outcomes = produce_all(c.bootstrap, topic, VALUES, batch_num_messages=10, enable_idempotence=True)
    assert not any(error for _, error, _ in outcomes)
    return c.brokers[replicas[0]].data / f"{topic}-0"


def halve(path):
    os.truncate(path, path.stat().st_size // 2)


def repaired(c, topic, broker):
    data = c.brokers[broker].data
    lab.eventually(f"{topic} is repaired", lambda: "repair_completed" in kinds(c, topic, broker), 30)
    lab.eventually("a full ISR", lambda: c.partition(topic)["isr"] == [1, 2, 3], 30)
    lab.eventually("the old files are removed", lambda: not list(data.glob(f"{topic}-0.*")), 30)
    assert len({contents(node.data / f"{topic}-0") for node in c.brokers.values()}) == 1
    assert read_all(c.bootstrap, topic, count=len(VALUES)) == RECORDS


DAMAGE = {
    "cut-tail": lambda directory: halve(segments(directory)[-1]),
    "no-last-segment": lambda directory: segments(directory)[-1].unlink(),
    "no-first-segment": lambda directory: segments(directory)[0].unlink(),
    "no-directory": shutil.rmtree,
    "no-topic-id": lambda directory: (directory / "partition.metadata").unlink(),
    "malformed-topic-id": lambda directory: flip(directory / "partition.metadata", 2),
    "wrong-topic-id": lambda directory: flip(directory / "partition.metadata", 30),
}


@pytest.mark.smoke
def test_damage_found_at_start_is_repaired(c):
    directories = {name: fill(c, name) for name in DAMAGE}
    c.brokers[1].stop()
    for name, damage in DAMAGE.items():
        damage(directories[name])
    (c.brokers[1].data / "replication-offset-checkpoint").write_text("0\nnonsense\n")
    start(c.brokers[1])
    for name in DAMAGE:
        repaired(c, name, 1)
    assert elect(c.brokers[1], "cut-tail") == 0
    assert produce_all(c.bootstrap, "cut-tail", [b"more"]) == [(b"more", None, len(VALUES))]


@pytest.mark.mostly_slow
@pytest.mark.parametrize("damage", [flip, halve])
def test_damage_found_by_a_read_moves_the_leader(c, topic, damage):
    damage(segments(fill(c, topic))[1])
    assert read_all(c.bootstrap, topic, count=len(VALUES)) == RECORDS
    repaired(c, topic, 1)
    assert c.partition(topic)["leader"] != 1
    steps = [kind for kind in kinds(c, topic, 1) if "repair" in kind or "damage" in kind]
    assert steps == ["replica_damaged", "repair_started", "repair_completed"]


def read_intact(c, topic):
    """The records of broker 1, which has lost its tail and therefore reports no end."""
    consumer = Consumer({"bootstrap.servers": c.bootstrap, "group.id": "unused", "enable.auto.commit": False})
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition(topic, 0, 0)])
        count = c.state(topic, 0, 1)["log_end_offset"]
        return [(it.offset(), it.value()) for it in consumer.consume(count, 30)]


def test_the_last_eligible_replica_waits_for_another_and_truncates_nobody(c, topic):
    directory = fill(c, topic)
    for broker in (3, 2, 1):
        c.brokers[broker].stop()
    halve(segments(directory)[-1])
    left, complete = contents(directory), contents(c.brokers[3].data / directory.name)
    start(c.brokers[1])
    start(c.brokers[3])
    blocked(c, topic, 1)
    lab.eventually("broker 3 is refused", lambda: "fetch_error" in kinds(c, topic, 3), 30)
    assert described(c.brokers[1], topic) == {"leader": 1, "isr": [1], "elr": [2], "last": []}
    intact = read_intact(c, topic)
    assert 300 < len(intact) < len(VALUES) and intact == RECORDS[: len(intact)]
    assert fetch(c.brokers[1], topic, len(VALUES))["ErrorCode"] == ErrorCode.KAFKA_STORAGE_ERROR, (
        "no offset reset"
    )
    assert write(c.brokers[1], topic)[0] == ErrorCode.KAFKA_STORAGE_ERROR
    assert (contents(directory), contents(c.brokers[3].data / directory.name)) == (left, complete)

    def explained():
        explanation = c.brokers[1].get(f"/v1/explain?topic={topic}&partition=0")
        assert explanation["cause"] == "replica_offline", explanation
        return "no other eligible replica" in " ".join(explanation["details"])

    lab.eventually("explain names the damage", explained, 30)
    start(c.brokers[2])
    repaired(c, topic, 1)


def explanation(c, topic, *words):
    return " ".join(minikafka(f"explain {topic}", *words, bootstrap=c.bootstrap, code=None).stdout.split())


def test_a_sole_replica_with_an_unreadable_batch_keeps_working(c, topic):
    node = c.brokers[1]
    directory = fill(c, topic, [1])
    bad, after = (int(path.stem) for path in segments(directory)[1:3])
    flip(segments(directory)[1], 100)
    before = contents(directory)
    codes = [fetch(node, topic, offset)["ErrorCode"] for offset in (bad, 0, after)]
    assert codes == [ErrorCode.CORRUPT_MESSAGE, 0, 0]
    result = minikafka(f"consume {topic} --from=beginning", bootstrap=c.bootstrap, code=FAILURE)
    assert "CORRUPT_MESSAGE" in result.stderr, result
    blocked(c, topic, 1)
    assert write(node, topic) == (0, len(VALUES))
    assert contents(directory).startswith(before)
    following = f"up to {len(VALUES) + 1 - bad} records follow the damage (offsets {bad} to {len(VALUES)})"
    lab.eventually("explain counts the new record too", lambda: following in explanation(c, topic, "-v"), 30)
    assert f"replica of {topic}-0, which is damaged, so consumers stop there" in explanation(c, topic)
    assert f"up to {len(VALUES) - bad} records follow the damage" in node.log()
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": after}]}]
    ask(node, "DeleteRecords", 2, {"Topics": topics, "TimeoutMs": 10000})
    lab.eventually("the damage is gone", lambda: c.state(topic, 0, 1)["repair"] is None, 30)


def test_a_sole_replica_is_truncated_only_when_the_operator_accepts_the_loss(c, topic):
    node = c.brokers[1]
    directory = fill(c, topic, [1])
    node.stop()
    halve(segments(directory)[-1])
    left = contents(directory)
    for _ in range(2):
        start(node)
        blocked(c, topic, 1)
        intact = read_intact(c, topic)
        cost = f"a cut gives up at least {len(VALUES) - len(intact)} offsets"
        assert cost in explanation(c, topic) and cost in node.log()
        node.stop()
        assert contents(directory) == left
    (directory / "accept-data-loss").touch()
    start(node)
    assert produce_all(c.bootstrap, topic, [b"more"]) == [(b"more", None, len(intact))]
    assert "records_lost" in kinds(c, topic, 1)
    assert not (directory / "accept-data-loss").exists()


def test_a_sole_replica_without_its_directory_waits_for_the_operator(c, topic):
    node = c.brokers[1]
    directory = fill(c, topic, [1])
    node.stop()
    shutil.rmtree(directory)
    for _ in range(2):
        start(node)
        blocked(c, topic, 1)
        assert write(node, topic)[0] == fetch(node, topic, 100)["ErrorCode"] == ErrorCode.KAFKA_STORAGE_ERROR
        node.stop()
    directory.mkdir()
    (directory / "accept-data-loss").touch()
    start(node)
    assert produce_all(c.bootstrap, topic, [b"more"]) == [(b"more", None, 0)]


def test_damage_that_extends_past_the_log_start_is_not_forgotten(c, topic):
    node = c.brokers[1]
    damaged = segments(fill(c, topic, [1]))[1]
    os.truncate(damaged, 30)
    start_offset = int(damaged.stem) + 1
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": start_offset}]}]
    ask(node, "DeleteRecords", 2, {"Topics": topics, "TimeoutMs": 10000})
    assert fetch(node, topic, start_offset)["ErrorCode"] == ErrorCode.CORRUPT_MESSAGE
    blocked(c, topic, 1)
    assert "repair_completed" not in kinds(c, topic, 1)


def test_records_are_served_only_if_their_topic_id_is_recognisable(c):
    node = c.brokers[1]
    own, foreign, lost = (fill(c, name, [1]) / "partition.metadata" for name in ("own", "foreign", "lost"))
    node.stop()
    flip(own, 2)
    shutil.copy(own, foreign)
    lost.unlink()
    for _ in range(2):
        start(node)
        refused = ErrorCode.KAFKA_STORAGE_ERROR
        for name, error in {"own": 0, "foreign": refused, "lost": refused}.items():
            blocked(c, name, 1)
            assert bool(fetch(node, name, 0)["Records"]) == (not error)
            assert fetch(node, name, 100)["ErrorCode"] == error
        node.stop()
    for file in (own, foreign, lost):
        file.with_name("accept-data-loss").touch()
    start(node)
    assert read_all(c.bootstrap, "lost", count=len(VALUES)) == RECORDS


def test_the_damaged_copy_of_an_unassigned_replica_becomes_a_stray(c):
    node, name = c.brokers[1], f"a-damaged.topic-0.{7:032x}"
    node.stop()
    (node.data / f"{name}-damaged").mkdir()
    start(node)
    assert [path.name for path in node.data.glob(f"{name}-*")] == [f"{name}-stray"]


@covers(SCRUB_RATE, SCRUB_INTERVAL)
def test_the_scrub_finds_damage_that_nobody_reads(c, topic):
    with lab.Cluster("--controllers", "1", config={SCRUB_INTERVAL: 100, SCRUB_RATE: 200000}) as scrubbed:
        fill(scrubbed, topic)
        follower = scrubbed.brokers[3]
        lab.eventually("a complete copy", lambda: scrubbed.state(topic, 0, 3)["high_watermark"] == 400, 30)
        flip(segments(follower.data / f"{topic}-0")[1])
        repaired(scrubbed, topic, 3)
        metrics = Metrics(follower)
        assert metrics("minikafka_replica_damage_found_total") == 1
        assert metrics("minikafka_replica_repairs_total") == 1
        assert metrics("minikafka_replicas_under_repair") == 0
    assert c.brokers[2].get("/v1/state")["scrub_passes"] == 0, "a rate of 0 disables the scrub"


@pytest.mark.slow
@pytest.mark.parametrize("wipe", [False, True])
def test_a_damaged_last_known_leader_hands_over_to_the_most_complete_replica(topic, wipe):
    with lab.Cluster("--controllers", "1") as c:
        c.brokers[2].stop()
        fill(c, topic)
        lab.eventually("two in sync", lambda: c.partition(topic)["isr"] == [1, 3], 30)
        leader = c.brokers[c.partition(topic)["leader"]]
        follower = c.brokers[4 - leader.id]
        checkpoint = leader.data / "replication-offset-checkpoint"
        lab.eventually("a checkpoint", lambda: f"{topic} 0 400" in checkpoint.read_text(), 30)
        follower.kill()
        lab.eventually("a lone leader", lambda: c.partition(topic)["isr"] == [leader.id], 30)
        leader.kill()
        if wipe:
            shutil.rmtree(leader.data)
            leader.data.mkdir()
        else:
            flip(segments(leader.data / f"{topic}-0")[0], 100)
        for node in (c.brokers[2], follower, leader):
            start(node)
        repaired(c, topic, leader.id)


def test_a_wrong_digit_in_the_log_start_checkpoint_deletes_nothing(c, topic):
    node = c.brokers[1]
    fill(c, topic, [1])
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": 100}]}]
    ask(node, "DeleteRecords", 2, {"Topics": topics, "TimeoutMs": 10000})
    node.stop()
    checkpoint = node.data / "log-start-offset-checkpoint"
    checkpoint.write_text(checkpoint.read_text().replace(f"{topic} 0 100", f"{topic} 0 300"))
    start(node)
    assert "file_set_aside" in {event["kind"] for event in c.kinds(node)}
    assert read_all(c.bootstrap, topic, start=100) == RECORDS[100:]
