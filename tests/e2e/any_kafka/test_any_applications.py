"""What the standard protocol shows of records and groups. Each group has its topic's name."""

import signal

import pytest
from any_cluster import AnyCluster
from clients import BROKER, TOPIC, ask, codec, configure
from cluster import BINARY
from config_support import HOUR, now
from findings import problems, producer, repeating, send
from group_members import Member, Members
from protocol_explain import MARKS, assert_not_checked, await_first, explain, run, verdict
from waiting import eventually

pytestmark = MARKS
TRANSACTIONAL = 0x10


@pytest.fixture(scope="module")
def c(tmp_path_factory):
    config = {"log.retention.check.interval.ms": 500, "auto.create.topics.enable": "false"}
    with AnyCluster(tmp_path_factory.mktemp("any"), config=config) as c:
        yield c


@pytest.fixture(params=["librdkafka", pytest.param("librdkafka-848", marks=pytest.mark.slow, id="kraft-848")])
def members(request, c, tmp_path):
    with Members(request.param, c.bootstrap, tmp_path) as members:
        yield members


def fill(c, topic, records, partitions=1, timestamp=0, **config):
    c.create(topic, [[1]] * partitions, **config)
    assert not send(producer(c.bootstrap), topic, count=records, key=b"k", timestamp=timestamp)


def begin_transaction(c, topic, *partitions):
    client = producer(c.bootstrap, transactional_id=topic, transaction_timeout_ms=900_000)
    client.init_transactions(60)
    client.begin_transaction()
    for partition in partitions:
        assert not send(client, topic, partition=partition)
    return client


def test_size_limits_and_refused_records(c, topic):
    fill(c, topic, 1, max_message_bytes=1000, cleanup_policy="compact")
    assert verdict(c.bootstrap, f"{topic} --size 2000")["error"] == "MESSAGE_TOO_LARGE"
    assert send(producer(c.bootstrap), topic, bytes(2000), key=b"k") == {"MSG_SIZE_TOO_LARGE"}
    assert_not_checked(explain(c.bootstrap, topic), "write", "max.message.bytes=1000", "without a key")


def test_a_misspelt_topic(c):
    c.create("payments", [[1]])
    result = run(c.bootstrap, "explain paymnets")
    assert "does not exist" in result.stdout and "did you mean payments?" in result.stderr
    assert explain(c.bootstrap, "pay/ments")["error"] == "INVALID_TOPIC_EXCEPTION"


def test_settings_keep_records(c, topic):
    fill(c, f"{topic}-kept", 1, retention_ms=-1)
    await_first(c.bootstrap, f"{topic}-kept", "note retention_waits", "retention.ms=-1")
    fill(c, f"{topic}-keyed", 5, cleanup_policy="compact")
    await_first(
        c.bootstrap, f"{topic}-keyed", "note compaction_waits", "active segment", "segment.ms=604800000"
    )
    fill(c, f"{topic}-ahead", 1, timestamp=now() + HOUR // 2, retention_ms=5000)
    await_first(c.bootstrap, f"{topic}-ahead", "problem future_timestamp", "in the future")

    fill(c, topic, 1, timestamp=now() - 2 * HOUR)
    assert not send(producer(c.bootstrap), topic)
    assert configure(c.brokers[1], TOPIC, topic, retention_ms=HOUR)[0] == 0
    await_first(
        c.bootstrap, topic, "note retention_waits", "despite retention.ms", "active segment", "segment.ms"
    )


@pytest.mark.slow
def test_an_open_transaction_in_one_of_twelve_partitions(c, topic):
    c.create(topic, [[1]] * 12)
    client = begin_transaction(c, topic, 7)
    answer = await_first(c.bootstrap, topic, "problem transaction_open", f"{topic}-7", f'"{topic}"')
    assert answer["read_committed"]["transaction"]["status"] == "open"
    client.commit_transaction(60)
    assert not problems(explain(c.bootstrap, topic))


def test_a_hanging_transaction(c, topic):
    broker = c.brokers[1]
    c.create(topic, [[1]])
    assert configure(broker, BROKER, "", transaction_partition_verification_enable="false")[0] == 0
    data = [{"Index": 0, "Records": codec.batch(attrs=TRANSACTIONAL, pid=999_999, pepoch=0, seq=0, ts=now())}]
    request = {"TransactionalId": topic, "Acks": 1, "TopicData": [{"Name": topic, "PartitionData": data}]}

    def is_written():
        return not ask(broker, "Produce", 9, request)["Responses"][0]["PartitionResponses"][0]["ErrorCode"]

    eventually("the write is stored", is_written, 30)
    remedy = f"abort --topic {topic} --partition 0 --start-offset 0"
    await_first(c.bootstrap, f"{topic} --watch 0", "problem transaction_hanging", "producer 999999", remedy)


@pytest.mark.slow
def test_a_consumer_is_stuck(c, members, topic):
    """Ten seconds cannot tell it from one that commits rarely, and a producer may give any timestamp."""
    for name, timestamp in [(topic, now() - HOUR), (f"{topic}-new", 0)]:
        fill(c, name, 20, timestamp=timestamp)
        members.start(name, stuck_at=7).await_lines("read 7")
    await_first(
        c.bootstrap, f"--group {topic}-new", "note offset_not_moving", "offset 7", "stuck on a record"
    )
    await_first(c.bootstrap, topic, "note offset_not_moving", "offset 7", "lag of 13", "By its timestamp")


@pytest.mark.slow
def test_a_consumer_is_slow(c, members, topic):
    fill(c, topic, 500)
    client = producer(c.bootstrap)
    members.start(topic, work_ms=300, enable_auto_commit="true").await_lines("read", 20)
    with repeating(lambda: send(client, topic, count=10), every=0.2):
        await_first(c.bootstrap, f"--group {topic}", "problem consumer_slow")


def test_all_records_are_in_one_partition(c, members, topic):
    fill(c, topic, 5000, partitions=6)
    members.start(topic, work_ms=500).await_lines("committed")
    await_first(c.bootstrap, f"--group {topic}", "problem hot_partition", "more consumers cannot help")


@pytest.mark.slow
def test_endless_rebalances(c, members, topic):
    fill(c, topic, 10)
    timers = {"max_poll_interval_ms": 6000, "session_timeout_ms": 6000, "heartbeat_interval_ms": 1000}
    members.start(topic, work_ms=9000, **timers).await_lines("read")
    await_first(
        c.bootstrap, f"--group {topic} --watch 22s", "problem members_keep_leaving", "max.poll.interval.ms"
    )


@pytest.mark.slow
def test_a_rebalance_waits_for_a_member(c, members, topic):
    fill(c, topic, 10, partitions=2)
    members.start(topic, client_id="busy", work_ms=200_000).await_lines("read")
    members.started[0].process.send_signal(signal.SIGSTOP)
    members.start(topic)
    code = "waiting_for_revocation" if "848" in members.client else "waiting_for_join"
    await_first(c.bootstrap, f"--group {topic}", f"problem {code}", "client busy")


def test_a_new_group_and_a_spare_member(c, members, topic):
    fill(c, topic, 10)
    for _ in range(2):
        members.start(topic, auto_offset_reset=None)
    assert run(c.bootstrap, f"wait stable {topic} --members 2 --timeout 100s").returncode == 0
    answer = await_first(c.bootstrap, f"--group {topic} --watch 0", "note no_committed_offset", "10 records")
    assert "2 members for 1 partition" in str(answer["findings"])
    assert_not_checked(answer, "be_assigned", "partition.assignment.strategy", "offsets.retention.minutes")


def test_records_are_deleted_unread(c, members, topic):
    fill(c, topic, 10)
    members.start(topic, stop_at=2).await_exit()
    assert configure(c.brokers[1], TOPIC, topic, retention_ms=1)[0] == 0
    words = "committed offset 3", "starts at 10"
    await_first(c.bootstrap, f"--group {topic} --watch 0", "problem records_deleted_unread", *words)


def test_the_lag_is_only_markers_and_aborted_records(c, members, topic):
    c.create(topic, [[1]] * 3)
    begin_transaction(c, topic, 0, 1, 2).commit_transaction(60)
    begin_transaction(c, topic, 0).abort_transaction(60)
    members.start(topic).await_lines("committed 1", 3)
    await_first(c.bootstrap, f"--group {topic} --watch 0", "note lag_is_markers", "lag of 5")


def test_a_consumer_uses_assign(c, tmp_path, topic):
    fill(c, topic, 1)
    client = producer(c.bootstrap)
    with Members("librdkafka", c.bootstrap, tmp_path) as members, repeating(lambda: send(client, topic), 0.5):
        members.start(topic, assign=0).await_lines("committed", 3)
        await_first(
            c.bootstrap,
            f"--group {topic} --watch 3s",
            "note commits_without_members",
            "every record",
            "subscribe()",
        )
        await_first(c.bootstrap, "--group nobody", "problem unknown", "offsets.retention.minutes")


def test_three_offsets_replicas_on_one_broker(tmp_path):
    with AnyCluster(tmp_path, config={"offsets.topic.replication.factor": 3}) as c:
        for subject in ("--group billing", ""):
            await_first(c.bootstrap, subject, "problem offsets_topic_missing", "needs 3 brokers")


def test_the_topic_of_a_group_has_no_leader(tmp_path):
    with AnyCluster(tmp_path, brokers=2, controllers=1) as c:
        c.create("__consumer_offsets", [[1]], cleanup_policy="compact")
        c.create("t", [[2]])
        assert not send(producer(c.bootstrap), "t")
        with Members("librdkafka", c.bootstrap, tmp_path) as members:
            members.start("t").await_lines("committed 1")
            c.brokers[2].stop()
            await_first(c.bootstrap, "--group t", "problem no_leader", "t-0", "broker 2")


def test_a_member_that_retries_prints_the_cause(tmp_path):
    with AnyCluster(tmp_path, brokers=2, controllers=1) as c:
        c.create("__consumer_offsets", [[2]], cleanup_policy="compact")
        c.create("t", [[1]])
        c.brokers[2].stop()
        words = f"consume t --group g --timeout 5s -b {c.bootstrap}".split()
        member = Member(
            ["env", "MINIKAFKA_EXPLAIN_EVIDENCE=protocol", BINARY, *words], tmp_path / "member.txt"
        )
        try:
            member.await_lines("  cause: Group g cannot commit")
        finally:
            member.process.kill()
            member.process.wait()
