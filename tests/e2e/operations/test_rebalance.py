"""Cordons, `minikafka cluster drain`, `balance` and `remove`, and kafka-cluster.sh."""

import json
import subprocess
from collections import Counter
from collections.abc import Iterator
from typing import Any

import barrier
import kafka_tools
import pytest
from clients import BROKER, TOPIC, ask, configure, produce_all, read_all, reassign
from cluster import BINARY, HTTP_ACCESS, Cluster, eventually
from config_support import covers, launch, restart, small_cluster
from error_codes import ErrorCode
from maintenance import stock_clients
from runner import minikafka

BAD_USAGE = 2
NOT_FOUND = 3
REFUSED = 6
BACKLOG = [bytes(10_000)] * 200
CONFIG = {
    "offsets.topic.num.partitions": 3,
    "offsets.topic.replication.factor": 1,
    "group.initial.rebalance.delay.ms": 0,
    "replica.fetch.max.bytes": 50_000,
}


@pytest.fixture
def c() -> Iterator[Cluster]:
    with small_cluster(CONFIG, brokers=4) as cluster:
        yield cluster


def command(c: Cluster, line: str) -> list[str]:
    return [str(BINARY), *line.split(), "--bootstrap-server", c.bootstrap]


def run(c: Cluster, line: str, code: int = 0) -> str:
    ran = minikafka(line, bootstrap=c.bootstrap, code=code)
    barrier.await_metadata(c)
    return ran.stdout if "-o json" in line else ran.output


def copied(c: Cluster, line: str) -> Any:
    return [json.loads(it) for it in run(c, f"cluster {line} -o json").splitlines()][-1]["new_replicas"]


def kill_midway(c: Cluster, line: str) -> None:
    with subprocess.Popen(command(c, f"cluster {line} -o json"), stdout=subprocess.PIPE) as process:
        try:
            assert any(json.loads(it)["event"] == "progress" for it in process.stdout or ())
        finally:
            process.kill()
    barrier.await_metadata(c)


def replicas(c: Cluster) -> set[tuple[str, int, int]]:
    partitions = ((topic["Name"], it) for topic in c.metadata()["Topics"] for it in topic["Partitions"])
    return {(name, it["PartitionIndex"], id) for name, it in partitions for id in it["ReplicaNodes"]}


def load(c: Cluster) -> Counter[int]:
    return Counter(id for _, _, id in replicas(c))


def is_cordoned(c: Cluster, id: int) -> Any:
    barrier.await_metadata(c)
    return ask(c.brokers[id], "DescribeLogDirs", 5, {"Topics": None})["Results"][0]["IsCordoned"]


def await_fenced(c: Cluster, id: int) -> None:
    eventually("it is fenced", lambda: all(it["NodeId"] != id for it in c.metadata()["Brokers"]), 30)
    barrier.await_metadata(c)


def throttles(c: Cluster) -> dict[tuple[str, str], str]:
    barrier.await_metadata(c)
    found = {}
    topics = [(1, TOPIC, it["Name"]) for it in c.metadata()["Topics"]]
    for id, kind, name in topics + [(id, BROKER, str(id)) for id in c.brokers]:
        resource = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}
        for it in ask(c.brokers[id], "DescribeConfigs", 4, {"Resources": [resource]})["Results"][0][
            "Configs"
        ]:
            if "throttled" in it["Name"] and it["Value"] != "":
                found[name, it["Name"]] = it["Value"]
    return found


@covers("cordoned.log.dirs")
@pytest.mark.slow
def test_a_cordoned_broker_gets_no_new_replicas(c: Cluster) -> None:
    c.create("old", [[4, 1]])
    for value in ("/elsewhere", "*,/elsewhere"):
        assert configure(c.brokers[4], BROKER, "4", cordoned_log_dirs=value)[0] == ErrorCode.INVALID_REQUEST
    path = ask(c.brokers[4], "DescribeLogDirs", 5, {"Topics": None})["Results"][0]["LogDir"]
    run(c, f"configs set --broker 4 cordoned.log.dirs={path}")
    assert [is_cordoned(c, id) for id in (3, 4)] == [False, True]
    create = "kafka-topics.sh --create --topic"
    run(c, f"{create} new --partitions 4 --replication-factor 3")
    run(c, "kafka-topics.sh --alter --topic old --partitions 5")
    assert load(c)[4] == 1
    assert "only 3 broker(s)" in run(c, f"{create} wide --replication-factor 4", 1)
    for line in (f"{create} manual --replica-assignment 1:4", "partition reassign new --replicas 4"):
        assert "includes broker 4, but all its log directories are cordoned" in run(c, line, 1)
    run(c, "partition reassign old -p 0 --replicas 1,4")
    run(c, "configs unset --broker 4 cordoned.log.dirs")
    assert not is_cordoned(c, 4)

    restart(c.brokers[4], {"cordoned.log.dirs": "*"})
    assert is_cordoned(c, 4)
    assert "broker 4 is cordoned" in run(c, "cluster balance --dry-run")
    assert "cordoned" not in run(c, "kafka-configs.sh --describe --broker 4")
    for override, expected in (("", False), (None, True)):
        assert configure(c.brokers[4], BROKER, "4", cordoned_log_dirs=override)[0] == 0
        assert is_cordoned(c, 4) == expected
    launch(c.brokers[4], {"cordoned.log.dirs": "/elsewhere"})
    assert c.brokers[4].gone() == BAD_USAGE
    assert "/elsewhere is not in log.dirs" in c.brokers[4].log()
    restart(c.brokers[4], {})
    run(c, f"{create} wide --replication-factor 4")


@pytest.mark.slow
def test_a_broker_is_drained_removed_and_added_again_under_load(c: Cluster) -> None:
    with stock_clients(c) as advance:
        run(c, "partition reassign __consumer_offsets --replicas 4")
        c.create("wide", [[4, n % 3 + 1] for n in range(11)])
        before = replicas(c)
        assert "there is no broker 9" in run(c, "cluster drain 9", NOT_FOUND)
        assert "orders-0 needs 3 broker(s)" in run(c, "cluster drain 3 4", REFUSED)
        assert "stop the broker" in run(c, "cluster remove 4", REFUSED)
        assert copied(c, "drain 4 --dry-run") == 14
        assert (replicas(c), is_cordoned(c, 4)) == (before, False)

        assert copied(c, "drain 4") == len(replicas(c) - before) == 14
        assert (load(c)[4], is_cordoned(c, 4)) == (0, True)
        advance()
        c.brokers[4].stop()
        await_fenced(c, 4)
        run(c, "cluster remove 4 --dry-run")
        assert "Removed broker 4." in run(c, "cluster remove 4")
        assert "not registered" in run(c, "cluster remove 4")
        run(c, "wait healthy")

        restart(c.brokers[4], {})
        assert is_cordoned(c, 4), "it has its old directory"
        run(c, "configs unset --broker 4 cordoned.log.dirs")
        assert not is_cordoned(c, 4)
        run(c, "cluster balance --replication-factor 3")
        assert sorted(load(c).values()) == [12, 13, 13, 13]
        leaders = Counter(it["LeaderId"] for topic in c.metadata()["Topics"] for it in topic["Partitions"])
        assert sorted(leaders.values()) == [4, 4, 4, 5]
        assert run(c, "cluster balance") == "Balanced: copied 0 replica(s) and elected 0 leader(s).\n"
        advance()


@pytest.mark.slow
def test_a_killed_drain_resumes_and_leaves_other_moves_and_throttles_alone(c: Cluster) -> None:
    c.create("t", [[4], [1], [2]], leader_replication_throttled_replicas="1:1")
    for partition in (0, 1):
        produce_all(c.bootstrap, "t", BACKLOG, partition, batch_size=50_000)
    run(c, "configs set --broker 1 leader.replication.throttled.rate=1")
    run(c, "configs set --broker 3 follower.replication.throttled.rate=90000000")
    run(c, "partition reassign t -p 1 --replicas 1,2 --no-wait")
    theirs = throttles(c)

    kill_midway(c, "drain 4 --throttle 1")
    assert throttles(c)["4", "leader.replication.throttled.rate"] == "1"
    assert copied(c, "drain 4 --throttle 80000000") == 0
    assert c.partition("t")["replicas"] == [3]
    assert len(read_all(c.bootstrap, "t")) == len(BACKLOG)
    assert throttles(c) == theirs
    assert "has no effect" not in c.brokers[4].log()
    assert run(c, "partition reassignments").startswith("t-1 to 1,2")


@pytest.mark.slow
def test_a_repeated_balance_clears_the_throttles_of_moves_that_have_ended(c: Cluster) -> None:
    c.create("t", [[1]], min_insync_replicas=2)
    produce_all(c.bootstrap, "t", BACKLOG, batch_size=50_000)
    assert "min.insync.replicas=1` avoids" in run(c, "cluster balance --replication-factor 3 --dry-run")
    kill_midway(c, "balance --replication-factor 3 --throttle 1000000")
    eventually("the move ends", lambda: run(c, "partition reassignments").startswith("No "), 60)
    assert throttles(c)
    assert copied(c, "balance --replication-factor 3") == 0
    assert throttles(c) == {}


@pytest.mark.slow
def test_a_dead_broker_is_removed_unless_it_has_the_only_copy(c: Cluster) -> None:
    c.create("t", [[4, 1], [1, 2]])
    c.create("solo", [[4]])
    c.brokers[4].kill()
    await_fenced(c, 4)
    assert "no leader to copy the records of solo-0" in run(c, "cluster remove 4", REFUSED)
    run(c, "kafka-topics.sh --delete --topic solo")
    assert "broker 4 is down and has a replica" in run(c, "cluster balance", REFUSED)
    # This move can never end.
    run(c, "partition reassign t -p 1 --replicas 1,4 --no-wait")
    run(c, "cluster remove 4 --throttle 1000000")
    assert load(c) == {1: 2, 2: 1, 3: 1}
    run(c, "wait healthy")


@pytest.mark.slow
def test_a_drain_keeps_replicas_in_different_racks(c: Cluster) -> None:
    for id, rack in zip(c.brokers, "aabb", strict=True):
        restart(c.brokers[id], {"broker.rack": rack})
    c.create("t", [[1, 4]] * 4)
    assert copied(c, "drain 4") == 4
    assert load(c) == {1: 4, 3: 4}
    assert copied(c, "balance") == 2
    assert load(c) == {1: 2, 2: 2, 3: 4}


@pytest.mark.slow
def test_both_cluster_tools_unregister_a_broker_with_replicas(c: Cluster) -> None:
    c.create("t", [[1, 3], [1, 4]])
    for id in (3, 4):
        c.brokers[id].stop()
    assert run(c, "kafka-cluster.sh unregister --id 3") == "Broker 3 is no longer registered.\n"
    ran = kafka_tools.tool("kafka-cluster.sh", "unregister", "-b", c.brokers[1].kafka, "--id", "4")
    assert ran.stdout == "Broker 4 is no longer registered.\n"
    assert copied(c, "drain 3 4") == 2
    run(c, "wait healthy")


@pytest.mark.slow
def test_a_drain_does_not_overlook_a_topic_that_acls_hide() -> None:
    acls = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    with small_cluster(acls | HTTP_ACCESS, brokers=2) as c:
        c.create("secret", [[2]])
        run(c, "kafka-acls.sh --add --allow-principal User:other --topic secret")
        assert "still has a replica of secret" in run(c, "cluster drain 2", REFUSED)


def test_a_drain_warns_before_it_gives_up_a_rack(c: Cluster) -> None:
    c.create("orders", [[1, 4]])
    for id, rack in [(1, "a"), (2, "a"), (4, "b")]:
        restart(c.brokers[id], {"broker.rack": rack})
    assert "broker 3 has no broker.rack" in run(c, "cluster drain 4 --dry-run")
    restart(c.brokers[3], {"broker.rack": "b"})
    assert "warning" not in run(c, "cluster drain 4 --dry-run")

    c.brokers[3].stop()
    await_fenced(c, 3)
    [warning] = json.loads(run(c, "cluster drain 4 --dry-run -o json"))["warnings"]
    assert "orders-0, end up in fewer racks" in warning and "start or uncordon broker 3" in warning
    assert warning in run(c, "cluster drain 4")


@pytest.mark.mostly_slow
@pytest.mark.parametrize("cordon", [None, "*", ""], ids=["none", "cordoned", "overridden"])
def test_a_drain_that_another_has_overtaken_leaves_the_cordon_as_it_was(
    c: Cluster, cordon: str | None
) -> None:
    c.create("orders", [[1, 2, 3]])
    # A move to a stopped broker holds the drain between its check and its plan.
    c.create("moving", [[3]])
    if cordon is not None:
        restart(c.brokers[3], {"cordoned.log.dirs": "*"})
        run(c, f"configs set --broker 3 cordoned.log.dirs={cordon}")
    c.brokers[2].stop()
    await_fenced(c, 2)
    assert reassign(c.brokers[1], "moving", [2]) == 0
    with subprocess.Popen(command(c, "cluster drain 3 -o json"), stdout=subprocess.PIPE) as drain:
        try:
            assert any(json.loads(it)["event"] == "waiting" for it in drain.stdout or ())
            run(c, "configs set --broker 4 cordoned.log.dirs=*")
            c.brokers[2].start()
            assert drain.wait(60) == REFUSED
        finally:
            drain.kill()
    assert is_cordoned(c, 3) == bool(cordon)
