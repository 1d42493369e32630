"""What a broker serves after kill -9, a power loss or a missed reassignment."""

import json
import os
import signal
import subprocess

import cluster as lab
import disk_faults
import pytest
from clients import TOPIC, ask, codec, elect, produce_all, read_all
from config_support import Log, now, restart
from confluent_kafka import Producer
from damaged_logs import blocked, fetch, kinds, reassign, start, write
from error_codes import ErrorCode
from stored_batches import stored
from waiting import wait

PAGE = 4096
CONFIG = {
    "log.cleaner.backoff.ms": 20,
    "replica.fetch.backoff.ms": 100,
    "auto.leader.rebalance.enable": "false",
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
}
EAGER = {"cleanup.policy": "compact", "max.compaction.lag.ms": 1, "delete.retention.ms": 1}


@pytest.fixture
def c():
    timers = {**lab.LAB, "replica.lag.time.max.ms": 20000}
    with lab.Cluster("--lab", "--brokers=2", "--controllers=1", config=CONFIG, timers=timers) as running:
        yield running


def fill(log, count=100):
    for n in range(count):
        log.append(value=b"%04d" % n + b"." * 300, acks=-1)


def checkpointed(log, high_watermark):
    wait("a checkpoint", lambda: log.checkpoint("replication-offset-checkpoint") == high_watermark)


def zero_page(path, page):
    with open(path, "r+b") as file:
        os.pwrite(file.fileno(), bytes(PAGE), page * PAGE)


def next_offset(node, topic):
    return wait("a write", lambda: (result := write(node, topic))[0] == 0 and result)[1]


def delete_records(log, offset):
    topics = [{"Name": log.name, "Partitions": [{"PartitionIndex": 0, "Offset": offset}]}]
    response = ask(log.broker, "DeleteRecords", 2, {"Topics": topics, "TimeoutMs": 20000})
    assert response["Topics"][0]["Partitions"][0]["LowWatermark"] == offset


@pytest.mark.parametrize("segment_bytes", [1 << 20, 10_000])
def test_an_unwritten_page_is_a_torn_tail_and_the_batches_after_it_are_kept(c, segment_bytes):
    log = Log(c, {"internal.segment.bytes": segment_bytes})
    fill(log)
    checkpointed(log, 100)
    log.broker.kill()
    assert log.checkpoint("recovery-point-offset-checkpoint") == 0
    first = log.directory / f"{0:020}.log"
    intact = sum("count" in batch for batch in codec.batches(first.read_bytes()[:PAGE]))
    zero_page(first, 1)
    start(log.broker)
    assert next_offset(log.broker, log.name) == intact
    assert log.state()["repair"] is None
    kept = b"".join(path.read_bytes() for path in log.directory.glob("*.torn"))
    assert all(b"%04d..." % n in kept for n in range(2 * intact + 3, 100))
    assert ".torn" in log.broker.log()
    assert "records_lost" in kinds(c, log.name, 1)


@pytest.mark.mostly_slow
@pytest.mark.parametrize("follower", ["has more", "has less", "stays down"])
def test_a_last_leader_that_lost_committed_records_leads_only_if_no_follower_has_more(c, follower):
    log, other = Log(c, replicas=(1, 2)), c.brokers[2]
    fill(log)
    checkpointed(log, 100)
    other.kill()
    wait("a lone leader", lambda: c.partition(log.name)["isr"] == [1])
    log.broker.kill()
    zero_page(log.directory / f"{0:020}.log", 2)
    if follower == "has less":
        zero_page(other.data / log.directory.name / f"{0:020}.log", 1)
    if follower != "stays down":
        start(other)
    start(log.broker)
    if follower == "has more":
        assert next_offset(other, log.name) == 100
    else:
        assert 0 < next_offset(log.broker, log.name) < 100
    assert "replica_damaged" not in kinds(c, log.name, 1)
    assert ("records_lost" in kinds(c, log.name, 1)) == (follower != "has more")
    if follower != "stays down":
        wait("a full ISR", lambda: c.partition(log.name)["isr"] == [1, 2])


def test_a_retry_is_acknowledged_only_after_the_recovered_tail_is_synced(c):
    log = Log(c, {"flush.messages": 1})
    segment, batch = log.directory / f"{0:020}.log", {"pid": 4711, "pepoch": 0, "seq": 0}
    flags = f"-f -e trace=fdatasync -e inject=fdatasync:signal=KILL -o /dev/null -p {log.broker.pid}".split()
    with subprocess.Popen(["strace", *flags, "-P", segment], stderr=subprocess.PIPE, text=True) as strace:
        assert "attached" in strace.stderr.readline()
        with pytest.raises((AssertionError, OSError)):
            log.append(**batch)
    log.broker.gone(by=signal.SIGKILL)
    assert segment.stat().st_size > 0
    start(log.broker)
    wait("the retry is acknowledged", lambda: log.produce(acks=-1, **batch) == 0)
    assert log.state()["log_end_offset"] == 1, "as a duplicate"
    disk_faults.power_loss(log.broker)
    start(log.broker)
    assert next_offset(log.broker, log.name) == 1


def test_a_compacted_topic_shows_every_key_although_the_checkpoint_is_older(c):
    log = Log(c, EAGER | {"min.insync.replicas": 2}, replicas=(1, 2))
    keys = [b"%d" % n for n in range(10)]
    for key in keys:
        log.append(key=key, acks=-1)
    checkpointed(log, 10)
    checkpoint = log.broker.data / "replication-offset-checkpoint"
    old = checkpoint.read_text()
    for key in keys:
        log.append(key=key, acks=-1)
    wait("the first values are gone", lambda: stored(log) == list(range(10, 20)))
    c.brokers[2].kill()
    wait("a lone leader", lambda: c.partition(log.name)["isr"] == [1])
    # A change of the minimum clears the ELR, so that the leader is elected again without its follower.
    log.alter(TOPIC, log.name, {"min.insync.replicas": 3})
    log.broker.kill()
    checkpoint.write_text(old)
    start(log.broker)
    wait("it leads", lambda: log.state().get("role") == "leader")
    assert stored(log) == list(range(10, 20))


def test_deleted_records_stay_deleted_after_all_brokers_are_killed(c):
    log = Log(c, replicas=(1, 2))
    fill(log)
    delete_records(log, 60)
    for node in c.brokers.values():
        node.kill()
    for node in c.brokers.values():
        start(node)
    assert [log.state(at)["log_start_offset"] for at in (1, 2)] == [60, 60]


def test_an_old_log_start_does_not_hide_records_written_after_an_unclean_truncation(c):
    log = Log(c, {"unclean.leader.election.enable": "true"}, replicas=(1, 2))
    first, second = c.brokers[1], c.brokers[2]
    fill(log, 10)
    second.stop()
    fill(log, 90)
    delete_records(log, 60)
    first.stop()
    assert log.checkpoint("log-start-offset-checkpoint") == 60
    start(second)
    assert next_offset(second, log.name) == 10
    start(first)
    for _ in range(70):
        write(second, log.name)
    wait("the follower has the new records", lambda: log.state(1).get("high_watermark") == 81)
    first.kill()
    start(first)
    assert log.state(1)["log_start_offset"] <= 10
    assert fetch(second, log.name, 20)["ErrorCode"] == 0


@pytest.mark.parametrize("missed", ["marker", "tombstone"])
def test_a_replica_that_was_moved_away_and_back_discards_its_old_log(c, missed):
    log, returning = Log(c, EAGER, replicas=(1, 2)), c.brokers[2]
    # The coordinator must be on the broker that stays.
    returning.stop()
    producer = Producer({"bootstrap.servers": log.broker.kafka, "transactional.id": log.name, "log_level": 0})
    producer.init_transactions(60)
    start(returning)
    wait("a full ISR", lambda: c.partition(log.name)["isr"] == [1, 2])

    def transaction(key, value, commit=True):
        producer.begin_transaction()
        producer.produce(log.name, value, key=key, partition=0, timestamp=now())
        assert producer.flush(60) == 0
        if commit:
            producer.commit_transaction(60)

    transaction(b"stale", b"stale", commit=missed == "tombstone")
    end = wait(
        "replication",
        lambda: (end := log.state()["log_end_offset"]) == log.state(2)["log_end_offset"] and end,
    )
    returning.stop()
    reassign(c, log.name, [1])
    if missed == "marker":
        producer.abort_transaction(60)
    else:
        transaction(b"stale", None)

    def expired():
        transaction(b"fresh", b"fresh")
        return min(stored(log)) > end + 1

    wait("the leader has removed what the replica missed", expired)
    reassign(c, log.name, [2, 1])
    restart(returning, {})
    wait("a full ISR", lambda: c.partition(log.name)["isr"] == [1, 2])
    assert elect(log.broker, log.name) == 0
    wait("it leads", lambda: log.state(2)["role"] == "leader")
    assert {value for _, value in read_all(returning.kafka, log.name)} == {b"fresh"}


@pytest.mark.mostly_slow
@pytest.mark.parametrize(
    ("removed", "marker"),
    [(files, "current") for files in ["*", "*-*", "*-0 *-offset-checkpoint", "*-0"]] + [("*-*", "0.2.0")],
)
def test_a_broker_that_was_emptied_after_a_clean_stop_erases_no_other_replica(c, topic, removed, marker):
    c.create(topic, [[1, 2]], min_insync_replicas=2)
    produce_all(c.bootstrap, topic, [b"kept"], acks="all")
    emptied, intact = c.brokers[1], c.brokers[2]
    intact.stop()
    emptied.stop()
    if marker == "0.2.0":
        path = emptied.data / ".kafka_cleanshutdown"
        fields = json.loads(path.read_text())
        del fields["recoveryPointsCrc"]
        path.write_text(json.dumps(fields))
    subprocess.run(f"rm -r {removed}", shell=True, cwd=emptied.data, check=True)
    start(emptied)
    start(intact)
    assert read_all(c.bootstrap, topic) == [(0, b"kept")]
    wait("both are in sync", lambda: len(c.partition(topic)["isr"]) == 2)


@pytest.mark.parametrize("copied", ["stopped", "running"])
def test_an_older_copy_beside_the_last_clean_shutdown_marker_erases_no_record(c, topic, tmp_path, copied):
    c.create(topic, [[1, 2]], min_insync_replicas=2)
    produce_all(c.bootstrap, topic, [b"early"], acks="all")
    restored, intact = c.brokers[1], c.brokers[2]
    copy = f"cp -a * {tmp_path}"
    restored.stop()
    if copied == "stopped":
        subprocess.run(copy, shell=True, cwd=restored.data, check=True)
    start(restored)
    wait("both are in sync", lambda: len(c.partition(topic)["isr"]) == 2)
    if copied == "running":
        restored.pause()
        subprocess.run(copy, shell=True, cwd=restored.data, check=True)
        restored.go_on()
    produce_all(c.bootstrap, topic, [b"late"], acks="all", enable_idempotence=True)
    intact.stop()
    restored.stop()
    subprocess.run(f"rm -r *; cp -a {tmp_path}/* .", shell=True, cwd=restored.data, check=True)
    start(restored)
    start(intact)
    wait("both are in sync", lambda: len(c.partition(topic)["isr"]) == 2)
    assert read_all(c.bootstrap, topic) == [(0, b"early"), (1, b"late")]


@pytest.mark.mostly_slow
@pytest.mark.parametrize("change", ["rm -r *; cp -a {old}/* .", "rm -rf *-0 *-offset-checkpoint"])
def test_a_last_leader_with_outdated_logs_hands_over_even_after_another_crash(c, topic, tmp_path, change):
    outdated, intact = c.brokers[1], c.brokers[2]
    kept, added, recreated = topics = [f"{topic}.{name}" for name in ["kept", "added", "recreated"]]
    for name in [kept, recreated]:
        c.create(name, [[1, 2]], min_insync_replicas=1)
        produce_all(c.bootstrap, name, [b"early"], acks="all", enable_idempotence=True)
    outdated.pause()
    subprocess.run(f"cp -a * {tmp_path}", shell=True, cwd=outdated.data, check=True)
    outdated.go_on()
    ask(intact, "DeleteTopics", 6, {"Topics": [{"Name": recreated}], "TimeoutMs": 20000})
    wait("it is deleted", lambda: not list(c.data.glob(f"*/{recreated}-0")))
    for name in [added, recreated]:
        c.create(name, [[1, 2]], min_insync_replicas=1)

    def are_in_sync():
        return all(len(c.partition(name)["isr"]) == 2 for name in topics)

    for name in topics:
        produce_all(c.bootstrap, name, [b"late"], acks="all", enable_idempotence=True)
    wait("both are in sync", are_in_sync)
    intact.stop()
    outdated.stop()
    subprocess.run(change.format(old=tmp_path), shell=True, cwd=outdated.data, check=True)

    for controller in c.controllers.values():
        controller.pause()
    outdated.start()
    wait("the marker is read", lambda: not (outdated.data / ".kafka_cleanshutdown").exists())
    outdated.kill()
    subprocess.run(change.format(old=tmp_path), shell=True, cwd=outdated.data, check=True)
    for controller in c.controllers.values():
        controller.go_on()
    start(intact)
    start(outdated)
    wait("the intact broker leads", lambda: all(c.partition(name)["leader"] == 2 for name in topics))
    wait("both are in sync", are_in_sync)
    expected = [[(0, b"early"), (1, b"late")], [(0, b"late")], [(0, b"late")]]
    assert [read_all(c.bootstrap, name) for name in topics] == expected
    assert "The logs may be an older copy" in outdated.log()
    wait("the stale marker is removed", lambda: not (outdated.data / ".minikafka-stale-shutdown").exists())


def test_the_loss_of_an_emptied_last_leader_can_be_accepted(c, topic):
    c.create(topic, [[1, 2]], min_insync_replicas=1)
    produce_all(c.bootstrap, topic, [b"lost"], acks="all")
    emptied = c.brokers[1]
    c.brokers[2].stop()
    emptied.stop()
    subprocess.run("rm -r *", shell=True, cwd=emptied.data, check=True)
    emptied.start()
    wait("the repair is blocked", lambda: "A blocked repair" in emptied.log())
    emptied.stop()
    (emptied.data / f"{topic}-0").mkdir(exist_ok=True)
    (emptied.data / f"{topic}-0" / "accept-data-loss").touch()
    start(emptied)
    produce_all(emptied.kafka, topic, [b"new"], acks="all", enable_idempotence=True)
    assert read_all(emptied.kafka, topic) == [(0, b"new")]


def restore_a_copy_with_a_truncated_tail(c, topic, tmp_path):
    """Leaves both brokers stopped. Broker 1 has the copy, and was the last leader."""
    c.create(topic, [[1, 2]], min_insync_replicas=1)
    outdated, intact = c.brokers[1], c.brokers[2]
    produce_all(c.bootstrap, topic, [b"early"], acks="all", enable_idempotence=True)
    intact.stop()
    produce_all(outdated.kafka, topic, [b"dropped"] * 3, acks="1")
    outdated.stop()
    subprocess.run(f"cp -a * {tmp_path}", shell=True, cwd=outdated.data, check=True)
    start(intact)
    wait("the follower is elected", lambda: elect(intact, topic, unclean=True) == 0)
    start(outdated)
    wait("both are in sync", lambda: len(c.partition(topic)["isr"]) == 2)
    produce_all(c.bootstrap, topic, [b"late"], acks="all", enable_idempotence=True)
    intact.stop()
    outdated.stop()
    restore(outdated, tmp_path)
    return outdated, intact


@pytest.mark.parametrize("high_watermark", [4, 5])
def test_an_older_copy_with_a_truncated_tail_yields_to_a_later_epoch(c, topic, tmp_path, high_watermark):
    outdated, intact = restore_a_copy_with_a_truncated_tail(c, topic, tmp_path)
    # A copy of a running broker can have a checkpoint that is newer than its log.
    (outdated.data / "replication-offset-checkpoint").write_text(f"0\n1\n{topic} 0 {high_watermark}\n")
    start(intact)
    start(outdated)
    wait("both are in sync", lambda: len(c.partition(topic)["isr"]) == 2)
    assert read_all(c.bootstrap, topic) == [(0, b"early"), (1, b"late")]


def test_an_older_copy_waits_for_its_follower_until_it_is_released(c, topic, tmp_path):
    outdated, _ = restore_a_copy_with_a_truncated_tail(c, topic, tmp_path)
    start(outdated)
    blocked(c, topic, 1)
    assert write(outdated, topic)[0] == ErrorCode.KAFKA_STORAGE_ERROR
    assert elect(outdated, topic, unclean=True) == 0
    wait("it goes on", lambda: write(outdated, topic) == (0, 4))
    assert "Committed records may be lost" in outdated.log()


def restore(broker, copy):
    subprocess.run(f"rm -r *; cp -a {copy}/* .", shell=True, cwd=broker.data, check=True)


@pytest.mark.parametrize("role", ["last leader", "follower"])
def test_an_older_copy_does_not_bring_back_a_deleted_key(c, tmp_path, role):
    log, outdated = Log(c, EAGER, replicas=(1, 2)), c.brokers[2]
    produce_all(c.bootstrap, log.name, [b"deleted"], key=b"deleted", acks="all")
    outdated.pause()
    subprocess.run(f"cp -a * {tmp_path}", shell=True, cwd=outdated.data, check=True)
    outdated.go_on()
    produce_all(c.bootstrap, log.name, [None], key=b"deleted", acks="all")

    def has_expired():
        produce_all(c.bootstrap, log.name, [b"kept"], key=b"kept", acks="all")
        return min(stored(log)) > 1

    wait("the tombstone has expired", has_expired)
    wait("a full ISR", lambda: len(c.partition(log.name)["isr"]) == 2)
    for broker in [log.broker, outdated] if role == "last leader" else [outdated, log.broker]:
        broker.stop()
    restore(outdated, tmp_path)
    if role == "follower":
        # It must still know of the copy after a run without a leader.
        start(outdated)
        outdated.stop()
    start(log.broker)
    start(outdated)
    wait("the stale marker is removed", lambda: not (outdated.data / ".minikafka-stale-shutdown").exists())
    wait("it has caught up", lambda: len(log.state()["isr"]) == 2)
    log.broker.stop()
    assert {value for _, value in read_all(outdated.kafka, log.name)} == {b"kept"}


def test_a_coordinator_counts_as_loading_while_it_waits_for_followers(c):
    outdated = c.brokers[1]
    c.create("__consumer_offsets", [[1, 2]], min_insync_replicas=1, cleanup_policy="compact")

    def error_code():
        return ask(outdated, "OffsetFetch", 5, {"GroupId": "g", "Topics": None})["ErrorCode"]

    wait("it has loaded", lambda: error_code() == 0)
    c.brokers[2].stop()
    outdated.stop()
    (outdated.data / "recovery-point-offset-checkpoint").unlink()
    start(outdated)
    wait("it leads", lambda: c.state("__consumer_offsets", 0, 1)["role"] == "leader")
    codes = []
    wait("it has loaded", lambda: codes.append(error_code()) or codes[-1] == 0)
    assert set(codes) <= {ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, 0}
    assert "Looking for a more complete replica" in outdated.log()
