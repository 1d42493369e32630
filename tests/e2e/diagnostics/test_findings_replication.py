"""`explain TOPIC` says what a missing, throttled or unsteady follower does to a partition."""

import barrier
import pytest
from clients import BROKER, configure, read_all
from cluster import Cluster, eventually
from findings import (
    SINGLE_REPLICAS,
    await_listed,
    await_no_problem,
    await_problem,
    producer,
    repeating,
    send,
)
from runner import minikafka


def await_isr(c, *brokers):
    eventually(
        f"the ISR is {brokers}", lambda: c.partition("orders", at=1)["isr"] == list(brokers), 60, every=0.1
    )


def test_records_with_acks_1_stay_invisible():
    with Cluster("--brokers=2", "--controllers=1", config=SINGLE_REPLICAS) as c:
        leader = c.brokers[1].kafka
        c.create("orders", [[1, 2]], min_insync_replicas=2)
        c.brokers[2].stop()
        await_isr(c, 1)
        assert not send(producer(leader, acks=1), "orders", count=10)
        assert read_all(leader, "orders") == []

        words = "10 records", "until the ISR has 2 members", "min.insync.replicas"
        await_problem(leader, "orders --acks 1", "records_invisible", *words, "still succeed")
        await_problem(leader, "orders", "isr_too_small", "min.insync.replicas")
        await_listed(leader, "orders", "records_invisible", *words)
        assert "10 records above its high watermark" in minikafka("explain orders", bootstrap=leader).stdout

        c.heal()
        assert len(read_all(leader, "orders", count=10)) == 10
        await_no_problem(leader, "orders")


@pytest.mark.slow
def test_a_throttled_replica_never_catches_up():
    """The follower in the ISR takes 100 of the leader's 150 kB/s, which leaves too little for the other."""
    config = SINGLE_REPLICAS | {"replica.fetch.max.bytes": 50_000}
    with Cluster("--brokers=3", "--controllers=1", config=config) as c:
        leader = c.brokers[1]
        c.create("orders", [[1, 2, 3]], leader_replication_throttled_replicas="*")
        assert configure(leader, BROKER, "1", leader_replication_throttled_rate=150_000) == (0, None)
        client = producer(leader.kafka, acks=1, batch_size=25_000)

        def write():
            return send(client, "orders", bytes(1000), count=50)

        with repeating(write, every=0.45):
            c.brokers[3].stop()
            await_isr(c, 1, 2)
            assert not send(client, "orders", bytes(1000), count=2000)
            c.brokers[3].start()
            c.brokers[3].ready()

            words = "is falling behind", "leader.replication.throttled.rate=150000", "its lag has grown"
            await_problem(leader.kafka, "orders", "replica_falling_behind", *words, within=120)

            assert configure(leader, BROKER, "1", leader_replication_throttled_rate=None) == (0, None)
            await_isr(c, 1, 2, 3)
        await_no_problem(leader.kafka, "orders")


@pytest.mark.slow
@pytest.mark.short_timers
def test_the_isr_flaps(timers):
    with Cluster("--brokers=2", "--controllers=1", config=SINGLE_REPLICAS, timers=timers) as c:
        c.create("orders", [[1, 2]])
        assert not send(producer(c.bootstrap), "orders")
        for _ in range(4):
            c.brokers[2].pause()
            await_isr(c, 1)
            c.brokers[2].go_on()
            barrier.await_replicas(c, "orders", in_sync=True)

        words = "Broker 2 has left the ISR of orders-0", "times", "replica.lag.time.max.ms"
        await_problem(c.bootstrap, "orders", "isr_flapping", *words)
