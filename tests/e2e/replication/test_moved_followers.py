"""Adding, moving or removing a follower disturbs no client of the leader, and no partition starves."""

import concurrent.futures
import contextlib
import threading

import clients
import confluent_kafka
import pytest
from config_support import wait
from disk_faults import failing_calls
from stalled_writes import Pipeline, Producer, cluster_without_expiry, log_end, move, slow_disk, stored


@contextlib.contextmanager
def repeating(action):
    """Calls `action` with 0, 1, ... on another thread, and yields the list of those numbers as values."""
    stop = threading.Event()
    done = []

    def run():
        while not stop.wait(0.005):
            value = b"%d" % len(done)
            action(value)
            done.append(value)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            wait("the load starts", lambda: done or running.done())
            yield done
        finally:
            stop.set()
        running.result()


def test_removing_a_stalled_follower_completes_waiting_writes_and_fetches():
    with cluster_without_expiry() as c, Pipeline(c) as consumer:
        c.create("t", [[1, 2, 3]], min_insync_replicas=2)
        c.brokers[3].pause()
        partition = {"Partition": 0, "CurrentLeaderEpoch": 0, "FetchOffset": 0, "PartitionMaxBytes": 1000}
        topics = [{"Topic": "t", "Partitions": [partition]}]
        consumer.connection.send("Fetch", 11, {"MaxWaitMs": 30_000, "MinBytes": 1, "Topics": topics})
        producer = Producer(c)
        values = [b"%d" % n for n in range(100)]
        producer.send("t", *values)
        wait("a write waits", lambda: log_end(c, "t"))
        move(c, "t", [1, 2])
        producer.flush()
        assert stored(c, "t") == values
        fetched = consumer.connection.answer("Fetch", 11)["Responses"][0]["Partitions"][0]
        assert fetched["ErrorCode"] == 0
        assert fetched["Records"]


def test_a_stalled_epoch_checkpoint_loses_no_record_of_a_new_idempotent_producer():
    with cluster_without_expiry() as c:
        c.create("t", [[1, 2, 3]])
        checkpoint = c.brokers[1].data / "t-0" / "leader-epoch-checkpoint.tmp"
        producer = Producer(c, {"enable.idempotence": True, "request.timeout.ms": 2000})
        values = [b"%d" % n for n in range(5)]
        with failing_calls(c.brokers[1], checkpoint, "fsync,fdatasync", "delay_enter=100s"):
            assert clients.reassign(c.brokers[2], "t", [1, 2]) == 0
            wait("the checkpoint is being written", checkpoint.exists)
            producer.send("t", *values)
            # The stall outlasts the first write's timeout.
            assert producer.client.flush(4) == len(values)
        producer.flush()
        assert stored(c, "t") == values


@pytest.mark.slow
def test_moving_followers_loses_repeats_and_reorders_nothing():
    settings = {
        "plain": {"retries": 0},
        "idempotent": {"enable.idempotence": True},
        "unacknowledged": {"acks": 0},
    }
    with cluster_without_expiry() as c:
        for topic, config in settings.items():
            c.create(topic, [[1, 2]], min_insync_replicas=2)
            producer = Producer(c, config)
            with repeating(lambda value, it=producer, topic=topic: it.send(topic, value)) as values:
                for follower in [3, 2] * 10:
                    move(c, topic, [1, follower])
            producer.flush()
            assert stored(c, topic, len(values)) == values, topic


@pytest.mark.slow
def test_coordinators_and_transactions_outlast_moved_followers():
    config = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
    topics = ["t", "__consumer_offsets", "__transaction_state"]
    with cluster_without_expiry(config) as c:
        c.create("t", [[1, 2]])
        consumer = confluent_kafka.Consumer({"bootstrap.servers": c.bootstrap, "group.id": "g"})
        # librdkafka can wait in send_offsets_to_transaction for minutes, despite its timeout, if it first has to
        # find the group's coordinator or connect to it. So that exists, and the producer connects to all brokers.
        consumer.committed([confluent_kafka.TopicPartition("t", 0)], 30)
        settings = {"transactional.id": "id", "retry.backoff.ms": 10, "enable.sparse.connections": False}
        producer = Producer(c, settings)
        producer.client.init_transactions(30)

        def transact(value):
            producer.client.begin_transaction()
            producer.send("t", value)
            offsets = [confluent_kafka.TopicPartition("t", 0, int(value))]
            producer.client.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
            producer.client.commit_transaction(30)

        with contextlib.closing(consumer), repeating(transact) as values:
            for topic in topics:
                move(c, topic, [1])
            before = len(values)
            wait("broker 1 coordinates", lambda: len(values) > before + 1)
            for follower in [3, 2] * 5:
                for topic in topics:
                    move(c, topic, [1, follower])
        assert stored(c, "t", len(values)) == values
        assert c.brokers[1].log().count("Loaded the coordinator") == 2


def test_a_new_replica_that_stops_copying_delays_no_write():
    with cluster_without_expiry({"replica.fetch.max.bytes": 1}, brokers=2) as c, Pipeline(c) as pipeline:
        c.create("t", [[1]])
        pipeline.send(*["t"] * 500)
        assert set(pipeline.codes(500)) == {0}
        slow_disk(c.brokers[2], 100)
        assert clients.reassign(c.brokers[1], "t", [1, 2]) == 0
        wait("some records are copied", lambda: log_end(c, "t", at=2) >= 3)
        c.brokers[2].pause()
        pipeline.send("t", timeout=1000)
        assert pipeline.codes(1) == [0]


def test_a_large_record_is_replicated_beside_a_busy_topic():
    with cluster_without_expiry(brokers=2) as c, Pipeline(c) as pipeline:
        for topic in ("busy", "large"):
            c.create(topic, [[1, 2]], min_insync_replicas=2, max_message_bytes=5_000_000)
        slow_disk(c.brokers[2], 200)
        producer = Producer(c, {"acks": 1})
        with repeating(lambda value: producer.send("busy", value)):
            wait("the follower is busy", lambda: log_end(c, "busy", at=2) > 50)
            pipeline.send("large", timeout=15_000, value=bytes(2_000_000))
            assert pipeline.codes(1) == [0]
        producer.flush()
