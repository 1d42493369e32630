"""A file whose system calls are slow or never return delays only its own partition."""

import contextlib
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import pytest
from clients import TOPIC, Raw, Writer, ask, codec, configure, produce_all, read_all, reassign
from cluster import Cluster, eventually
from config_support import now
from disk_faults import WRITES, await_call, failing_calls, segment
from error_codes import ErrorCode
from group_support import OFFSETS, Group
from metrics import Metrics
from stalled_writes import Pipeline

FOREVER = "delay_enter=3600s"
# Only the disk's timeout, which follows the session's, can change an ISR.
TIMERS = {"broker.heartbeat.interval.ms": 200, "replica.lag.time.max.ms": 600_000}
CONFIG = {
    "minikafka.front.threads": 1,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 1,
    "replica.high.watermark.checkpoint.interval.ms": 200,
}


@contextlib.contextmanager
def two_topics(timeout_ms):
    timers = TIMERS | {"broker.session.timeout.ms": timeout_ms}
    with Cluster("--controllers=1", timers=timers, config=CONFIG) as c:
        for topic in ("hung", "other"):
            c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
            assert write(c, topic, b"first") == 0
        yield c


@pytest.fixture
def c():
    with two_topics(5000) as c:
        yield c


@pytest.fixture
def patient():
    """No operation times out here, so whatever succeeds has not waited for the file."""
    with two_topics(600_000) as c:
        yield c


def write(c, topic, value=b"v", at=1, acks=-1):
    with contextlib.closing(Raw(c.brokers[at], 40)) as raw:
        response = raw.produce(topic, value, acks=acks, timeout=30_000)
    return response if isinstance(response, str) else response[0]


def fetch(c, *topics, offset=0):
    """Whether each topic returns records."""
    partitions = [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20}]
    wanted = [{"Topic": it, "Partitions": partitions} for it in topics]
    request = {"ReplicaId": -1, "MaxWaitMs": 100, "MinBytes": 1, "MaxBytes": 1 << 20, "Topics": wanted}
    responses = [it["Partitions"][0] for it in ask(c.brokers[1], "Fetch", 6, request)["Responses"]]
    assert not any(it["ErrorCode"] for it in responses), responses
    return [bool(it["Records"]) for it in responses]


def hang(c, broker, calls=WRITES, topic="hung"):
    return failing_calls(c.brokers[broker], segment(c.brokers[broker], topic), calls, FOREVER)


def await_isr(c, topic, isr, at=2):
    eventually(f"the ISR is {isr}", lambda: c.partition(topic, at=at)["isr"] == isr, 40)


def values(c, topic):
    return [value for _, value in read_all(c.bootstrap, topic)]


def assert_explained(c, broker, query):
    def check():
        text = c.brokers[broker].get(f"/v1/explain?{query}")["text"]
        assert "has a hung disk" in text and str(segment(c.brokers[broker], "hung")) in text
        return True

    eventually("explain names the file", check, 30)


def assert_repaired(c, topic="hung"):
    await_isr(c, topic, [1, 2, 3])
    assert len({segment(it, topic).read_bytes() for it in c.brokers.values()}) == 1


@pytest.mark.parametrize("broker", [1, 3], ids=["leader", "follower"])
def test_a_stalled_append_delays_nothing_else(patient, broker):
    c, node = patient, patient.brokers[broker]
    with ThreadPoolExecutor() as pool, hang(c, broker) as trace:
        waiting = [pool.submit(write, c, "hung") for _ in range(3)]
        await_call(trace)
        assert write(c, "other") == 0
        assert fetch(c, "hung", "other")[1]
        assert Metrics(node)("kafka_log_log_logendoffset", topic="hung") == 1
        assert c.state("hung", 0, broker)["isr"] == [1, 2, 3]
        node.ready()
        assert configure(node, TOPIC, "hung", retention_ms="1000000000")[0] == 0
        assert write(c, c.create("new", [[1, 2, 3]])) == 0
        assert not any(it.done() for it in waiting)
    assert [it.result() for it in waiting] == [0, 0, 0]
    assert c.partition("hung")["epoch"] == 0


def test_expensive_writes_to_a_stalled_file_leave_workers_for_others(patient):
    def write_compressed(topic):
        config = {"compression_type": "lz4", "message_max_bytes": 16 << 20}
        return produce_all(c.bootstrap, topic, [bytes(8 << 20)], **config)[0][1]

    c, count = patient, max(os.cpu_count(), 4) + 1
    with ThreadPoolExecutor(count) as pool, hang(c, 1) as trace:
        waiting = [pool.submit(write_compressed, "hung") for _ in range(count)]
        await_call(trace)
        assert [write_compressed("other") for _ in range(3)] == [None] * 3
    assert [it.result() for it in waiting] == [None] * count


@pytest.mark.slow
def test_a_stalled_read_delays_neither_consumers_nor_followers_of_other_topics(patient):
    c = patient
    c.brokers[3].stop()
    assert write(c, "hung") == write(c, "other") == 0
    with hang(c, 1, "pread64,preadv") as trace:
        c.brokers[3].start()
        await_call(trace)
        await_isr(c, "other", [1, 2, 3])
        eventually("the stall is known", lambda: fetch(c, "hung", "other") == [False, True], 30)
    assert_repaired(c)


def test_a_stalled_epoch_checkpoint_delays_no_other_election(patient):
    c = patient
    file = c.brokers[2].data / "hung-0" / "leader-epoch-checkpoint.tmp"
    with failing_calls(c.brokers[2], file, "openat,open", FOREVER) as trace:
        assert reassign(c.brokers[1], "hung", [2, 3]) == 0
        await_call(trace)
        assert reassign(c.brokers[1], "other", [2, 3]) == 0
        eventually("broker 2 leads", lambda: write(c, "other", at=2) == 0, 30)
    assert write(c, "hung", at=2) == 0


def test_a_stalled_marker_delays_no_other_transaction(patient):
    c = patient
    producers = {}
    for topic in ("hung", "other"):
        producer = confluent_kafka.Producer({"bootstrap.servers": c.bootstrap, "transactional.id": topic})
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce(topic, b"committed")
        assert producer.flush(60) == 0
        producers[topic] = producer
    with ThreadPoolExecutor() as pool, hang(c, 1) as trace:
        pool.submit(producers["hung"].commit_transaction, 60)
        await_call(trace)
        producers["other"].commit_transaction(30)
        eventually("it is visible", lambda: values(c, "other") == [b"first", b"committed"], 30)
    eventually("so is this", lambda: values(c, "hung") == [b"first", b"committed"], 30)


@pytest.mark.slow
def test_a_slow_file_keeps_its_leader_and_starves_no_reader(c):
    with failing_calls(c.brokers[1], segment(c.brokers[1], "hung"), WRITES, "delay_enter=500ms"):
        writers = [Writer(c.brokers[1], "hung", acks=1, pause=0) for _ in range(3)]
        eventually("longer than the timeout", lambda: c.state("hung", 0, 1)["high_watermark"] > 14, 60)
        eventually("a consumer reads", lambda: fetch(c, "hung", "other", offset=1)[0], 30)
        assert c.brokers[2].get("/v1/explain?topic=hung")["cause"] == "leader_disk_slow"
    for writer in writers:
        writer.end()
    assert c.partition("hung")["epoch"] == 0


@pytest.mark.mostly_slow
@pytest.mark.parametrize(
    ("broker", "calls"), [(1, WRITES), (1, "fdatasync"), (3, WRITES)], ids=["leader", "sync", "follower"]
)
def test_a_hung_replica_leaves_until_its_call_returns(c, broker, calls):
    healthy = [it for it in (1, 2, 3) if it != broker]
    if calls == "fdatasync":
        assert configure(c.brokers[1], TOPIC, "hung", flush_messages="1")[0] == 0
    with hang(c, broker, calls):
        # The client's own timeouts are too long to help.
        config = {"enable_idempotence": True, "request_timeout_ms": 300_000, "socket_timeout_ms": 300_000}
        assert produce_all(c.bootstrap, "hung", [b"second"], **config) == [(b"second", None, 1)]
        await_isr(c, "hung", healthy, at=broker)
        assert_explained(c, broker, "topic=hung")
        assert_explained(c, broker, "cluster=true")
        assert Metrics(c.brokers[broker])("kafka_server_replicamanager_offlinereplicacount") == 1
        assert write(c, "other") == 0 and c.partition("other")["epoch"] == 0
        eventually(
            "it sends clients on", lambda: write(c, "hung", at=broker) == ErrorCode.NOT_LEADER_OR_FOLLOWER, 30
        )
        assert c.partition("hung")["isr"] == healthy
    assert_repaired(c)
    assert values(c, "hung") == [b"first", b"second"]


@pytest.mark.slow
@pytest.mark.no_stall
def test_a_hung_leader_passes_over_a_disk_that_was_slow_a_moment_ago(c):
    with failing_calls(c.brokers[2], segment(c.brokers[2], "other"), WRITES, "delay_enter=4s"):
        assert write(c, "other") == 0
    with hang(c, 1):
        assert write(c, "hung") == "closed"
        # The broker closes the connection as it applies the new role, and publishes the metadata afterwards.
        await_isr(c, "hung", [2, 3], at=1)
        assert c.partition("hung", at=1)["leader"] == 3


def test_a_write_that_returns_after_the_handover_is_not_acknowledged(c):
    with ThreadPoolExecutor() as pool, hang(c, 1):
        late = pool.submit(write, c, "hung", b"late", acks=1)
        await_isr(c, "hung", [2, 3], at=1)
    assert late.result() != 0
    assert_repaired(c)
    assert values(c, "hung") == [b"first"]


def test_requests_wait_for_a_hung_replica_that_nobody_can_replace(c):
    c.create("sole", [[1]])
    with ThreadPoolExecutor() as pool, hang(c, 1, topic="sole"):
        before = pool.submit(write, c, "sole")
        eventually("the hang is known", lambda: "The disk hangs" in c.brokers[1].log(), 30)
        after = pool.submit(write, c, "sole")
        explanation = c.brokers[2].get("/v1/explain?topic=sole")
        assert explanation["cause"] == "disk_hung" and "No healthy replica" in explanation["text"]
        assert write(c, "other") == 0
        assert not before.done() and not after.done()
    assert [before.result(), after.result()] == [0, 0]


def test_a_replica_that_is_elected_again_while_it_hangs_refuses_writes_and_resumes_in_order(c):
    def send(sequence):
        records = codec.batch(1, ts=now(), pid=7, pepoch=0, seq=sequence)
        data = [{"Name": "pair", "PartitionData": [{"Index": 0, "Records": records}]}]
        request = {"TransactionalId": None, "Acks": 1, "TimeoutMs": 5000, "TopicData": data}
        return ask(c.brokers[1], "Produce", 8, request)["Responses"][0]["PartitionResponses"][0]["ErrorCode"]

    c.create("pair", [[1, 2]], min_insync_replicas=2)
    with hang(c, 1, topic="pair"):
        assert write(c, "pair") == "closed"
        c.brokers[2].stop()
        eventually("it leads again", lambda: send(0) == ErrorCode.KAFKA_STORAGE_ERROR, 30)
    eventually("it resumes", lambda: write(c, "pair", acks=1) == 0, 30)
    assert [send(1), send(0), send(1)] == [ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, 0, 0]


def test_a_hung_replica_can_be_moved_away_and_back(c):
    with hang(c, 1):
        assert write(c, "hung") == "closed"
        for replicas in ([2, 3], [2, 3, 1]):
            assert reassign(c.brokers[2], "hung", replicas) == 0
            eventually("the move", lambda it=replicas: c.partition("hung", at=1)["replicas"] == it, 30)
        assert write(c, "other") == 0
        assert not list(c.brokers[1].data.glob("hung-0.*"))
    assert_repaired(c)


def test_a_hung_coordinator_hands_its_groups_over(c):
    group = Group(c)
    assert group.commit("other", 1) == 0
    old = group.node
    (file,) = [it for it in old.data.glob(f"{OFFSETS}-*/*.log") if it.stat().st_size]
    with ThreadPoolExecutor() as pool, failing_calls(old, file, WRITES, FOREVER) as trace:
        commit = pool.submit(group.commit, "other", 2)
        await_call(trace)
        assert Metrics(old).series
        assert commit.result() == ErrorCode.NOT_COORDINATOR
        eventually("another coordinator", lambda: group.find() and group.node is not old, 30)
        assert group.offsets() == [1] and group.commit("other", 3) == 0


def test_a_broker_whose_whole_disk_hangs_hands_everything_over(c):
    with failing_calls(c.brokers[1], None, f"{WRITES},fdatasync,fsync", FOREVER):
        assert write(c, "hung") == "closed"
        # Creating this log blocks the thread that applies metadata.
        topic = {"Name": "new", "NumPartitions": 3, "ReplicationFactor": 3}
        ask(c.brokers[2], "CreateTopics", 7, {"Topics": [topic], "timeoutMs": 10_000})
        for topic in ("hung", "other", "new"):
            await_isr(c, topic, [2, 3], at=1)
            assert produce_all(c.brokers[1].kafka, topic, [b"v"])[0][1] is None
        with pytest.raises(OSError, match="503"):
            c.brokers[1].get("/health/ready")
    for topic in ("hung", "other", "new"):
        assert_repaired(c, topic)


def test_checkpoints_continue_while_the_scrub_hangs():
    config = CONFIG | {"minikafka.log.scrub.interval.ms": 1000, "broker.session.timeout.ms": 5000}
    with Cluster("--controllers=1", "--brokers=1", timers=TIMERS, config=config) as c:
        assert write(c, c.create("hung", [[1]])) == 0
        with ThreadPoolExecutor() as pool, hang(c, 1, "pread64,preadv") as trace:
            await_call(trace)
            assert write(c, c.create("other", [[1]])) == 0
            checkpoint = c.brokers[1].data / "replication-offset-checkpoint"
            eventually("the checkpoint", lambda: "other 0 1" in checkpoint.read_text(), 40)
            eventually("the hang is known", lambda: "Replicas that wait for it: 0" in c.brokers[1].log(), 30)
            waiting = pool.submit(write, c, "hung")
            eventually("a client waits", lambda: "Replicas that wait for it: 1" in c.brokers[1].log(), 30)
        assert waiting.result() == 0


def test_a_shutdown_does_not_wait_for_a_hung_file(c):
    node = c.brokers[1]
    with hang(c, 1):
        assert write(c, "hung") == "closed"
        node.signal(signal.SIGTERM)
        eventually("it gives up", lambda: "Cannot close the logs" in node.log(), 30)
    node.gone()
    node.start()
    assert_repaired(c)


def test_hundreds_of_writers_to_a_stalled_file_leave_threads_for_others(patient):
    c = patient
    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(Pipeline(c)) for _ in range(300)]
        with hang(c, 1) as trace:
            for writer in writers:
                writer.send("hung")
            await_call(trace)
            assert [write(c, "other") for _ in range(10)] == [0] * 10
        assert [it.codes(1) for it in writers] == [[0]] * 300


def test_checkpoints_and_retention_continue_beside_a_stalled_append():
    config = {"log.initial.task.delay.ms": 100, "log.retention.check.interval.ms": 200}
    timers = TIMERS | {"broker.session.timeout.ms": 600_000}
    with Cluster("--controllers=1", "--brokers=1", timers=timers, config=CONFIG | config) as c:
        checkpoint = c.brokers[1].data / "replication-offset-checkpoint"
        c.create("hung", [[1]])
        with Pipeline(c) as writer, hang(c, 1) as trace:
            writer.send("hung")
            await_call(trace)
            c.create("other", [[1]], retention_ms=1)
            for end in (1, 2):
                assert write(c, "other") == 0
                eventually("the checkpoint", lambda it=end: f"other 0 {it}" in checkpoint.read_text(), 30)
                eventually("retention", lambda it=end: c.state("other", 0, 1)["log_start_offset"] == it, 30)


def test_groups_are_listed_behind_a_slow_commit(patient):
    group = Group(patient)
    assert group.commit("other", 1) == 0
    (file,) = [it for it in group.node.data.glob(f"{OFFSETS}-*/*.log") if it.stat().st_size]
    with ThreadPoolExecutor() as pool, failing_calls(group.node, file, WRITES, "delay_enter=2s") as trace:
        pool.submit(group.commit, "other", 2)
        await_call(trace)
        assert [it["GroupId"] for it in ask(group.node, "ListGroups", 3, {})["Groups"]] == [group.name]


def test_hung_syncs_make_room_for_a_sync_that_was_queued_behind_them():
    timers = TIMERS | {"broker.session.timeout.ms": 5000}
    with Cluster("--controllers=1", "--brokers=1", timers=timers) as c, contextlib.ExitStack() as stack:
        # A broker runs 16 syncs at once.
        hung = [c.create(f"hung{it}", [[1]], flush_messages=1) for it in range(16)]
        c.create("other", [[1]], flush_messages=1)
        files = [segment(c.brokers[1], it) for it in hung]
        trace = stack.enter_context(failing_calls(c.brokers[1], files, "fdatasync", FOREVER))
        for topic in hung:
            stack.enter_context(Pipeline(c)).send(topic)
        eventually("all syncs have started", lambda: trace.read_text().count("fdatasync(") == len(hung), 30)
        assert write(c, "other") == 0
