"""What an operator changes while the cluster runs: min ISR under load, leaders, replicas, partitions, fetcher threads, eligible leaders."""
import pathlib, threading

import clients
from clients import BROKER, TOPIC, ask, configure, described, elect, reassign
import pytest
from cluster import LAB, Cluster, eventually
from config_support import covers
from sharing import cluster_fixtures, on_shared_cluster

SESSION = LAB["broker.session.timeout.ms"] / 1000
c, shared_cluster = cluster_fixtures(lambda timers: Cluster(timers=timers))


@on_shared_cluster
def test_bad_values_change_nothing(c, topic):
    c.create(topic, [[1, 2, 3]], retention_ms=5000)
    code, text = configure(c.brokers[1], TOPIC, topic, retention_ms=6000, min_insync_replicas=0)
    assert (code, text) == (40, "Invalid value 0 for configuration min.insync.replicas: Value must be at least 1")
    resource = {"ResourceType": TOPIC, "ResourceName": topic, "ConfigurationKeys": ["retention.ms"]}
    described = ask(c.brokers[1], "DescribeConfigs", 4, {"Resources": [resource], "IncludeSynonyms": False, "IncludeDocumentation": False})
    assert described["Results"][0]["Configs"][0]["Value"] == "5000", "nothing half applied"


@on_shared_cluster
def test_max_message_bytes_takes_effect(c, topic):
    c.create(topic, [[1, 2, 3]])
    raw = clients.Raw(c.brokers[1])
    assert raw.produce(topic, b"x" * 5000)[0] == 0
    assert configure(c.brokers[1], TOPIC, topic, max_message_bytes=1000) == (0, None)
    eventually("a large record is refused", lambda: raw.produce(topic, b"x" * 5000)[0] == 10, 20)
    assert raw.produce(topic, b"small")[0] == 0


def test_preferred_election_gives_leadership_back(c, topic):
    c.create(topic, [[2, 3, 1]], min_insync_replicas=2)
    assert elect(c.brokers[1], topic) == 84, "the preferred replica leads"
    c.brokers[2].stop()
    eventually("broker 3 leads", lambda: c.partition(topic, at=1)["leader"] == 3, SESSION + 5)
    assert elect(c.brokers[1], topic) == 80, "the preferred replica is away"
    c.brokers[2].start()
    eventually("broker 2 is in the ISR", lambda: 2 in c.partition(topic, at=1)["isr"], SESSION + 15)
    assert c.partition(topic, at=1)["leader"] == 3
    assert elect(c.brokers[1], topic) == 0
    eventually("broker 2 leads", lambda: c.partition(topic, at=1)["leader"] == 2, 20)
    assert elect(c.brokers[3], topic, unclean=True) == 84, "there is a leader"


def quorum_term(c):
    return max(it.get("/v1/state")["raft"]["term"] for it in c.controllers.values())


def ongoing(node):
    return ask(node, "ListPartitionReassignments", 0, {"TimeoutMs": 10000, "Topics": None})["Topics"]


@on_shared_cluster
def test_reassignment_moves_a_replica_with_its_records(c, topic):
    c.create(topic, [[1, 2]])
    values = [b"%d" % n for n in range(5000)]
    clients.produce_all(c.bootstrap, topic, values, acks="all")
    assert reassign(c.brokers[2], topic, [3, 1]) == 0
    eventually("the reassignment is complete", lambda: not ongoing(c.brokers[1]), 20)
    eventually("broker 3 holds it and broker 2 does not", lambda: c.partition(topic)["replicas"] == [3, 1] and sorted(c.partition(topic)["isr"]) == [1, 3], 20)
    assert c.partition(topic)["leader"] == 1
    term = quorum_term(c)
    code = elect(c.brokers[1], topic)
    repeated_at_a_new_controller = code == 84 and quorum_term(c) > term
    assert code == 0 or repeated_at_a_new_controller, "the new preferred replica can lead"
    eventually("broker 3 leads", lambda: c.partition(topic)["leader"] == 3, 20)
    assert [v for _, v in clients.read_all(c.bootstrap, topic)] == values
    folder = pathlib.Path(f"{topic}-0")
    assert (c.brokers[3].data / folder).is_dir()
    eventually("broker 2 has set its folder aside", lambda: not (c.brokers[2].data / folder).exists(), 20)


def test_a_reassignment_to_a_dead_broker_waits_and_can_be_cancelled(c, topic):
    c.create(topic, [[1, 2]])
    c.brokers[3].stop()
    assert reassign(c.brokers[1], topic, [1, 3]) == 0
    [moving] = ongoing(c.brokers[2])
    assert moving["Partitions"] == [{"PartitionIndex": 0, "Replicas": [1, 3, 2], "AddingReplicas": [3], "RemovingReplicas": [2]}]
    assert reassign(c.brokers[1], topic, None) == 0
    assert ongoing(c.brokers[2]) == []
    assert reassign(c.brokers[1], topic, None) == 85


@on_shared_cluster
def test_partitions_are_added_and_take_records(c, topic):
    c.create(topic, [[1, 2, 3]])
    grow = lambda count, lists: ask(c.brokers[2], "CreatePartitions", 3, {"Topics": [{"Name": topic, "Count": count, "Assignments": lists and [{"BrokerIds": ids} for ids in lists]}],
                                                                          "TimeoutMs": 10000, "ValidateOnly": False})["Results"][0]["ErrorCode"]
    assert (grow(2, [[3, 2, 1]]), grow(5, None), grow(5, None)) == (0, 0, 37)
    eventually("all partitions are led", lambda: [c.partition(topic, p)["leader"] > 0 for p in range(5)] == [True] * 5, 20)
    assert c.partition(topic, 1)["replicas"] == [3, 2, 1]
    clients.produce_all(c.bootstrap, topic, [b"new"], partition=4, acks="all")
    assert [v for _, v in clients.read_all(c.bootstrap, topic, partition=4)] == [b"new"]


def fetchers(node):
    """Names of the fetcher threads, as the operating system has them."""
    return sorted(name for name in node.threads().values() if name.startswith("fetcher-"))


@covers("num.replica.fetchers")
def test_num_replica_fetchers_changes_live(c, topic):
    c.create(topic, [[1, 2, 3]] * 4)
    eventually("one thread for each source", lambda: "fetcher-1-0" in fetchers(c.brokers[2]) and "fetcher-1-1" not in fetchers(c.brokers[2]), 20)
    code, text = configure(c.brokers[2], BROKER, "2", num_replica_fetchers=9)
    assert code == 42 and "should not be greater than double the current value 1" in text, text
    assert configure(c.brokers[2], BROKER, "2", num_replica_fetchers=2) == (0, None)
    eventually("a second thread on broker 2", lambda: "fetcher-1-1" in fetchers(c.brokers[2]), 20)
    assert "fetcher-1-1" not in fetchers(c.brokers[3]), "it was broker 2's own value"
    clients.produce_all(c.bootstrap, topic, [b"a"] * 100, partition=3, acks="all")
    assert configure(c.brokers[1], BROKER, "", num_replica_fetchers=2) == (0, None)
    eventually("a second thread on broker 3", lambda: "fetcher-1-1" in fetchers(c.brokers[3]), 20)
    assert configure(c.brokers[1], BROKER, "", num_replica_fetchers=None) == (0, None)
    assert configure(c.brokers[2], BROKER, "2", num_replica_fetchers=None) == (0, None)
    eventually("one thread again", lambda: "fetcher-1-1" not in fetchers(c.brokers[2]) + fetchers(c.brokers[3]), 20)


@pytest.mark.short_timers
def test_sole_replica_killed_or_stopped(c, topic):
    """One replica: while it is away the ISR is empty and it is eligible; killed, it is the last known leader and comes back uncleanly."""
    c.create(topic, [[3]])
    clients.produce_all(c.bootstrap, topic, [b"kept"], acks="all")
    away = {"leader": -1, "isr": [], "elr": [3], "last": [3]}
    c.brokers[3].stop()
    eventually("it is eligible", lambda: described(c.brokers[1], topic) == away, SESSION + 5)
    c.brokers[3].start()
    eventually("it leads", lambda: described(c.brokers[1], topic) == {"leader": 3, "isr": [3], "elr": [], "last": []}, SESSION + 15)
    c.brokers[3].kill()
    eventually("it is eligible", lambda: described(c.brokers[1], topic) == away, SESSION * 2 + 5)
    c.brokers[3].start()
    eventually("it leads", lambda: described(c.brokers[1], topic) == {"leader": 3, "isr": [3], "elr": [], "last": []}, SESSION + 15)
    assert [v for _, v in clients.read_all(c.bootstrap, topic)] == [b"kept"]
    elections = [e for n in c.controllers.values() for e in c.kinds(n) if e.get("kind") == "election" and e.get("topic") == topic and e.get("to") == 3]
    assert {e["unclean"] for e in elections} == {False, True}, elections


def test_periodic_tasks_of_the_controller(topic):
    """Leadership goes back to preferred replicas by itself, and a topic that allows it gets an unclean leader without anybody's return."""
    quick = {"leader.imbalance.check.interval.seconds": 1, "unclean.leader.election.interval.ms": 1000}
    with Cluster(config=quick) as c:
        c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
        c.brokers[1].stop()
        eventually("broker 2 leads", lambda: c.partition(topic, at=2)["leader"] == 2, SESSION + 5)
        c.brokers[1].start()
        eventually("broker 1 leads again by itself", lambda: c.partition(topic, at=2)["leader"] == 1, SESSION + 20)
        for broker in (3, 1):
            c.brokers[broker].stop()
        eventually("broker 2 is alone", lambda: described(c.brokers[2], topic)["isr"] == [2], SESSION + 5)
        c.brokers[2].stop()
        c.brokers[3].start()
        c.brokers[3].ready()
        assert described(c.brokers[3], topic)["leader"] == -1, "broker 3 is not eligible"
        assert configure(c.brokers[3], TOPIC, topic, unclean_leader_election_enable="true") == (0, None)
        eventually("broker 3 leads uncleanly", lambda: described(c.brokers[3], topic)["leader"] == 3, 10)


def test_retention_and_flush_change_live(topic):
    """Old segments go once the cluster's retention is lowered, and logs are synced once somebody asks for it."""
    # Without an interval of its own a log is synced as often as the scheduler looks.
    quick = {"log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 100, "log.flush.scheduler.interval.ms": 100, "log.flush.interval.ms": 3_600_000,
             "log.flush.offset.checkpoint.interval.ms": 200, "log.segment.bytes": 1 << 20}
    with Cluster(config=quick) as c:
        c.create(topic, [[1, 2, 3]])
        clients.produce_all(c.bootstrap, topic, [b"x" * 100_000] * 25, acks="all", linger_ms=0, batch_num_messages=1)
        assert c.state(topic, 0, 1)["log_start_offset"] == 0
        synced = lambda: [line.split()[2] for line in (c.brokers[1].data / "recovery-point-offset-checkpoint").read_text().splitlines() if line.startswith(topic)]
        assert int(eventually("the recovery points are written down", synced, 5)[0]) < 25, "the newest segment is left to the operating system"
        assert configure(c.brokers[2], BROKER, "", log_flush_interval_ms=100) == (0, None)
        eventually("everything is synced", lambda: synced() == ["25"], 20)
        assert configure(c.brokers[2], BROKER, "", log_retention_ms=1) == (0, None)
        eventually("old segments are gone everywhere", lambda: all(c.state(topic, 0, b)["log_start_offset"] > 0 for b in (1, 2, 3)), 20)
