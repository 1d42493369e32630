"""A last leader that returns with too few records erases none elsewhere, and shows no reader a false end."""

import os
import time

import barrier
import pytest
from clients import TOPIC, ask, configure, elect, read_all
from cluster import LAB, Cluster
from damaged_logs import blocked, fetch, produce, reassign, segments, start, write
from deployment import await_log, mount, unmount
from error_codes import ErrorCode
from runner import minikafka
from waiting import wait

LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
VALUES = [b"%d" % n for n in range(300)]
RECORDS = list(enumerate(VALUES))
# Longer than a leader waits for its followers after a crash.
LATE_SECONDS = 11


@pytest.fixture
def c():
    with Cluster("--controllers=1", timers=LAB, config={"auto.leader.rebalance.enable": "false"}) as cluster:
        yield cluster


def stop_all(c, how="stop"):
    """Leaves broker 3 as the last leader."""
    barrier.await_replicas(c, in_sync=True)
    for id, isr in [(1, [2, 3]), (2, [3])]:
        getattr(c.brokers[id], how)()
        wait("it has left the ISR", lambda isr=isr: c.partition("t", at=3)["isr"] == isr)
    getattr(c.brokers[3], how)()


def return_former_directory(c, min_isr=1, how="stop"):
    """Leaves all brokers stopped. Broker 3 has only 100 records of `t`, and lacks the topic `later`."""
    broker = c.brokers[3]
    c.create("t", [[1, 2, 3]], min_insync_replicas=min_isr)
    produce(c, "t", VALUES[:100])
    wait("it knows of the commit", lambda: c.state("t", 0, 3)["high_watermark"] == 100)
    broker.stop()
    disk = unmount(broker)
    start(broker)
    produce(c, "t", VALUES[100:])
    produce(c, c.create("later", [[1, 2, 3]], min_insync_replicas=min_isr), VALUES)
    wait(
        "all know of the commit",
        lambda: all(c.state("t", 0, id)["high_watermark"] == 300 for id in (1, 2, 3)),
    )
    stop_all(c, how)
    mount(broker, disk)
    return broker


def assert_nothing_is_lost(c):
    for topic in ("t", "later"):
        assert read_all(c.bootstrap, topic) == RECORDS
    barrier.await_replicas(c, in_sync=True)
    assert not list(c.data.rglob("*.torn"))
    assert "lost committed" not in explain(c, "t")
    wait("the marks are gone", lambda: not list(c.data.glob("*/minikafka-superseded-logs")))


def explain(c, *words):
    return " ".join(minikafka("explain --verbose", *words, bootstrap=c.bootstrap, code=None).stdout.split())


def offset_error(node, timestamp):
    partitions = [{"PartitionIndex": 0, "CurrentLeaderEpoch": -1, "Timestamp": timestamp}]
    response = ask(
        node, "ListOffsets", 7, {"ReplicaId": -1, "Topics": [{"Name": "t", "Partitions": partitions}]}
    )
    return response["Topics"][0]["Partitions"][0]["ErrorCode"]


def assert_readable_without_an_end(c, end):
    leader = c.brokers[3]
    assert fetch(leader, "t", end)["ErrorCode"] == write(leader, "t")[0] == ErrorCode.KAFKA_STORAGE_ERROR
    codes = [offset_error(leader, it) for it in (LATEST, MAX_TIMESTAMP, 2**60)]
    assert codes == [ErrorCode.OFFSET_NOT_AVAILABLE] * 3
    assert offset_error(leader, EARLIEST) == 0

    # Most consumers repeat a failed fetch at once.
    topics = [{"Topic": "t", "Partitions": [{"Partition": 0, "FetchOffset": end, "PartitionMaxBytes": 1000}]}]
    began = time.monotonic()
    ask(
        leader,
        "Fetch",
        6,
        {"ReplicaId": -1, "MaxWaitMs": 500, "MinBytes": 1, "MaxBytes": 1000, "Topics": topics},
    )
    assert time.monotonic() - began >= 0.5

    done = minikafka(
        "consume t", "--from=beginning", "--exit-eof", "--timeout", "5s", bootstrap=c.bootstrap, code=None
    )
    assert done.stdout.encode().split() == VALUES[:end]
    assert done.returncode != 0 and "was not read to its end" in done.stderr


@pytest.mark.mostly_slow
@pytest.mark.parametrize(("min_isr", "how"), [(1, "stop"), (2, "kill")])
def test_a_disk_that_is_mounted_again_erases_no_record(c, min_isr, how):
    return_former_directory(c, min_isr, how)
    c.heal()
    assert_nothing_is_lost(c)


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [LATE_SECONDS, 60])
def test_followers_that_start_late_lose_nothing_although_the_return_is_interrupted(c, seconds):
    broker = return_former_directory(c)
    controller = c.controllers[101]
    registrations = controller.log().count("Registered broker 3")
    # Writing this file fails, so the broker exits between its registration and opening its logs.
    obstacle = broker.data / "minikafka-incarnation-checkpoint.tmp"
    controller.pause()
    broker.start()
    wait("it has opened its directory", lambda: broker.get("/v1/state"))
    obstacle.mkdir()
    controller.go_on()
    wait("it has registered", lambda: controller.log().count("Registered broker 3") > registrations)
    assert broker.gone(60) == 1
    obstacle.rmdir()

    start(broker)
    broker.kill()
    start(broker)
    blocked(c, "t", 3)
    time.sleep(seconds)
    assert_readable_without_an_end(c, 100)
    c.heal()
    assert_nothing_is_lost(c)


@pytest.mark.mostly_slow
@pytest.mark.parametrize("survivor", [True, False], ids=["one follower is gone", "both are gone"])
@pytest.mark.parametrize("way_out", ["accept-data-loss", "unclean.leader.election.enable=true"])
def test_explain_names_the_way_out_and_no_more_is_lost_than_necessary(c, way_out, survivor):
    broker = return_former_directory(c)
    start(broker)
    if survivor:
        start(c.brokers[2])
    blocked(c, "t", 3)
    awaited = "broker 1," if survivor else "brokers 1 and 2,"
    wait(
        "explain names it",
        lambda: all(it in explain(c, "t") for it in ("--type unclean", f"waits for {awaited}")),
    )
    wait("so does that of the cluster", lambda: "--type unclean" in explain(c, "--cluster"))

    if way_out == "accept-data-loss":
        broker.stop()
        (broker.data / "t-0" / way_out).touch()
        start(broker)
    else:
        assert configure(broker, TOPIC, "t", unclean_leader_election_enable="true")[0] == 0
    kept = RECORDS if survivor else RECORDS[:100]
    assert read_all(c.bootstrap, "t") == kept
    produce(c, "t", [b"new"])
    assert write(broker, "later")[0] == ErrorCode.KAFKA_STORAGE_ERROR, (
        "the loss was accepted for one topic only"
    )
    if survivor:
        return

    broker.stop()
    start(broker)
    produce(c, "t", [b"after a restart"])
    start(c.brokers[1])
    await_log(c.brokers[1], "WARN [Partition t-0] Truncating to offset 100 from 300")
    for subject in ("t", "--cluster"):
        wait(
            "it is explained",
            lambda it=subject: "Broker 1 truncated offsets 100 to 299 of t-0" in explain(c, it),
        )


@pytest.mark.mostly_slow
@pytest.mark.parametrize("has_topic", [True, False])
def test_an_unclean_election_of_a_former_directory_cuts_no_running_replica(c, has_topic):
    broker = c.brokers[3]
    if has_topic:
        c.create("t", [[3, 2, 1]], min_insync_replicas=1)
    broker.stop()
    disk = unmount(broker)
    start(broker)
    if not has_topic:
        c.create("t", [[3, 2, 1]], min_insync_replicas=1)
    barrier.await_replicas(c, in_sync=True)
    produce(c, "t", VALUES)
    for id in (3, 2, 1):
        c.brokers[id].stop()
    mount(broker, disk)

    start(broker)
    start(c.brokers[2])
    assert elect(broker, "t", unclean=True) == 0
    assert read_all(c.bootstrap, "t") == RECORDS


def test_a_former_directory_that_has_missed_only_a_deletion_neither_undoes_it_nor_reports_a_loss(c):
    broker = c.brokers[3]
    produce(c, c.create("t", [[1, 2, 3]], min_insync_replicas=1), VALUES)
    broker.stop()
    disk = unmount(broker)
    start(broker)
    topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Offset": 200}]}]
    ask(c.brokers[c.partition("t")["leader"]], "DeleteRecords", 2, {"Topics": topics, "TimeoutMs": 20000})
    stop_all(c)
    mount(broker, disk)

    c.heal()
    wait(
        "all have deleted them",
        lambda: {c.state("t", 0, id)["log_start_offset"] for id in c.brokers} == {200},
    )
    assert "lost committed" not in explain(c, "t")


def test_a_waiting_coordinator_does_not_list_too_few_groups(c):
    c.create("__consumer_offsets", [[1, 2, 3]], min_insync_replicas=1, cleanup_policy="compact")
    start(return_former_directory(c))
    blocked(c, "__consumer_offsets", 3)
    assert ask(c.brokers[3], "ListGroups", 2, {})["ErrorCode"] == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS


def test_a_replica_that_is_moved_away_from_a_waiting_leader_keeps_its_files(c):
    start(return_former_directory(c))
    start(c.brokers[2])
    blocked(c, "t", 3)
    reassign(c, "t", [3])
    [kept] = wait("it is set aside", lambda: list(c.brokers[2].data.glob("t-0.*-stray")))
    assert b"299" in segments(kept)[0].read_bytes()
    wait(
        "it waits for its directory",
        lambda: "another data directory" in c.state("t", 0, 3)["repair"]["reason"],
    )
    assert elect(c.brokers[3], "t", unclean=True) == 0
    wait(
        "the loss is explained", lambda: "Broker 3 may have lost committed records of t-0" in explain(c, "t")
    )


def test_a_truncation_after_an_unclean_election_is_reported_although_the_checkpoint_is_old(c):
    c.create("t", [[1, 2]], min_insync_replicas=1, unclean_leader_election_enable="true")
    c.brokers[2].stop()
    produce(c, "t", VALUES)
    c.brokers[1].kill()
    (c.brokers[1].data / "replication-offset-checkpoint").write_text("0\n1\nt 0 0\n")
    start(c.brokers[2])
    wait("it leads", lambda: c.partition("t")["leader"] == 2)
    start(c.brokers[1])
    told = "Committed records may have been lost. Broker 1 truncated offsets 0 to 299 of t-0"
    wait("it is explained", lambda: explain(c, "t").startswith(told))
    [tail] = wait("the tail is kept", lambda: list(c.brokers[1].data.glob("t-0/*.torn")))
    assert "unconfirmed" not in tail.name, "only the operator may delete it"


@pytest.mark.mostly_slow
@pytest.mark.parametrize("intact", [0, 100])
def test_a_leader_that_has_lost_records_does_not_call_its_end_the_end(c, intact):
    leader = c.brokers[3]
    c.create("t", [[1, 2, 3]], min_insync_replicas=1)
    produce(c, "t", VALUES[:100])
    leader.stop()
    [segment] = segments(leader.data / "t-0")
    size = segment.stat().st_size
    start(leader)
    produce(c, "t", VALUES[100:])
    stop_all(c)
    if intact:
        os.truncate(segment, size)
    else:
        unmount(leader)

    start(leader)
    start(c.brokers[1])
    blocked(c, "t", 3)
    assert_readable_without_an_end(c, intact)
    if intact:
        assert elect(leader, "t", unclean=True) == ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE
    start(c.brokers[2])
    assert read_all(c.bootstrap, "t") == RECORDS
