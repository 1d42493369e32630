"""`explain TOPIC` says why a record is refused, cannot be read, or is not deleted."""

import pytest
from clients import BROKER, ask, codec, configure, read_all
from cluster import Cluster, eventually
from config_support import HOUR, now
from confluent_kafka import Consumer
from findings import (
    SINGLE_REPLICAS,
    await_listed,
    await_no_problem,
    await_note,
    await_problem,
    one_node,
    producer,
    repeating,
    send,
)
from runner import minikafka

TRANSACTIONAL = 0x10


@pytest.fixture(scope="module")
def node():
    config = {
        "log.retention.check.interval.ms": 500,
        "log.cleaner.backoff.ms": 500,
        "auto.create.topics.enable": "false",
    }
    with one_node(config) as c:
        yield c


def test_a_record_is_too_large(node, topic):
    node.create(topic, [[1]], max_message_bytes=1000)
    assert send(producer(node.bootstrap, client_id="shop"), topic, bytes(2000)) == {"MSG_SIZE_TOO_LARGE"}
    await_problem(node.bootstrap, topic, "too_large", "shop", "max.message.bytes", "1000")


def test_a_batch_of_small_records_is_too_large(node, topic):
    node.create(topic, [[1]], max_message_bytes=1000)
    client = producer(node.bootstrap, linger_ms=10_000)
    client.list_topics(topic, timeout=60)
    assert send(client, topic, bytes(100), count=100) == {"MSG_SIZE_TOO_LARGE"}
    await_problem(node.bootstrap, topic, "too_large", "batch", "max.message.bytes", "1000")


def test_a_misspelt_topic(node):
    node.create("payments", [[1]])
    assert send(producer(node.bootstrap, message_timeout_ms=1000), "paymnets")
    await_problem(node.bootstrap, "paymnets", "unknown", "paymnets", "does not exist", "spelling")

    result = minikafka("explain paymnets", bootstrap=node.bootstrap)
    assert "did you mean payments?" in result.stderr


def test_a_record_without_a_key_for_a_compacted_topic(node, topic):
    node.create(topic, [[1]], cleanup_policy="compact")
    assert send(producer(node.bootstrap), topic) == {"INVALID_RECORD"}
    await_problem(node.bootstrap, topic, "client_writes_fail", "has no key", "cleanup.policy=compact")
    eventually("the log names the rule", lambda: "has no key" in node.brokers[1].log(), 30)


def test_a_timestamp_in_microseconds(node, topic):
    node.create(topic, [[1]])
    assert send(producer(node.bootstrap), topic, timestamp=now() * 1000) == {"INVALID_TIMESTAMP"}
    words = "message.timestamp.after.max.ms", "timestamps are in milliseconds"
    await_problem(node.bootstrap, topic, "client_writes_fail", *words)


def test_a_hanging_transaction(node, topic):
    """No stock client leaves one on purpose, so a raw request writes for an unknown producer."""
    broker, key = node.brokers[1], "transaction.partition.verification.enable"
    node.create(topic, [[1]])
    assert configure(broker, BROKER, "", **{key: "false"}) == (0, None)
    data = [{"Index": 0, "Records": codec.batch(attrs=TRANSACTIONAL, pid=999_999, pepoch=0, seq=0, ts=now())}]
    request = {"TransactionalId": topic, "Acks": 1, "TopicData": [{"Name": topic, "PartitionData": data}]}

    def is_written():
        return not ask(broker, "Produce", 9, request)["Responses"][0]["PartitionResponses"][0]["ErrorCode"]

    eventually("the write is stored", is_written, 30)
    assert configure(broker, BROKER, "", **{key: None}) == (0, None)
    assert not send(producer(node.bootstrap), topic, count=5)
    assert read_all(node.bootstrap, topic) == []

    remedy = f"abort --topic {topic} --partition 0 --start-offset 0"
    await_problem(node.bootstrap, topic, "transaction_hanging", "producer 999999", "read_committed", remedy)


def test_retention_waits_for_the_active_segment(node, topic):
    node.create(topic, [[1]], retention_ms=5000)
    client = producer(node.bootstrap)
    with repeating(lambda: send(client, topic, key=b"k"), every=0.5):
        words = "retention.ms=5000", "active segment", "segment.ms=604800000"
        await_note(node.bootstrap, topic, "retention_waits", *words)


def test_compaction_waits_for_the_active_segment(node, topic):
    node.create(topic, [[1]], cleanup_policy="compact")
    assert not send(producer(node.bootstrap), topic, key=b"k", count=10)
    words = "active segment", "never compacted", "segment.ms=604800000", "max.compaction.lag.ms"
    await_note(node.bootstrap, topic, "compaction_waits", *words)
    assert len(read_all(node.bootstrap, topic)) == 10


def test_a_future_timestamp_blocks_retention(node, topic):
    node.create(topic, [[1]], retention_ms=5000)
    timestamp = now() + HOUR // 2
    assert not send(producer(node.bootstrap), topic, timestamp=timestamp)
    await_problem(node.bootstrap, topic, "future_timestamp", f"{topic}-0", "in the future", "retention.ms")

    def warnings():
        lines = node.brokers[1].log().splitlines()
        return [line for line in lines if f"Segment 0 has the future timestamp {timestamp}" in line]

    warning = eventually("the log names the segment", warnings, 30)[0]
    assert f"{topic}-0" in warning


def test_three_offsets_replicas_on_one_broker():
    with one_node({"offsets.topic.replication.factor": 3}) as c:
        c.create("orders", [[1]])
        consumer = Consumer({"bootstrap.servers": c.bootstrap, "group.id": "billing", "log_level": 0})
        try:
            consumer.subscribe(["orders"])
            for subject in ("--group billing", ""):
                await_problem(
                    c.bootstrap, subject, "offsets_topic_missing", "offsets.topic.replication.factor"
                )
        finally:
            consumer.close()


@pytest.mark.slow
def test_an_open_transaction_in_one_of_twelve_partitions():
    with Cluster("--brokers=3", "--controllers=1", config=SINGLE_REPLICAS) as c:
        c.create("orders", [[1 + index % 3] for index in range(12)])
        transactional = producer(c.bootstrap, transactional_id="checkout", transaction_timeout_ms=900_000)
        transactional.init_transactions(60)
        transactional.begin_transaction()
        assert not send(transactional, "orders", partition=7)
        plain = producer(c.bootstrap)
        for partition in range(12):
            assert not send(plain, "orders", count=50, partition=partition)
        assert read_all(c.bootstrap, "orders", 7) == []

        words = "orders-7", '"checkout"', "read_committed", "Commit or abort"
        assert await_problem(c.bootstrap, "orders", "transaction_open", *words)["partition"] == 7

        # Each broker leads four of the partitions, and each may be the one that is asked.
        for broker in c.brokers.values():
            await_listed(broker.kafka, "", "transaction_open", topic="orders", partition=7)
        transactional.commit_transaction(60)
        await_no_problem(c.bootstrap, "orders")
