"""`explain` invents no problem, neither in a busy cluster nor on a starved machine."""

import contextlib
import itertools
import time

import programs
import pytest
from cluster import Cluster, eventually
from findings import (
    SINGLE_REPLICAS,
    await_no_problem,
    describe,
    explain,
    problems,
    producer,
    repeating,
    send,
)
from group_members import Member, Members
from group_support import Group
from runner import minikafka

ANSWERS = 100
# The consumer that commits once a minute does so twice in this time.
SECONDS = 135
HEARTBEAT_INTERVAL = 2
# A follower that is paused most of the time does delay writes.
NO_OUTAGE = {"nothing", "not_checked", "group_empty", "follower_slow"}


@contextlib.contextmanager
def word_count(c, directory):
    arguments = directory / "state", c.bootstrap, "counter", "lines"
    settings = "processing.guarantee=exactly_once_v2", "commit.interval.ms=1000"
    application = Member(programs.java("WordCount", *arguments, *settings).command, directory / "streams.log")
    try:
        yield application
    finally:
        application.process.kill()
        application.process.wait()


def transactions(c, topics):
    """Keeps a transaction open at nearly all times, and aborts every fifth."""
    client = producer(c.bootstrap, transactional_id="checkout")
    client.init_transactions(60)
    client.begin_transaction()
    numbers = itertools.count(1)

    def next_transaction():
        number = next(numbers)
        end = client.abort_transaction if number % 5 == 0 else client.commit_transaction
        end(60)
        client.begin_transaction()
        for topic in topics:
            assert not send(client, topic, partition=number % 3)

    return repeating(next_transaction, every=1)


@pytest.mark.slow
def test_a_healthy_cluster_shows_no_problem(tmp_path, record_property):
    config = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
    with Cluster("--brokers=3", "--controllers=1", config=config) as c, contextlib.ExitStack() as stack:
        busy = ["lines", "rare", "steady", "modern", "idle"]
        named = [*busy, "payments", "ledger", "quiet", "word-counts"]
        topics = named + [f"topic-{index}" for index in range(30 - len(named))]
        plain = producer(c.bootstrap)
        for index, topic in enumerate(topics):
            policy = "compact" if topic == "word-counts" or index % 10 == 9 else "delete"
            c.create(topic, [[1, 2, 3], [2, 3, 1], [3, 1, 2]], cleanup_policy=policy, min_insync_replicas=2)
            assert not send(plain, topic, b"a b", count=3, key=b"k")

        classic = stack.enter_context(Members("librdkafka", c.bootstrap, tmp_path))
        modern = stack.enter_context(Members("librdkafka-848", c.bootstrap, tmp_path))
        # Two groups have no members, and one of them falls behind. A third has members and no new records.
        for stopping in [classic.start("idle", stop_at=1), modern.start("topic-1", stop_at=2)]:
            stopping.await_exit()
        readers = [
            classic.start("quiet"),
            classic.start("rare", enable_auto_commit="true", auto_commit_interval_ms=60_000),
            classic.start("steady", enable_auto_commit="true"),
            classic.start("payments"),
            modern.start("modern", enable_auto_commit="true"),
        ]
        streams = stack.enter_context(word_count(c, tmp_path))
        numbers = itertools.count()

        def write():
            for topic in busy:
                plain.produce(topic, b"a b c", partition=next(numbers) % 3)
            plain.flush(60)

        stack.enter_context(repeating(write, every=0.5))
        stack.enter_context(transactions(c, ["payments", "ledger"]))
        for reader in readers:
            reader.await_lines("read")
        streams.await_lines("a b")

        def has_counted():
            return sum(c.state("word-counts", index, 1)["log_end_offset"] for index in range(3)) > 3

        eventually("Streams has counted", has_counted, 120, every=1)
        await_no_problem(c.bootstrap)

        groups = ["rare", "counter", "payments", "steady", "modern", "idle", "topic-1", "quiet"]
        internal = [it["Name"] for it in c.metadata()["Topics"] if it["Name"].startswith("counter-")]
        kinds = [[""], named + internal + ["topic-0"], [f"--group {it}" for it in groups]]
        subjects = itertools.chain.from_iterable(zip(*map(itertools.cycle, kinds), strict=False))
        answers = []
        for subject in itertools.islice(subjects, ANSWERS):
            answers.append((subject, explain(c.bootstrap, subject)))
            time.sleep(SECONDS / ANSWERS)

        wrong = [f"explain {subject}: {describe(it)}" for subject, it in answers if problems(it)]
        assert not wrong, "\n\n".join(wrong)
        by_name = [(subject, it) for subject, it in answers if subject][-20:]
        shown = [
            (subject, it["findings"][at]["code"]) for subject, it in by_name for at in it["reading_order"]
        ]
        print(shown)
        assert len(shown) <= 5, shown
        assert all(it.process.poll() is None for it in [*readers, streams])
        complete = sum(not it["not_checked"] for _, it in answers)
        assert complete, "no answer has checked everything"
        record_property("summary", f"{complete} of {ANSWERS} answers were complete")


class Pulses:
    """Pauses nodes again and again, each time for less than a heartbeat interval."""

    def __init__(self, nodes, seconds):
        self.nodes, self.seconds = nodes, seconds
        self.started_at = self.overran_at = None

    def pulse(self):
        self.started_at = time.monotonic()
        for node in self.nodes:
            node.pause()
        time.sleep(self.seconds)
        for node in self.nodes:
            node.go_on()
        if self.is_overrunning():
            self.overran_at = time.monotonic()
        self.started_at = None

    def is_overrunning(self):
        started_at = self.started_at
        return started_at is not None and time.monotonic() - started_at >= HEARTBEAT_INTERVAL

    def were_short_since(self, moment):
        """If this process is stalled, a pulse becomes a real outage."""
        return not self.is_overrunning() and (self.overran_at is None or self.overran_at < moment)


@pytest.mark.slow
@pytest.mark.no_stall
@pytest.mark.parametrize(("starved", "seconds"), [("leader", 1.5), ("controller", 1.5), ("all", 0.8)])
def test_a_late_node_is_no_outage(starved, seconds):
    with Cluster("--brokers=2", "--controllers=1", config=SINGLE_REPLICAS) as c:
        c.create("orders", [[2, 1], [1, 2]])
        assert not send(producer(c.bootstrap), "orders", partition=0)
        Group(c, "billing").commit_eventually("orders", 1)
        asked = c.brokers[1].kafka
        await_no_problem(asked)

        nodes = {"leader": [c.brokers[2]], "controller": [c.controllers[101]], "all": c.nodes}[starved]
        pulses, answers = Pulses(nodes, seconds), []
        subjects = itertools.cycle(["orders", "", "--group billing"])

        def has_enough_answers():
            begun, subject = time.monotonic(), next(subjects)
            answer = explain(asked, subject)
            if pulses.were_short_since(begun - HEARTBEAT_INTERVAL):
                answers.append((subject, answer))
            return len(answers) >= 9

        with repeating(pulses.pulse, every=0.3):
            eventually("nine answers", has_enough_answers, 120, every=0.2, progress=lambda: len(answers))

        for subject, answer in answers:
            codes = {it["code"] for it in answer["findings"] if it["severity"] == "problem"}
            codes |= {it["cause"] for it in [answer, *answer["problems"]]}
            assert codes <= NO_OUTAGE, f"explain {subject}: {describe(answer)}"
            assert answer["cause"] != "not_checked" or answer["not_checked"], describe(answer)
            assert all(set(gap["steps"]).isdisjoint(answer["checked"]) for gap in answer["not_checked"])
        await_no_problem(asked)
        minikafka("wait healthy", bootstrap=asked)
