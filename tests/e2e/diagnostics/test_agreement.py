"""The lab, `explain`, `health` and `wait healthy` agree with the controller and with each other."""

import json

import pytest
from clients import BROKER, TOPIC, configure, produce_all
from cluster import Cluster, eventually
from runner import minikafka

UNCLEAN = "unclean.leader.election.enable"
UNHEALTHY, TIMED_OUT = 10, 5
TIMERS = {
    "broker.session.timeout.ms": 3000,
    "broker.heartbeat.interval.ms": 300,
    "replica.lag.time.max.ms": 2000,
}


def lab_cluster(**timers):
    """Its topics with two replicas go on with one."""
    return Cluster("--lab", "--controllers", "1", "--unset=min.insync.replicas", timers=TIMERS | timers)


@pytest.fixture
def c():
    with lab_cluster() as cluster:
        yield cluster


def lab(c, *words):
    done = minikafka("lab", *words, "--address-file", c.data / "config" / "ui-address", code=None)
    assert done.returncode == 0, done
    return done


def explain(c, topic):
    return minikafka("explain", topic, bootstrap=c.brokers[3].kafka, code=None).stdout


def settings(c, topic):
    rows = json.loads(lab(c, "status", "-o", "json").stdout)["partitions"]
    [row] = [it for it in rows if it["topic"] == topic]
    return row["min_isr"], row["unclean"]


def verdicts(c):
    """The lab's status, and the exit codes of `health` and `wait healthy`."""
    status = json.loads(lab(c, "status", "-o", "json").stdout)["health"]["status"]
    wait = minikafka("wait healthy", "--timeout", "1s", bootstrap=c.bootstrap, code=None)
    return status, minikafka("health", bootstrap=c.bootstrap, code=None).returncode, wait.returncode


def await_verdicts(c, *expected):
    def agree():
        assert verdicts(c) == expected
        return True

    eventually("all agree", agree, 30)


def leave_behind(c, follower, *topics):
    """Takes a follower out of the ISRs that broker 1 leads."""
    lab(c, "stop-fetching", follower)
    for topic in topics:
        produce_all(c.bootstrap, topic, [b"a"], acks=1)
    eventually("the ISRs shrink", lambda: all(follower not in c.partition(it)["isr"] for it in topics), 30)


def kill_leader(c, topic):
    """Kills broker 1. Returns the leader that the lab has predicted, and the one that was elected."""
    record = json.loads(lab(c, "kill", "--leader-of", f"{topic}:0", "-o", "json").stdout)
    [predicted] = [it["leader"] for it in record["predictions"] if it["kind"] == "leader"]
    eventually("the leader is replaced", lambda: c.partition(topic, at=3)["leader"] != 1, 30)
    return predicted, c.partition(topic, at=3)["leader"]


def fill_disk(c, broker, topic):
    minikafka("lab disk", c.brokers[broker].data, "--free", 0)
    c.brokers[broker].has_outside_fault = True

    def is_full():
        produce_all(c.bootstrap, topic, [bytes(9000)], acks=1, retries=0)
        return (
            f"Broker {broker} cannot append"
            in minikafka("explain", "--cluster", bootstrap=c.bootstrap, code=None).stdout
        )

    eventually("the disk is full", is_full, 30)


def test_the_lab_reads_a_setting_as_the_controller_does(c):
    c.create("t", [[1, 2]], unclean_leader_election_enable="True")
    leave_behind(c, 2, "t")
    assert kill_leader(c, "t") == (2, 2)


def test_every_spelling_and_level_of_a_setting_counts(c):
    c.create("inherits", [[1, 2]])
    c.create("own", [[1, 2]], unclean_leader_election_enable=" False")
    c.create("padded", [[1, 2]], min_insync_replicas=" 2 ")
    assert settings(c, "padded") == (2, False)

    leave_behind(c, 2, "inherits", "own")
    lab(c, "kill", 1)
    eventually("there is no leader", lambda: "only on demand" in explain(c, "inherits"), 30)

    assert configure(c.brokers[3], BROKER, "", unclean_leader_election_enable="TRUE ")[0] == 0
    eventually("the cluster's default", lambda: "happens automatically" in explain(c, "inherits"), 30)
    eventually("the lab has it too", lambda: settings(c, "inherits") == (1, True), 30)
    assert "only on demand" in explain(c, "own") and settings(c, "own") == (1, False)

    assert configure(c.brokers[3], TOPIC, "own", unclean_leader_election_enable="True")[0] == 0
    eventually("the topic's value", lambda: "happens automatically" in explain(c, "own"), 30)


@pytest.mark.mostly_slow
@pytest.mark.parametrize(("node", "counts"), [(101, True), (3, False)], ids=["controller", "broker"])
def test_only_the_controllers_file_allows_unclean_elections(node, counts):
    # A paused leader stays unfenced, so `explain` has to predict the election.
    with lab_cluster(**{"broker.session.timeout.ms": 600_000}) as c:
        node = (c.controllers | c.brokers)[node]
        with open(node.config, "a") as config:
            config.write(f"{UNCLEAN}=True\n")
        lab(c, "restart", node.id)
        eventually("it has read the file", lambda: f"{UNCLEAN} = True" in node.log(), 30)
        await_verdicts(c, "healthy", 0, 0)
        c.create("t", [[1, 2]])
        leave_behind(c, 2, "t")

        c.brokers[1].pause()
        assert ("broker 2 will be elected uncleanly" if counts else "will have no leader") in explain(c, "t")
        eventually("the lab agrees", lambda: settings(c, "t") == (1, counts), 30)

        c.brokers[1].go_on()
        lab(c, "stop", 1)
        eventually("the election", lambda: c.partition("t", at=3)["leader"] == (2 if counts else -1), 30)


def test_the_lab_predicts_that_a_full_broker_is_passed_over(c):
    c.create("t", [[1, 2, 3]])
    c.create("filler", [[2, 3]])
    fill_disk(c, 2, "filler")
    eventually("the controller knows it", lambda: c.partition("filler")["leader"] == 3, 30)
    assert kill_leader(c, "t") == (3, 3)


@pytest.mark.slow
def test_heal_does_not_call_a_full_disk_healthy(c):
    c.create("t", [[1]])
    fill_disk(c, 1, "t")
    healed = lab(c, "heal")
    assert "is healthy" not in healed.stdout and "Broker 1 cannot append" in healed.stderr
    assert "`minikafka lab disk 1 --unlimited`" in healed.stderr


def test_heal_keeps_the_limit_of_a_disk_and_says_how_to_lift_it(c):
    def run(*words):
        return minikafka("lab", *words, "--data-dir", c.data)

    run("disk", 2, "--capacity", 1 << 30)
    lift = f"minikafka lab disk 2 --unlimited --data-dir {c.data}"
    warning = f"warning: the disk of node 2 keeps its limit; lift it with `{lift}`\n"
    assert [run("heal", *nodes).stderr for nodes in ([], [2], [1])] == [warning, warning, ""]
    assert f"of {1 << 30} bytes" in run("disk", 2).stdout

    run("disk", 2, "--unlimited")
    assert run("heal").stderr == ""


def test_a_full_disk_is_unhealthy_for_all(c):
    c.create("t", [[1]])
    await_verdicts(c, "healthy", 0, 0)

    fill_disk(c, 1, "t")
    await_verdicts(c, "node_problem", UNHEALTHY, TIMED_OUT)
    assert "problem: Broker 1 cannot append: the disk of" in lab(c, "status").stdout

    minikafka("lab disk", c.brokers[1].data, "--unlimited")
    assert "the cluster is healthy" in lab(c, "heal").stdout
    await_verdicts(c, "healthy", 0, 0)


@pytest.mark.mostly_slow
@pytest.mark.parametrize(("lag_ms", "status"), [(2000, "under_replicated"), (600_000, "waiting")])
def test_a_replica_that_is_behind_is_unhealthy_for_all(lag_ms, status):
    with lab_cluster(**{"replica.lag.time.max.ms": lag_ms}) as c:
        c.create("t", [[1, 2]])
        lab(c, "stop-fetching", 2)
        produce_all(c.bootstrap, "t", [b"a"], acks=1)
        await_verdicts(c, status, UNHEALTHY, TIMED_OUT)
        result = minikafka("explain", "--cluster", bootstrap=c.bootstrap, code=None)
        assert result.stdout.startswith("Broker 2 is") and "has stopped fetching" in result.stdout, result
