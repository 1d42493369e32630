"""Kills brokers and Kafka Streams instances in turn under exactly_once_v2, and checks every word count."""

import argparse
import collections
import contextlib
import random
import subprocess
import time

from cluster import BINARY, LAB
from driver import CONFIG, start_cluster
from programs import java
from scenarios import LOGS, PARTITIONS, TIMEOUT, TOPIC, Feed, Member, Streams

BROKER = {
    **LAB,
    **CONFIG,
    "group.initial.rebalance.delay.ms": 0,
    "group.min.session.timeout.ms": 3000,
    "transaction.state.log.num.partitions": 3,
}
STREAMS = {
    "processing.guarantee": "exactly_once_v2",
    # Without a cache, every increment is an output record.
    "statestore.cache.max.bytes": 0,
    "commit.interval.ms": 300,
    "heartbeat.interval.ms": 300,
    "session.timeout.ms": 3000,
    "reconnect.backoff.max.ms": 200,
    "retry.backoff.max.ms": 200,
}
INSTANCES = 2


class ExactlyOnce(Streams):
    def start_instance(self, number):
        """A restarted instance keeps its state directory, and therefore its transactional id."""
        directory = LOGS / f"{self.name}-{number}"
        directory.mkdir(exist_ok=True)
        settings = [f"{key}={value}" for key, value in STREAMS.items()]
        self.members.append(Member(self.program.command + self.arguments(directory) + settings, directory))
        self.running.insert(number, self.members[-1])

    def wait_for_progress(self):
        def committed():
            return min(self.committed(stable=False))

        end = self.feed.end
        self.wait("new records are committed", lambda: committed() >= end, every=0.1)

    def kill_instance(self):
        # An instance that has processed records is probably in a transaction.
        active = self.wait("an instance has tasks", lambda: [m for m in self.running if any(m.offsets)])
        number = self.running.index(random.choice(active))
        process = self.running.pop(number).process
        process.kill()
        process.wait()
        self.start_instance(number)
        self.wait_for_progress()
        return f"instance {number}"

    def kill_broker(self):
        def in_sync():
            topics = self.cluster.metadata()["Topics"]
            return all(len(p["IsrNodes"]) == 3 for topic in topics for p in topic["Partitions"])

        self.wait("all ISRs are full", in_sync, every=0.1)
        # Leaders do not move back during the run, so choose among the brokers that still lead something.
        topic = random.choice(self.cluster.metadata()["Topics"])
        broker = self.cluster.brokers[random.choice(topic["Partitions"])["LeaderId"]]
        broker.kill()
        self.wait_for_progress()
        broker.start()
        broker.ready(TIMEOUT)
        return f"{broker}, a leader of {topic['Name']}"

    def check_counts(self):
        """Each word's committed counts must be 1, 2, 3 and so on, up to its number of occurrences."""

        def counts():
            seen = collections.Counter()
            for record in self.read_output("word-counts"):
                word, count = record.key().decode(), int.from_bytes(record.value())
                seen[word] += 1
                if count != seen[word] or count > expected[word]:
                    raise SystemExit(
                        f"FAILED: update {seen[word]} of {expected[word]} of {word!r} is {count}"
                    )
            return seen

        expected = self.expected_counts()
        self.wait_for_progress()
        self.wait("every word is counted", lambda: counts() == expected)
        # A clean shutdown commits any duplicate that was still being processed.
        while self.running:
            self.stop_oldest()
        assert counts() == expected
        return expected.total()


def main():
    parser = argparse.ArgumentParser(prog="tests/compatibility/run exactly-once", description=__doc__)
    parser.add_argument("--kills", type=int, default=50, help="the total number of kills (default: 50)")
    kills = parser.parse_args().kills
    if kills < 1:
        parser.error("--kills must be at least 1")
    program, start = java("WordCount", "state"), time.monotonic()
    print(f"Logs: {LOGS}")
    with start_cluster(BROKER) as cluster, contextlib.ExitStack() as stack:
        cluster.create(TOPIC, [[(p + i) % 3 + 1 for i in range(3)] for p in PARTITIONS])
        cluster.create("word-counts", [[1, 2, 3]])
        feed = Feed(cluster, interval=0.05)
        feed.start()
        stack.callback(feed.stop)
        streams = stack.enter_context(contextlib.closing(ExactlyOnce("streams", program, cluster, feed)))
        for number in range(INSTANCES):
            streams.start_instance(number)
        streams.wait_for_progress()
        for number in range(1, kills + 1):
            victim = streams.kill_instance() if number % 2 else streams.kill_broker()
            print(f"{time.monotonic() - start:4.0f} s: recovered from kill {number}: {victim}")
        feed.stop()
        exact = streams.check_counts()
        command = [BINARY, "consume", "word-counts", "-b", cluster.bootstrap, "--from=beginning", "--to=end"]
        aborted = len(subprocess.check_output([*command, "--format=."], timeout=TIMEOUT)) - exact
    print(f"PASSED: {kills} kills, {exact} exact counts, {aborted} aborted counts hidden")


if __name__ == "__main__":
    main()
