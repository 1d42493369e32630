"""Replication goes on where it was after a change of fetcher threads, and after a restart during a move."""

import pytest
from clients import BROKER, TOPIC, configure, reassign
from cluster import Cluster, eventually
from config_support import Log, small_cluster, wait
from stored_batches import stored

PARTITIONS = 32
CONNECT_DELAY_MS = 8000


def test_every_partition_is_fetched_after_its_thread_changes_during_a_reconnection():
    timers = {"broker.session.timeout.ms": 60_000, "broker.heartbeat.interval.ms": 200}
    config = {"num.replica.fetchers": 4, "replica.fetch.backoff.ms": 50}
    with Cluster("--lab", "--brokers=2", "--controllers=1", timers=timers, config=config) as c:
        follower = c.brokers[2]
        log = Log(c, replicas=(1, 2), partitions=PARTITIONS)

        def threads(reason):
            """In the order of their first such event."""
            events = c.kinds(follower)[seen:]
            return list(dict.fromkeys(it["fetcher"] for it in events if reason in it.get("reason", "")))

        # The four threads lose their streams, and then take so long to connect that four new ones overtake them.
        seen = len(c.kinds(follower))
        fault = {"kind": "replication", "direction": "out", "for_ms": 600_000}
        drop = follower.post("/v1/faults", fault | {"action": "drop"})
        wait("the streams are lost", lambda: len(threads("lost the stream")) == 4)
        old = set(threads("lost the stream"))
        follower.post("/v1/faults", fault | {"action": "delay", "delay_ms": CONNECT_DELAY_MS})
        follower.post(f"/v1/faults?id={drop['id']}", {}, "DELETE")
        wait("all four are connecting", lambda: follower.faults()[0]["bitten"] >= 4)
        follower.post("/v1/faults", {}, "DELETE")
        assert configure(follower, BROKER, "2", num_replica_fetchers=8) == (0, None)
        wait("all have connected", lambda: len(threads("opened a stream")) == 8)
        assert set(threads("opened a stream")[4:]) == old, "the new threads did not overtake the old ones"

        # A thread learns that its generation is stale only from a response.
        for partition in [*range(PARTITIONS)] * 2:
            log.append(acks=-1, partition=partition)
        assert {tuple(it["IsrNodes"]) for it in c.metadata(log.name)["Topics"][0]["Partitions"]} == {(1, 2)}


@pytest.fixture
def moving():
    """A compacted log with gaps, of which a throttle lets broker 2 copy only the start."""
    with small_cluster({"log.cleaner.backoff.ms": 20, "replica.fetch.max.bytes": 10_000}, brokers=2) as c:
        config = {"cleanup.policy": "compact", "max.compaction.lag.ms": 1, "delete.retention.ms": 1}
        log = Log(c, config | {"follower.replication.throttled.replicas": "*"})
        for key in range(40):
            for _ in range(2):
                log.append(key=b"%d" % key, value=bytes(10_000), age=1000)
        wait("every second record is left", lambda: len(stored(log)) == 40)

        assert configure(log.broker, BROKER, "", **{"follower.replication.throttled.rate": 1000}) == (0, None)
        assert reassign(log.broker, log.name, [1, 2]) == 0
        wait("the copy has begun", lambda: log.state(2).get("log_end_offset", 0) > 0)
        yield log


def checkpoint(log):
    return log.cluster.brokers[2].data / f"{log.name}-0" / "minikafka-assignment-checkpoint"


def finish(log):
    """Completes the move, and returns whether broker 2 has started its copy again."""
    c = log.cluster
    c.brokers[2].start()
    assert configure(log.broker, TOPIC, log.name, follower_replication_throttled_replicas=None) == (0, None)
    eventually("the move is complete", lambda: c.partition(log.name)["isr"] == [1, 2], 60)
    return any(it["kind"] == "started_anew" for it in c.kinds(c.brokers[2]))


@pytest.mark.mostly_slow
@pytest.mark.parametrize("event", ["stop", "early stop", "kill", "leader restarts too"])
def test_a_restart_during_a_move_keeps_the_copy(moving, event):
    node = moving.cluster.brokers[2]
    if event in ("early stop", "kill"):
        wait("the assignment is stored", checkpoint(moving).exists)
    if event == "early stop":
        # As if the stop came before the first periodic write.
        checkpoint(moving).unlink()
    if event == "kill":
        node.kill()
    else:
        node.stop()
    if event == "leader restarts too":
        moving.broker.stop()
        moving.broker.start()
        moving.broker.ready()
    assert not finish(moving)


@pytest.mark.mostly_slow
@pytest.mark.parametrize("event", ["moved away and back", "no checkpoint"])
def test_a_copy_that_may_predate_the_move_is_discarded(moving, event):
    wait("the assignment is stored", checkpoint(moving).exists)
    moving.cluster.brokers[2].stop()
    if event == "no checkpoint":
        checkpoint(moving).unlink()
    else:
        assert reassign(moving.broker, moving.name, None) == 0
        assert reassign(moving.broker, moving.name, [1, 2]) == 0
    assert finish(moving)
