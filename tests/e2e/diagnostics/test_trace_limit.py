"""A broker keeps only its last steps of traced writes, also if it never appends one as a leader."""

import pytest
from cluster import Cluster, eventually
from findings import producer, send

MAX_STEPS = 8192
FIRST, FILLER = "1" * 32, "2" * 32


def write(c, topic, trace, count, **config):
    """Sends each record as a traced batch of its own, and returns the errors."""
    # A leader follows only 256 batches at once, so fewer are in flight.
    client = producer(c.bootstrap, batch_num_messages=1, max_in_flight=50, linger_ms=0, retries=0, **config)
    return send(client, topic, count=count, partition=0, headers={"traceparent": f"00-{trace}-{'3' * 16}-01"})


def count_steps(broker, trace):
    steps = broker.get(f"/v1/trace?id={trace}")["steps"]
    return sum(step["node"] == f"broker {broker.id}" for step in steps)


@pytest.mark.slow
def test_a_follower_forgets_old_steps(topic):
    with Cluster("--brokers=2", "--controllers=1") as c:
        c.create(topic, [[1, 2]], min_insync_replicas=2)
        assert not write(c, topic, FIRST, 1)
        eventually("the follower has its step", lambda: count_steps(c.brokers[2], FIRST) == 1, 30)

        assert not write(c, topic, FILLER, MAX_STEPS + 100)
        assert count_steps(c.brokers[2], FIRST) == 0


def test_a_leader_that_refuses_every_write_forgets_old_steps(topic):
    with Cluster("--brokers=2", "--controllers=1") as c:
        c.create(topic, [[1, 2]], min_insync_replicas=2)
        c.brokers[2].stop()
        eventually("the ISR is too small", lambda: c.state(topic, 0, 1)["isr"] == [1], 30)
        assert write(c, topic, FIRST, 1) == {"NOT_ENOUGH_REPLICAS"}
        assert count_steps(c.brokers[1], FIRST) == 2

        assert write(c, topic, FILLER, MAX_STEPS // 2) == {"NOT_ENOUGH_REPLICAS"}
        assert count_steps(c.brokers[1], FIRST) == 0
