"""A KIP-848 member gets its assignment although it gave up on the heartbeat whose response carried it.

librdkafka waits for one heartbeat interval, and then repeats the request without asking for the assignment.
"""

import contextlib
import logging
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import pytest
from any_cluster import AnyCluster
from clients import ask
from group_support import OFFSETS
from waiting import eventually

pytestmark = pytest.mark.slow

CONFIG = {
    "group.consumer.heartbeat.interval.ms": 200,
    "group.consumer.min.heartbeat.interval.ms": 200,
    "group.consumer.assignment.interval.ms": 0,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 2,
    # An error would make the client ask for its assignment, and an expired session would free partitions.
    "offsets.commit.timeout.ms": 120_000,
    "group.consumer.session.timeout.ms": 120_000,
    "group.consumer.max.session.timeout.ms": 120_000,
}
JOIN = {"RebalanceTimeoutMs": 300_000, "SubscribedTopicNames": ["t"], "TopicPartitions": []}


class Pair:
    """A group of two on a topic of two partitions: librdkafka, and a member whose heartbeats the test sends."""

    def __init__(self, cluster, consumer, caplog):
        self.cluster, self.consumer, self.caplog = cluster, consumer, caplog
        cluster.create("t", [[1], [2]])
        eventually("the coordinator has loaded", self.find_coordinator, 60)
        cluster.await_health(OFFSETS)

    def find_coordinator(self):
        found = ask(self.cluster.brokers[1], "FindCoordinator", 3, {"Key": "g"})["NodeId"]
        self.coordinator, self.follower = self.cluster.brokers[found], self.cluster.brokers[3 - found]
        return ask(self.coordinator, "OffsetFetch", 7, {"GroupId": "g", "Topics": None})["ErrorCode"] == 0

    def beat(self, epoch, **fields):
        request = {"GroupId": "g", "MemberId": "other", "MemberEpoch": epoch, **fields}
        response = ask(self.coordinator, "ConsumerGroupHeartbeat", 1, request)
        assert response["ErrorCode"] == 0, response
        return response

    def poll(self):
        """Returns how many partitions librdkafka has."""
        self.consumer.poll(0.1)
        return len(self.consumer.assignment())

    def beat_while_replication_stalls(self, epoch, **fields):
        """The coordinator holds its responses back, until librdkafka has given up on two."""

        def has_timed_out():
            self.poll()
            return self.caplog.text.count("Timed out ConsumerGroupHeartbeatRequest") >= 2

        with ThreadPoolExecutor() as pool, self.follower.stopped_fetchers():
            self.caplog.clear()
            response = pool.submit(self.beat, epoch, **fields)
            eventually("heartbeats time out", has_timed_out, 25)
        response.result()


@pytest.fixture
def pair(tmp_path, caplog):
    caplog.set_level(logging.DEBUG, "librdkafka")
    with AnyCluster(tmp_path, brokers=2, controllers=1, config=CONFIG) as cluster:
        config = {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "g",
            "group.protocol": "consumer",
            "enable.auto.commit": False,
            "group.remote.assignor": "range",
            "debug": "cgrp",
            "logger": logging.getLogger("librdkafka"),
        }
        with contextlib.closing(confluent_kafka.Consumer(config)) as consumer:
            yield Pair(cluster, consumer, caplog)


def test_a_member_that_missed_a_revocation_gives_up_the_partition(pair):
    pair.consumer.subscribe(["t"])
    eventually("it has both partitions", lambda: pair.poll() == 2, 60)
    pair.beat_while_replication_stalls(0, **JOIN)
    eventually("it keeps one", lambda: pair.poll() == 1, 60)


def test_a_member_that_missed_a_free_partition_gets_it(pair):
    epoch = pair.beat(0, **JOIN)["MemberEpoch"]
    # Until librdkafka has a partition, each of its heartbeats asks for the assignment.
    pair.cluster.create("own", [[1]])
    pair.consumer.subscribe(["t", "own"])

    def has_acknowledged():
        pair.poll()
        return "Target assignment acked" in pair.caplog.text

    eventually("it has its own topic", has_acknowledged, 60)
    kept = pair.beat(epoch)["Assignment"]["TopicPartitions"]
    pair.beat_while_replication_stalls(epoch, TopicPartitions=kept)
    eventually("it has the free partition too", lambda: pair.poll() == 2, 60)
