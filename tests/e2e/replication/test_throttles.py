"""Replication throttles hold their rate, and delay neither in-sync replicas nor producers."""

import time

import pytest
from clients import BROKER, TOPIC, ask, configure, produce_all
from cluster import eventually
from config_support import Log, covers, small_cluster, wait

SIDES = ["leader", "follower"]
RATE = 1_000_000


@pytest.fixture
def c():
    config = {
        "replica.fetch.max.bytes": 100_000,
        "num.replica.fetchers": 2,
        "replica.lag.time.max.ms": 600_000,
    }
    with small_cluster(config, brokers=3) as cluster:
        yield cluster


def throttled_log(c, side, rate, replicas, partitions, kilobytes):
    log = Log(c, {f"{side}.replication.throttled.replicas": "*"}, replicas, partitions)
    for partition in range(partitions):
        produce_all(c.bootstrap, log.name, [bytes(10_000)] * (kilobytes // 10), partition, batch_size=32_000)
    set_rate(c, side, rate)
    return log


def set_rate(c, side, rate):
    assert configure(c.brokers[1], BROKER, "", **{f"{side}.replication.throttled.rate": rate}) == (0, None)


def move(log, targets):
    partitions = [{"PartitionIndex": index, "Replicas": it} for index, it in enumerate(targets)]
    request = {"TimeoutMs": 20000, "Topics": [{"Name": log.name, "Partitions": partitions}]}
    response = ask(log.broker, "AlterPartitionReassignments", 0, request)
    assert not any(it["ErrorCode"] for it in response["Responses"][0]["Partitions"])


def size(log, *brokers):
    files = (f for it in brokers for f in log.cluster.brokers[it].data.glob(f"{log.name}-*/*.log"))
    return sum(file.stat().st_size for file in files)


@covers(*(f"{side}.replication.throttled.{key}" for side in SIDES for key in ("rate", "replicas")))
@pytest.mark.mostly_slow
@pytest.mark.parametrize("side", SIDES)
def test_all_streams_of_a_broker_share_the_rate(c, side):
    log = throttled_log(c, side, RATE, (1,), partitions=6, kilobytes=1000)
    total = size(log, 1)
    started = time.monotonic()
    move(log, [[1, 2], [1, 3 if side == "leader" else 2]] * 3)
    samples = []

    def copied():
        samples.append((size(log, 2, 3), time.monotonic()))
        return samples[-1][0]

    eventually("the copy is complete", lambda: samples[-1][0] == total, 10, progress=copied)
    assert total / (time.monotonic() - started) < 1.1 * RATE
    # A busy machine can only lower the rate, so the best second counts.
    assert (
        max((b[0] - a[0]) / (b[1] - a[1]) for a, b in zip(samples, samples[20:], strict=False)) > 0.9 * RATE
    )
    wait("the replicas are in sync", lambda: all(len(log.state(partition=p)["isr"]) == 2 for p in range(6)))


def test_small_batches_get_as_much_of_a_leaders_rate_as_large_ones():
    def copied(partition):
        return sum(it.stat().st_size for it in c.brokers[2].data.glob(f"{log.name}-{partition}/*.log"))

    with small_cluster({"num.replica.fetchers": 1}, brokers=2) as c:
        log = Log(c, {"leader.replication.throttled.replicas": "*"}, partitions=2)
        produce_all(c.bootstrap, log.name, [bytes(200_000)] * 10, 0, batch_size=1)
        produce_all(c.bootstrap, log.name, [bytes(10_000)] * 200, 1, batch_size=1)
        # The bucket holds a quarter of a large batch.
        set_rate(c, "leader", 200_000)
        move(log, [[1, 2]] * 2)
        wait("four large batches are copied", lambda: copied(0) > 800_000)
        assert copied(1) > 350_000


@pytest.mark.mostly_slow
@pytest.mark.parametrize("lifted", ["rate", "replicas"])
@pytest.mark.parametrize("side", SIDES)
def test_a_starved_replica_delays_nothing_else_and_resumes_when_the_throttle_is_lifted(c, side, lifted):
    log = throttled_log(c, side, 1, (1, 2), partitions=1, kilobytes=500)
    move(log, [[1, 2, 3]])
    wait("the copy has begun", lambda: size(log, 3))
    for _ in range(5):
        log.append(acks=-1)
    other = Log(c)
    other.append()
    move(other, [[1, 3]])
    wait("a topic that is not listed has moved", lambda: other.state()["isr"] == [1, 3])
    assert size(log, 3) <= 100_000
    if lifted == "rate":
        set_rate(c, side, None)
    else:
        configure(log.broker, TOPIC, log.name, **{f"{side}.replication.throttled.replicas": None})
    wait("the replica is in sync", lambda: log.state()["isr"] == [1, 2, 3])


def test_a_restarted_follower_that_waits_for_its_throttle_delays_no_write(c):
    log = throttled_log(c, "follower", 0, (1, 2, 3), partitions=1, kilobytes=10)
    c.brokers[3].stop()
    log.append(acks=-1)
    c.brokers[3].start()
    c.brokers[3].ready()
    wait("the leader sees it unfenced", lambda: len(c.metadata(log.name, 1)["Brokers"]) == 3)
    for _ in range(5):
        log.append(acks=-1)
    assert log.state()["isr"] == [1, 2]
    set_rate(c, "follower", None)
    wait("the replica is in sync", lambda: log.state()["isr"] == [1, 2, 3])


@pytest.mark.parametrize("rate", ["-1", "fast"])
def test_an_invalid_rate_is_rejected(c, rate):
    code, message = configure(c.brokers[1], BROKER, "1", leader_replication_throttled_rate=rate)
    assert code and f"Invalid value {rate}" in message
