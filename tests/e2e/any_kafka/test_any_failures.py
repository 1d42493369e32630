"""Through the standard protocol, `explain` names the cause of a failed write, and a stock producer agrees."""

import json

import pytest
from any_cluster import HAS_ZOOKEEPER, AnyCluster
from clients import BROKER, TOPIC, ask, configure, reassign
from cluster import ROOT
from findings import assert_contains, problems, producer, repeating, send
from manual_pages import commands, shows
from protocol_explain import MARKS, assert_not_checked, await_first, codes, explain, run, verdict
from waiting import eventually

pytestmark = MARKS
# What librdkafka reports. Its own timer races with the broker's.
ERRORS = {
    "nothing": [set()],
    "isr_too_small": [{"NOT_ENOUGH_REPLICAS"}],
    "isr_frozen": [{"REQUEST_TIMED_OUT"}, {"_TIMED_OUT"}],
    "follower_silent": [{"REQUEST_TIMED_OUT"}, {"_TIMED_OUT"}],
    "leader_silent": [{"_MSG_TIMED_OUT"}],
    "no_leader": [{"_MSG_TIMED_OUT"}],
}


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


def create(c, name="t", min_isr=2, assignment=([1, 2, 3], [2, 3, 1])):
    c.create(name, assignment, min_insync_replicas=min_isr)
    for partition in range(len(assignment)):
        assert not send(producer(c.bootstrap), name, partition=partition)


def assert_write(c, topic, cause, error=None, *words, partition=0, acks="all"):
    answer = verdict(c.bootstrap, f"{topic} -p {partition} --acks {acks}")
    assert (answer["cause"], answer["error"]) == (cause, error)
    assert_contains(answer["text"], words)

    timers = {
        "request_timeout_ms": 2000 if answer["outcome"] == "times_out" else 30_000,
        "message_timeout_ms": 3000 if answer["outcome"] == "unsent" else 60_000,
    }
    client = producer(c.brokers[1].kafka, acks=acks, retries=0, **timers)
    assert send(client, topic, partition=partition) in ERRORS[cause]


def cause_of(c, command):
    result = run(c.brokers[1].kafka, f"{command} -o json", "v\n")
    return json.loads(result.stderr.splitlines()[-1])["error"]["cause"]


@pytest.mark.slow
@pytest.mark.parametrize("way", ["kill", slow("pause")])
def test_kraft_loses_two_of_three_combined_nodes(tmp_path, way):
    with AnyCluster(tmp_path, brokers=3) as c:
        create(c)
        for node in (3, 2):
            getattr(c.brokers[node], way)()

        assert_write(
            c, "t", "isr_frozen", "REQUEST_TIMED_OUT", "Brokers 2 and 3", "no controller has answered"
        )
        assert_write(c, "t", "leader_silent", None, "No other leader can be elected", partition=1)
        assert_write(c, "t", "nothing", None, "However", acks="1")
        answer = await_first(c.bootstrap, "", "problem no_quorum")
        assert "problem isr_frozen" in codes(answer) and "problem address_unreachable" not in codes(answer)

        write = "produce t -p 0 -X retries=0 -X request.timeout.ms=2000 -X enable.idempotence=false"
        eventually("produce gives the cause", lambda: cause_of(c, write) == "isr_frozen", 90)

        page = commands(ROOT / "docs/using/explain.md")
        [shown] = [shown for command, shown in page if command.endswith("explain orders -b 127.0.0.1:21000")]
        shown = shown.replace("orders-0", "t-0")
        eventually("the manual is right", lambda: shows(shown, run(c.bootstrap, "explain t -p 0").stdout), 90)


@pytest.mark.slow
def test_kraft_stops_two_of_three_combined_nodes(tmp_path):
    with AnyCluster(tmp_path, brokers=3) as c:
        create(c)
        for node in (3, 2):
            c.brokers[node].stop()
        assert_write(c, "t", "isr_too_small", "NOT_ENOUGH_REPLICAS")

        # If node 1 is the active controller, it answers as such for another 1.5 fetch timeouts.
        await_first(c.bootstrap, "", "problem no_quorum")
        assert_write(c, "t", "isr_too_small", "NOT_ENOUGH_REPLICAS", "cannot expand without a majority")


@pytest.mark.slow
@pytest.mark.parametrize("way", ["stop", "kill", "pause"])
def test_two_of_three_brokers_are_lost(tmp_path, way):
    with AnyCluster(tmp_path, brokers=3, controllers=1) as c:
        create(c)
        create(c, "single", 1, [[3]])
        for node in (3, 2):
            getattr(c.brokers[node], way)()

        # They may be fenced at any moment. With ZooKeeper, nothing tells before that whether they run.
        first = verdict(c.bootstrap, "t -p 0")
        assert first["cause"] in ("follower_silent", "isr_too_small")
        assert "NOT_ENOUGH_REPLICAS" in f"{first['text']} {first['error']}"

        c.await_isr("t", 1)
        for index in (0, 1):
            assert_write(
                c, "t", "isr_too_small", "NOT_ENOUGH_REPLICAS", "min.insync.replicas=2", partition=index
            )
        assert_write(
            c, "single", "no_leader", "LEADER_NOT_AVAILABLE", "Broker 3 holds every committed record"
        )
        assert "Broker 3 can be elected" in str(problems(explain(c.bootstrap)))

        assert not send(producer(c.brokers[1].kafka, acks=1), "t", count=10, partition=0)
        await_first(c.bootstrap, "t --acks 1", "problem records_invisible", "10 records", "has 2 members")
        assert cause_of(c, "produce t -p 0 --timeout 5s") == "isr_too_small"
        assert cause_of(c, "consume single --from beginning --exit-eof --timeout 3s") == "no_leader"


def test_dead_members_of_the_isr_are_not_fenced_yet(tmp_path):
    sessions = {"broker.session.timeout.ms": 120_000, "replica.lag.time.max.ms": 300_000}
    if HAS_ZOOKEEPER:
        sessions["zookeeper.session.timeout.ms"] = 60_000
    with AnyCluster(tmp_path, brokers=2, controllers=1, config=sessions) as c:
        create(c, assignment=[[1, 2]])
        c.brokers[2].kill()
        assert not send(producer(c.brokers[1].kafka, acks=1), "t")
        assert_write(
            c, "t", "follower_silent", "REQUEST_TIMED_OUT", "Broker 2 is in the ISR", "shrinks to 1 of 2"
        )


@pytest.mark.slow
@pytest.mark.parametrize("way", ["stop", "kill"])
def test_one_broker_is_lost_and_returns(tmp_path, way):
    with AnyCluster(tmp_path, brokers=3) as c:
        create(c)
        create(c, "strict", 3)
        getattr(c.brokers[3], way)()
        assert verdict(c.bootstrap, "strict")["cause"] in ("follower_silent", "isr_too_small")

        c.await_isr("strict", 1, 2)
        assert_write(c, "strict", "isr_too_small", "NOT_ENOUGH_REPLICAS", "broker 3 is offline")
        assert_write(c, "t", "nothing", None, "Broker 3 is out of sync")
        c.brokers[3].start()
        c.await_health()
        assert not problems(verdict(c.bootstrap, ""))


@pytest.mark.slow
def test_kraft_waits_for_the_eligible_replica(tmp_path):
    with AnyCluster(tmp_path, brokers=3, controllers=1) as c:
        create(c)
        c.brokers[3].stop()
        c.brokers[2].stop()
        c.brokers[1].kill()
        c.brokers[1].start()
        c.await_isr("t")
        words = "Broker 2 holds every committed record", "ELR", "would choose broker 1"
        assert_write(c, "t", "no_leader", "LEADER_NOT_AVAILABLE", *words)


@pytest.mark.slow
def test_kraft_loses_its_active_controller(tmp_path):
    with AnyCluster(tmp_path, controllers=3) as c:
        create(c, min_isr=1, assignment=[[1]])
        request = {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]}
        active = ask(c.brokers[1], "DescribeQuorum", 1, request)["Topics"][0]["Partitions"][0]["LeaderId"]
        c.controllers[active].kill()
        await_first(c.bootstrap, "", "problem controller_silent", f"Controller {active}")
        assert_write(c, "t", "nothing")


def test_a_follower_runs_but_does_not_fetch(tmp_path):
    with AnyCluster(tmp_path, brokers=2, controllers=1, config={"replica.lag.time.max.ms": 300_000}) as c:
        create(c, min_isr=1, assignment=[[1, 2]])
        client = producer(c.bootstrap, acks=1)
        with c.brokers[2].stopped_fetchers(), repeating(lambda: send(client, "t"), every=0.3):
            words = "Broker 2 is in the ISR but has lagged", "REQUEST_TIMED_OUT"
            await_first(c.bootstrap, "t", "problem follower_slow", *words)
            assert "problem follower_slow" in codes(explain(c.bootstrap))
            assert (
                send(producer(c.bootstrap, retries=0, request_timeout_ms=2000), "t") in ERRORS["isr_frozen"]
            )

        eventually("it has caught up", lambda: not problems(explain(c.bootstrap, "t")), 60)
        assert_not_checked(explain(c.bootstrap, "t"), "replicate", "earlier ISR changes")


def test_a_throttle_is_forgotten_and_then_starves_a_move(tmp_path):
    with AnyCluster(tmp_path, brokers=2, controllers=1, config={"replica.fetch.max.bytes": 10_000}) as c:
        c.create("t", [[1]])
        # With ZooKeeper, Kafka ignores this key at a topic's creation.
        assert configure(c.brokers[1], TOPIC, "t", leader_replication_throttled_replicas="*")[0] == 0
        c.create("idle", [[1, 2]], leader_replication_throttled_replicas="0:1")
        assert configure(c.brokers[1], BROKER, "1", leader_replication_throttled_rate=20_000)[0] == 0
        await_first(c.bootstrap, "", "note throttle_left", "leader.replication.throttled.rate", "idle-0")

        client = producer(c.bootstrap, acks=1, batch_size=10_000)
        assert not send(client, "t", bytes(1000), count=5000)
        assert reassign(c.controller(), "t", [1, 2]) == 0
        await_first(c.bootstrap, "t --watch 0", "note partition_moving", "limited by")
        with repeating(lambda: send(client, "t", bytes(1000), count=200), every=0.5):
            await_first(
                c.bootstrap, "t", "problem replica_falling_behind", "leader.replication.throttled.rate"
            )
