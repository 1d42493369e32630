"""Pipelined batches of an idempotent producer are written once, whatever happens before their retry."""

import clients
import confluent_kafka
import pytest
from cluster import NO_RETENTION, Cluster, eventually, probe


@pytest.fixture
def c():
    with Cluster("--brokers", "2", "--controllers", "1", config=NO_RETENTION) as running:
        yield running


def produce(broker, topic, sequence, value=b"v"):
    """Sends one batch of a fixed producer, with a timestamp of 2023. Returns the error code and offset."""
    batch = probe.codec.batch(1, pid=4711, pepoch=0, seq=sequence, value=value)
    data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": batch}]}]
    request = {"TransactionalId": None, "Acks": -1, "TimeoutMs": 20000, "TopicData": data}
    response = clients.ask(broker, "Produce", 8, request)["Responses"][0]["PartitionResponses"][0]
    return response["ErrorCode"], response["BaseOffset"]


def produce_when_led(*args, **kwargs):
    """As produce, but waits out UNKNOWN_TOPIC_OR_PARTITION and NOT_LEADER_OR_FOLLOWER."""

    def attempt():
        result = produce(*args, **kwargs)
        return result[0] not in (3, 6) and result

    return eventually("the broker leads the partition", attempt, 60)


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_the_last_five_batches_are_recognised_after_a_roll_and_a_restart(c, topic, end):
    broker = c.brokers[1]
    c.create(topic, [[1]], segment_bytes=1 << 20, retention_ms=-1)
    expected = [(0, offset) for offset in range(5)]
    assert [produce_when_led(broker, topic, n, b"v" * 250_000) for n in range(5)] == expected
    # The clean restart moves the recovery point into the second segment.
    for action in dict.fromkeys(["stop", end]):
        getattr(broker, action)()
        broker.start()
        broker.ready()
    assert [produce_when_led(broker, topic, n) for n in range(5)] == expected
    assert produce_when_led(broker, topic, 5) == (0, 5)


def test_a_producer_survives_a_leader_restart_with_batches_in_flight():
    # The session outlasts the writes, so that they are appended before the paused follower leaves the ISR.
    timers = {"broker.session.timeout.ms": 5000, "replica.lag.time.max.ms": 5000}
    with Cluster("--brokers", "2", "--controllers", "1", config=timers) as c:
        leader, follower = c.brokers[1], c.brokers[2]
        topic = c.create("pipelined", [[1, 2]], min_insync_replicas=2)
        producer = confluent_kafka.Producer(
            {"bootstrap.servers": leader.kafka, "enable.idempotence": True, "linger.ms": 0, "log_level": 0}
        )
        values, errors = [b"%d" % n for n in range(5)], []

        def send(n):
            producer.produce(topic, values[n], partition=0, on_delivery=lambda error, _: errors.append(error))

        send(0)
        assert producer.flush(30) == 0
        follower.pause()
        for n in range(1, 5):
            send(n)
            eventually("a batch is appended", lambda: c.state(topic, 0, 1)["log_end_offset"] > 1, 30)
        eventually("the ISR shrinks", lambda: c.partition(topic, at=1)["isr"] == [1], 30)
        leader.stop()
        leader.start()
        leader.ready()
        follower.go_on()

        assert producer.flush(90) == 0
        assert errors == [None] * 5
        assert clients.read_all(c.bootstrap, topic, count=5) == list(enumerate(values))
