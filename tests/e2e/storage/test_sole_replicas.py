"""A partition with one replica waits for its previous directory, as replicated partitions do."""

import shutil

import pytest
from clients import ask, elect, produce_all, read_all, reassign
from cluster import LAB, Cluster
from damaged_logs import blocked, start, write
from deployment import mount, unmount
from error_codes import ErrorCode
from maintenance import HIGHEST, level
from runner import minikafka
from waiting import wait

VALUES = [b"%d" % n for n in range(10)]
ONE_BROKER = ("--brokers=1", "--controllers=1")


def start_without_volume(c, topics=("t",)):
    for topic in topics:
        c.create(topic, [[1]])
        assert not any(error for _, error, _ in produce_all(c.bootstrap, topic, VALUES))
    broker = c.brokers[1]
    broker.stop()
    volume = unmount(broker)
    # This also waits until the broker is ready, as a pod's probe does.
    start(broker)
    return volume


def test_it_waits_until_its_volume_returns_or_it_is_released():
    with Cluster(*ONE_BROKER, timers=LAB) as c:
        broker = c.brokers[1]
        volume = start_without_volume(c, ("t", "released"))
        for is_restarted in (False, True):
            if is_restarted:
                broker.stop()
                start(broker)
            blocked(c, "t", 1)
            assert write(broker, "t")[0] == ErrorCode.KAFKA_STORAGE_ERROR
        explained = minikafka("explain --cluster", bootstrap=c.bootstrap, code=None).stdout
        assert "minikafka leader elect --all --type empty" in " ".join(explained.split())

        blocked(c, "released", 1)
        elected = minikafka("leader elect released --type empty", bootstrap=c.bootstrap)
        assert elected.stdout == "released-0: elected\n"
        assert produce_all(c.bootstrap, "released", [b"new"]) == [(b"new", None, 0)]
        assert write(broker, "t")[0] == ErrorCode.KAFKA_STORAGE_ERROR

        broker.stop()
        mount(broker, volume)
        start(broker)
        assert produce_all(c.bootstrap, "t", [b"new"]) == [(b"new", None, len(VALUES))]
        assert read_all(c.bootstrap, "t") == list(enumerate([*VALUES, b"new"]))


def switch(broker, disk=None):
    """Restarts the broker on another directory, or an empty one. Returns the one that it has left."""
    broker.stop()
    left = broker.data.rename(broker.data.with_suffix(f".{broker.pid}"))
    broker.data.mkdir()
    if disk:
        mount(broker, disk)
    start(broker)
    return left


def assert_waits(c, topic):
    blocked(c, topic, 1)
    assert write(c.brokers[1], topic)[0] == ErrorCode.KAFKA_STORAGE_ERROR
    minikafka("wait healthy --timeout 1s", bootstrap=c.bootstrap, code=5)


def test_a_topic_of_a_new_directory_waits_when_the_former_one_returns():
    with Cluster(*ONE_BROKER, timers=LAB) as c:
        broker = c.brokers[1]
        volume = start_without_volume(c)
        minikafka("topic create newer", bootstrap=c.bootstrap)
        assert not any(error for _, error, _ in produce_all(c.bootstrap, "newer", VALUES))

        below_mount_point = switch(broker, volume)
        assert_waits(c, "newer")
        assert produce_all(c.bootstrap, "t", [b"new"]) == [(b"new", None, len(VALUES))]

        switch(broker, below_mount_point)
        assert_waits(c, "t")
        assert produce_all(c.bootstrap, "newer", [b"new"]) == [(b"new", None, len(VALUES))]


def test_an_older_copy_waits_until_the_current_directory_returns():
    with Cluster(*ONE_BROKER, timers=LAB) as c:
        broker = c.brokers[1]
        c.create("t", [[1]])
        broker.stop()
        copy = shutil.copytree(broker.data, c.data / "copy")
        start(broker)
        assert not any(error for _, error, _ in produce_all(c.bootstrap, "t", VALUES))

        current = switch(broker, copy)
        assert_waits(c, "t")
        switch(broker, current)
        assert produce_all(c.bootstrap, "t", [b"new"]) == [(b"new", None, len(VALUES))]


def test_an_earlier_backup_that_is_copied_over_an_older_copy_waits_too():
    with Cluster(*ONE_BROKER, timers=LAB) as c:
        broker = c.brokers[1]

        def back_up(name):
            broker.stop()
            backup = shutil.copytree(broker.data, c.data / name)
            start(broker)
            return backup

        without_topic = back_up("first")
        c.create("t", [[1]])
        incomplete = back_up("second")
        assert not any(error for _, error, _ in produce_all(c.bootstrap, "t", VALUES))

        switch(broker, without_topic)
        blocked(c, "t", 1)
        broker.stop()
        shutil.copytree(incomplete, broker.data, dirs_exist_ok=True)
        start(broker)
        assert_waits(c, "t")


@pytest.mark.slow
@pytest.mark.upgrade
def test_a_wait_that_began_before_the_finalization_ends_with_its_volume(previous, tmp_path):
    with Cluster(*ONE_BROKER, timers=LAB, data=tmp_path, binary=previous) as c:
        c.create("t", [[1]])
        assert not any(error for _, error, _ in produce_all(c.bootstrap, "t", VALUES))
    volume = unmount(c.brokers[1]).rename(tmp_path.with_suffix(".volume"))

    with Cluster(*ONE_BROKER, timers=LAB, data=tmp_path) as c:
        blocked(c, "t", 1)
        wait("`up` has finalized", lambda: level(c) == HIGHEST)
        switch(c.brokers[1], volume)
        assert produce_all(c.bootstrap, "t", [b"new"]) == [(b"new", None, len(VALUES))]


def test_a_recovery_without_a_release_reports_no_loss_and_no_crash():
    with Cluster(*ONE_BROKER, timers=LAB) as c:
        volume = start_without_volume(c)
        blocked(c, "t", 1)
        switch(c.brokers[1], volume)
        minikafka("wait healthy", bootstrap=c.bootstrap)

        assert read_all(c.bootstrap, "t") == list(enumerate(VALUES))
        explained = minikafka("explain t", bootstrap=c.bootstrap).stdout
        assert "lost" not in explained and "crash" not in explained, explained
        assert not any("may be lost" in node.log() for node in c.nodes)


def test_an_unclean_election_releases_it_only_by_name():
    with Cluster(*ONE_BROKER, timers=LAB) as c:
        broker = c.brokers[1]
        start_without_volume(c)
        blocked(c, "t", 1)

        for_all = ask(
            broker, "ElectLeaders", 2, {"ElectionType": 1, "TopicPartitions": None, "TimeoutMs": 10000}
        )
        [topic] = [it for it in for_all["ReplicaElectionResults"] if it["PartitionResult"]]
        assert topic["Topic"] == "t"
        assert topic["PartitionResult"][0]["ErrorCode"] == ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE
        assert_waits(c, "t")

        assert elect(broker, "t", unclean=True) == 0
        assert produce_all(c.bootstrap, "t", [b"new"]) == [(b"new", None, 0)]


def test_a_broker_without_a_lasting_disk_goes_on_if_unclean_elections_are_allowed():
    with Cluster(*ONE_BROKER, timers=LAB, config={"unclean.leader.election.enable": "true"}) as c:
        start_without_volume(c)
        assert produce_all(c.bootstrap, "t", [b"new"]) == [(b"new", None, 0)]


@pytest.mark.slow
def test_one_of_several_combined_nodes_waits_also_when_a_replica_is_added():
    with Cluster("--combined", timers=LAB) as c:
        start_without_volume(c)
        blocked(c, "t", 1)
        reassign(c.brokers[2], "t", [1, 2])
        wait("it has the replica", lambda: c.state("t", 0, 2))
        minikafka("wait healthy --timeout 4s", bootstrap=c.bootstrap, code=5)
        assert c.partition("t")["leader"] == 1

        assert minikafka("leader elect --all --type empty", bootstrap=c.bootstrap).stdout == "t-0: elected\n"
        assert produce_all(c.bootstrap, "t", [b"new"]) == [(b"new", None, 0)]
