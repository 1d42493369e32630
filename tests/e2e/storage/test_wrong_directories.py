"""Brokers that start without their volumes, or on an outdated copy, erase no record."""

import shutil

import barrier
import pytest
from clients import TOPIC, configure, read_all
from cluster import LAB, Cluster
from damaged_logs import blocked, produce, start, write
from deployment import await_log, mount, unmount
from error_codes import ErrorCode
from group_support import Group
from runner import FAILURE, minikafka
from waiting import wait

VALUES = [b"%d" % n for n in range(200)]
RECORDS = list(enumerate(VALUES))
CONFIG = {"auto.leader.rebalance.enable": "false", "offsets.topic.num.partitions": 3}
RELEASE = "leader elect --all --type empty"


@pytest.fixture
def c():
    with Cluster("--controllers=1", timers=LAB, config=CONFIG) as cluster:
        cluster.create("t", [[1, 2, 3]], min_insync_replicas=2)
        produce(cluster, "t", VALUES[:100])
        yield cluster


def run(c, command, code=0):
    result = minikafka(command, bootstrap=c.bootstrap, code=code)
    return " ".join((result.stdout + result.stderr).split())


def start_without_volumes(c, ids):
    """Kills all nodes, and starts them. Returns the volumes of these brokers."""
    nodes = [*c.controllers.values(), *c.brokers.values()]
    for node in nodes:
        if node.alive():
            node.kill()
    volumes = {id: unmount(c.brokers[id]) for id in ids}
    for node in nodes:
        node.start()
    for node in nodes:
        node.ready()
    return volumes


def await_explanation(c, text, subject="--cluster"):
    wait(f"explain says {text}", lambda: text in run(c, f"explain {subject}", code=None))


def remount(c, volumes, id):
    run(c, f"wait safe-to-stop {id} --timeout 60s")
    c.brokers[id].stop()
    mount(c.brokers[id], volumes[id])
    start(c.brokers[id])


def assert_nothing_is_lost(c, records):
    run(c, "wait healthy --timeout 60s")
    assert read_all(c.bootstrap, "t") == records
    assert "lost committed" not in run(c, "explain t", code=None)
    wait("the marks are gone", lambda: not list(c.data.glob("*/minikafka-new-logs")))


@pytest.mark.slow
@pytest.mark.parametrize("order", [(1, 2, 3), (3, 2, 1)])
def test_volumes_that_are_mounted_one_at_a_time_keep_their_records(c, order):
    Group(c, "readers").commit_eventually("t", 42)
    volumes = start_without_volumes(c, [1, 2, 3])

    await_explanation(c, "Brokers 1, 2 and 3 have started on new data directories. Any records of t-0")
    await_explanation(c, RELEASE, "t")
    assert "ever been stored" not in run(c, "explain t", code=None)
    run(c, "health", code=FAILURE)
    leader = c.brokers[c.partition("t")["leader"]]
    await_log(leader, RELEASE)
    assert write(leader, "t")[0] == ErrorCode.KAFKA_STORAGE_ERROR

    for id in order:
        remount(c, volumes, id)
    assert_nothing_is_lost(c, RECORDS[:100])
    assert Group(c, "readers").offsets() == [42]
    assert not list(c.data.rglob("*.torn"))


@pytest.mark.slow
def test_a_volume_that_is_behind_does_not_lead_although_it_returns_first(c):
    c.brokers[1].stop()
    produce(c, "t", VALUES[100:])
    volumes = start_without_volumes(c, [1, 2, 3])

    remount(c, volumes, 1)
    await_explanation(c, "Brokers 2 and 3 have started on new data directories")
    assert "t-0: ELIGIBLE_LEADERS_NOT_AVAILABLE" in run(c, RELEASE, code=FAILURE)
    assert "broker 2 is on a new data directory" in run(c, "wait safe-to-stop 1 --timeout 1s", code=FAILURE)

    remount(c, volumes, 2)
    remount(c, volumes, 3)
    assert_nothing_is_lost(c, RECORDS)


@pytest.mark.slow
def test_with_a_minimum_of_one_the_last_volume_is_awaited(c):
    assert configure(c.brokers[1], TOPIC, "t", min_insync_replicas="1")[0] == 0
    c.brokers[1].stop()
    c.brokers[2].stop()
    produce(c, "t", VALUES[100:])
    volumes = start_without_volumes(c, [1, 2, 3])

    remount(c, volumes, 1)
    remount(c, volumes, 2)
    await_explanation(c, "Broker 3 is still on a new data directory")
    remount(c, volumes, 3)
    run(c, "wait healthy --timeout 60s")
    assert read_all(c.bootstrap, "t") == RECORDS
    assert not list(c.data.rglob("*.torn"))


def test_one_command_releases_what_was_wiped_on_purpose(c):
    c.create("sole", [[2]])
    Group(c, "readers").commit_eventually("t", 42)
    assert run(c, RELEASE) == "No election was needed."
    start_without_volumes(c, [1, 2, 3])

    released = run(c, RELEASE)
    assert released == " ".join(
        f"{name}: elected" for name in [*(f"__consumer_offsets-{n}" for n in range(3)), "sole-0", "t-0"]
    )
    run(c, "wait healthy --timeout 60s")

    for topic in ("t", "sole"):
        assert run(c, f"explain {topic}", code=None).startswith("Committed records may have been lost.")
        explanation = run(c, f"explain {topic} --verbose", code=None)
        assert f"may have lost committed records of {topic}-0" in explanation
        assert "ever been stored" not in explanation
        produce(c, topic, [b"new"])
        assert read_all(c.bootstrap, topic) == [(0, b"new")]
    Group(c, "readers").commit_eventually("t", 1)


@pytest.mark.slow
def test_an_unclean_election_goes_on_with_the_replica_that_has_kept_its_directory(c):
    c.create("other", [[1, 2, 3]], min_insync_replicas=2)
    c.brokers[1].stop()
    produce(c, "t", VALUES[100:])
    start_without_volumes(c, [2, 3])
    await_explanation(c, "records of other-0 and t-0")

    assert run(c, "leader elect t --type unclean") == "t-0: elected"
    assert read_all(c.bootstrap, "t") == RECORDS[:100]
    blocked(c, "other", c.partition("other")["leader"])


@pytest.mark.slow
def test_a_topic_that_allows_unclean_elections_goes_on_by_itself(c):
    assert configure(c.brokers[1], TOPIC, "t", unclean_leader_election_enable="true")[0] == 0
    start_without_volumes(c, [1, 2, 3])
    run(c, "wait healthy --timeout 60s")
    produce(c, "t", [b"new"])


@pytest.mark.slow
def test_an_outdated_copy_of_the_last_leader_hands_over(c):
    broker = c.brokers[3]
    broker.stop()
    old_disk = shutil.copytree(broker.data, broker.data.with_suffix(".old"))
    start(broker)
    produce(c, "t", VALUES[100:])
    barrier.await_replicas(c, in_sync=True)
    for id, isr in [(1, [2, 3]), (2, [3])]:
        c.brokers[id].kill()
        wait("it has left the ISR", lambda isr=isr: c.partition("t", at=3)["isr"] == isr)
    broker.kill()

    mount(broker, old_disk)
    for id in (1, 2, 3):
        start(c.brokers[id])
    await_log(broker, "this is an outdated copy of the directory")
    assert_nothing_is_lost(c, RECORDS)
    assert not list(c.data.rglob("*.torn"))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("has_joined", "ending", "restart"),
    [
        (False, "kill", None),
        (True, "stop", None),
        (True, "kill", None),
        (True, "stop", "stop"),
        (True, "stop", "kill"),
    ],
    ids=["new", "in-sync", "killed-in-sync", "stopped-again", "killed"],
)
def test_restored_records_that_the_leader_lacks_are_kept_for_good(c, has_joined, ending, restart):
    older = shutil.copytree(c.brokers[1].data / "t-0", c.data / "older")
    produce(c, "t", VALUES[100:])
    barrier.await_replicas(c, in_sync=True)
    volumes = start_without_volumes(c, [1, 2, 3])
    await_explanation(c, RELEASE, "t")
    leader = c.brokers[c.partition("t")["leader"]]
    follower = next(it for it in c.brokers.values() if it is not leader)

    def restore(broker, backup):
        shutil.copytree(backup, broker.data / "t-0", dirs_exist_ok=True)
        start(broker)

    if not has_joined:
        follower.kill()
    leader.stop()
    restore(leader, older)
    if has_joined:
        barrier.await_replicas(c, in_sync=True)
        wait("its mark is gone", lambda: not (follower.data / "minikafka-new-logs").exists())
        getattr(follower, ending)()
    else:
        wait("the partition goes on", lambda: len(c.partition("t", at=leader.id)["isr"]) == 2)
    others = [it for it in c.brokers.values() if it is not follower] if restart else []
    for other in others:
        other.stop()
    restore(follower, volumes[follower.id] / "t-0")
    if restart:
        getattr(follower, restart)()
        for broker in [*others, follower]:
            start(broker)

    [tail] = wait("the tail is kept", lambda: list(follower.data.glob("t-0/*.torn")))
    assert tail.name == f"{100:020}.0.torn"
    await_explanation(c, f"Broker {follower.id} truncated offsets 100 to 199 of t-0", "t")
    # The records of a follower that has not been in sync since may also be those that the release gave up.
    cause = "They came from a restored log, so they may have been committed" if has_joined else "unclean"
    await_explanation(c, cause, "t")
    wait("the mark is gone", lambda: not (follower.data / "minikafka-restored-logs").exists())
