"""Stock clients fare no worse than they did on Kafka in the recorded schedules of tests/oracle/sequences."""

import contextlib

import pytest
from clients import ask
from cluster import eventually
from compare_schedules import RESULTS, compare, differences, recorded
from config_support import small_cluster
from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition
from isolation import require
from schedule_clients import close
from schedule_generator import Client
from schedule_history import Record, longest_stall, measure

PRODUCER = Client("writer", "librdkafka", "transactional", ["a"], "writer")
MEMBER = Client("member", "librdkafka", "classic", ["a"], "classic-group")


def assert_no_worse(seeds, stalls):
    found = [line for lines in compare(RESULTS, seeds, jobs=len(seeds), stalls=stalls) for line in lines]
    assert not found, "\n".join(found)


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_librdkafka_fares_no_worse_than_on_kafka():
    # Followers move: while one is paused, on a slow network, and between added partitions. A busy machine
    # stalls clients by itself. A stall that never ends still shows as unfinished or lost records.
    assert_no_worse([6, 18, 20], stalls=False)


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_java_fares_no_worse_than_on_kafka():
    require("java", "javac", "mvn")
    assert_no_worse([11, 23], stalls=False)


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_large_records_and_new_replicas_stall_no_longer_than_on_kafka():
    assert_no_worse([8], stalls=True)


def test_a_share_member_that_leaves_settles_its_last_poll():
    with small_cluster({}) as c:
        c.create("t", [[1]])
        config = {"bootstrap.servers": c.bootstrap}
        producer, member = Producer(config), ShareConsumer(config | {"group.id": "g"})
        member.subscribe(["t"])

        def receive():
            producer.produce("t", "v")
            return [it.offset() for it in member.poll(0.1)]

        last = eventually("records", receive, 60)[-1]
        close(member)
        request = {"Groups": [{"GroupId": "g", "Topics": None}]}
        [group] = ask(c.brokers[1], "DescribeShareGroupOffsets", 1, request)["Groups"]
        assert group["Topics"][0]["Partitions"][0]["StartOffset"] == last + 1


def test_a_member_that_leaves_commits_no_prefetched_record():
    with small_cluster({}) as c:
        c.create("t", [[1]])
        producer = Producer({"bootstrap.servers": c.bootstrap, "transactional.id": "p"})
        producer.init_transactions()
        producer.begin_transaction()
        for _ in range(10):
            producer.produce("t", "v")
        producer.commit_transaction()
        # The records become visible together with their marker, so one fetch returns both.
        config = {"bootstrap.servers": c.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"}
        member = Consumer(config)
        member.subscribe(["t"])
        eventually("a record", lambda: member.consume(1, 0.1), 60)
        close(member)
        with contextlib.closing(Consumer(config)) as successor:
            assert successor.committed([TopicPartition("t", 0)])[0].offset == 1


def test_kafka_was_recorded_with_this_generator():
    assert set(recorded(RESULTS)) >= set(range(40))


def test_a_difference_counts_only_if_it_repeats():
    kafka = {"writer stall a": 4}
    lost = {"writer lost": 1, "writer stall a": 5}
    stalled = {"writer stall a": 9}
    assert differences(7, kafka, iter([lost] * 3)) == ["seed 7: writer lost: [1, 1, 1], Kafka 0"]
    assert differences(7, kafka, iter([stalled] * 3)) == ["seed 7: writer stall a: [9, 9, 9], Kafka 4"]
    assert differences(7, kafka, iter([lost, lost, stalled])) == []


def test_a_stall_is_a_wait_without_progress():
    assert longest_stall([(0, 0.1), (20, 20.1)]) == 0
    assert longest_stall([(0, 2), (0, 4), (0, 7)]) == 3
    assert longest_stall([(0, 6), (4, 5)]) == 5


def test_each_kind_of_harm_is_measured():
    def record(outcome, offsets, *deliveries):
        by_group = {MEMBER.client_id: list(deliveries)} if deliveries else {}
        return Record(PRODUCER, "a", 0, 1, 10, outcome, 10, offsets, by_group)

    records = [
        record("acknowledged", [1, 2], (10.1, 1), (10.2, 2)),
        record("acknowledged", [0], (10.3, 0), (10.4, 0)),
        record("acknowledged", []),
        record("acknowledged", [3]),
        record("aborted", [4], (10.5, 4)),
        record("failed", []),
        record(None, []),
    ]
    harms = [f"writer {it}" for it in ("lost", "repeated", "reordered", "unfinished")]
    harms += [f"classic-group {it}" for it in ("lost", "repeated", "reordered", "aborted")]
    assert measure([PRODUCER, MEMBER], records) == dict.fromkeys(harms, 1)
