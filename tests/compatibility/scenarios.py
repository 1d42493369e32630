"""The checks. A scenario runs one client's group and has a method for each column of the table."""

import collections
import contextlib
import json
import re
import socket
import subprocess
import threading
import urllib.request

from cluster import eventually
from compacted_logs import LOGS as COMPACTED_LOGS
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from group_support import Group
from programs import TARGET

LOGS = TARGET / "logs"
TOPIC = "input"
COMPACTED = "leader-change"
PARTITIONS = range(3)
# In seconds. Several of the clients' default timeouts are 30 to 60 s.
TIMEOUT = 180


class Feed(threading.Thread):
    """Appends `record PARTITION OFFSET` to every partition every `interval` seconds."""

    def __init__(self, cluster, interval=0.5):
        super().__init__(daemon=True)
        config = {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0}
        self.producer = Producer(config)
        self.end = 0
        self.interval = interval
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(self.interval):
            self.end += 1
            for partition in PARTITIONS:
                self.producer.produce(TOPIC, f"record {partition} {self.end - 1}", partition=partition)
            self.producer.poll(0)

    def stop(self):
        self.stopping.set()
        self.join()


class Member:
    """A client process. `offsets` lists what it has printed for each partition of the input."""

    def __init__(self, command, directory):
        self.offsets = [[] for _ in PARTITIONS]
        self.compacted_offsets = []
        log = (directory / "output.log").open("ab", buffering=0)
        self.process = subprocess.Popen(
            command, cwd=directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log
        )
        self.reader = threading.Thread(target=self.read, args=(log,), daemon=True)
        self.reader.start()

    def read(self, log):
        with log:
            for line in self.process.stdout:
                log.write(line)
                if match := re.fullmatch(rb"record (\d+) (\d+)\n", line):
                    self.offsets[int(match[1])].append(int(match[2]))
                elif match := re.fullmatch(rf"{COMPACTED} (\d+)\n".encode(), line):
                    self.compacted_offsets.append(int(match[1]))

    def partitions(self, offset):
        """The partitions from which this member has received the record at `offset`."""
        return [p for p in PARTITIONS if offset in self.offsets[p]]


class Scenario:
    def __init__(self, name, program, cluster, feed):
        self.name, self.program, self.cluster, self.feed = name, program, cluster, feed
        self.members, self.running = [], []
        self.topic = TOPIC

    @property
    def group(self):
        return self.name if self.topic == TOPIC else f"{self.name}-{self.topic}"

    def arguments(self, directory):
        return [self.cluster.bootstrap, self.group, self.topic]

    def start(self):
        directory = LOGS / f"{self.name}-{len(self.members) + 1}"
        directory.mkdir()
        member = Member(self.program.command + self.arguments(directory), directory)
        self.members.append(member)
        self.running.append(member)
        return member

    def stop_oldest(self):
        member = self.running.pop(0)
        member.process.terminate()
        member.process.wait(TIMEOUT)
        member.reader.join()

    def close(self):
        for member in self.members:
            member.process.kill()
            member.process.wait()

    def wait(self, what, condition, every=1):
        def check():
            for member in self.running:
                if member.process.poll() is not None:
                    raise RuntimeError(f"a member exited with code {member.process.returncode}")
            return condition()

        return eventually(what, check, TIMEOUT, every)

    def committed(self, stable=True):
        topics = [{"Name": TOPIC, "PartitionIndexes": list(PARTITIONS)}]
        response = Group(self.cluster, self.group).ask("OffsetFetch", 7, Topics=topics, RequireStable=stable)
        assert not response["ErrorCode"], response
        offsets = {p["PartitionIndex"]: p["CommittedOffset"] for p in response["Topics"][0]["Partitions"]}
        assert min(offsets.values()) >= 0, response
        return [offsets[p] for p in PARTITIONS]

    def wait_until_shared(self):
        """Waits until new records reach all running members, each record only one, and are committed."""

        def shared(offset):
            shares = [member.partitions(offset) for member in self.running]
            return all(shares) and sorted(p for share in shares for p in share) == list(PARTITIONS)

        start = self.feed.end
        offsets = self.wait(
            f"{len(self.running)} member(s) divide the partitions",
            lambda: list(filter(shared, range(start, self.feed.end))),
        )
        self.wait("the group commits", lambda: min(self.committed()) > offsets[0])

    def consume(self):
        self.start()
        self.wait_until_shared()

    def rebalance(self):
        self.start()
        self.wait_until_shared()

    def failover(self):
        # Members can fetch without a coordinator, so only records after a commit to the new one count.
        end = self.feed.end
        self.wait("the group commits to the new coordinator", lambda: min(self.committed()) > end)
        self.wait_until_shared()

    def resume(self):
        self.stop_oldest()
        self.wait_until_shared()
        self.stop_oldest()
        # With a backlog, a reset to the end of the log differs from resuming.
        end = self.feed.end
        self.wait("a backlog builds up", lambda: self.feed.end > end + 4)
        committed = self.wait("the offsets are stable", self.committed)
        member = self.start()
        self.wait_until_shared()
        first = [offsets[0] for offsets in member.offsets]
        assert first == committed, f"resumed at {first}, but {committed} was committed"

    def complete(self):
        end = self.feed.end
        self.wait("the last records arrive", lambda: self.running[0].partitions(end - 1) == list(PARTITIONS))
        for p in PARTITIONS:
            received = {offset for member in self.members for offset in member.offsets[p]}
            # Most clients start a new group at the end of the log.
            skipped = set(range(min(received), end)) - received
            assert not skipped, f"skipped offsets {sorted(skipped)} of partition {p}"

    def subscribe_to_compacted(self):
        self.stop_oldest()
        self.topic = COMPACTED
        self.wait("the group starts at 0", lambda: Group(self.cluster, self.group).commit(COMPACTED, 0) == 0)
        self.start()

    def compacted(self):
        self.subscribe_to_compacted()
        received, expected = self.running[0].compacted_offsets, COMPACTED_LOGS[COMPACTED].offsets
        self.wait("the compacted records arrive", lambda: len(received) >= len(expected))
        self.stop_oldest()
        assert received == expected, f"received {received[:50]} instead of {expected}"

    def read_output(self, topic):
        """All records of a topic with one partition."""
        config = {"group.id": "output", "enable.auto.commit": False, "enable.partition.eof": True}
        config |= {"bootstrap.servers": self.cluster.bootstrap, "log_level": 0}
        records = []
        with contextlib.closing(Consumer(config)) as consumer:
            consumer.assign([TopicPartition(topic, 0, 0)])
            while (record := consumer.poll(TIMEOUT)) is not None:
                if record.error():
                    assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                    return records
                records.append(record)
        raise AssertionError(f"timed out reading {topic}")


class Streams(Scenario):
    """Each instance has a new state directory, so it restores its counts from the changelog."""

    def consume(self):
        self.cluster.create("word-counts", [self.cluster.partition(TOPIC)["replicas"]])
        super().consume()

    def expected_counts(self):
        return collections.Counter(
            str(word) for p in PARTITIONS for offset in range(self.feed.end) for word in ("record", p, offset)
        )

    def complete(self):
        super().complete()
        expected = self.expected_counts()

        def counted():
            counts = {r.key().decode(): int.from_bytes(r.value()) for r in self.read_output("word-counts")}
            missing = expected - collections.Counter(counts)
            assert not missing, f"not counted: {missing}"
            return True

        self.wait("every word is counted at least once", counted)


class Connect(Scenario):
    """The members are distributed workers that run the connectors of Connectors.java."""

    @property
    def group(self):
        return "connect-Print"

    def arguments(self, directory):
        with socket.create_server(("127.0.0.1", 0)) as unused:
            self.url = f"http://127.0.0.1:{unused.getsockname()[1]}"
        config = {
            "bootstrap.servers": self.cluster.bootstrap,
            "group.id": self.name,
            "listeners": self.url,
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "config.storage.topic": "connect-configs",
            "offset.storage.topic": "connect-offsets",
            "status.storage.topic": "connect-status",
            "offset.flush.interval.ms": 5000,
            "scheduled.rebalance.max.delay.ms": 0,
        }
        path = directory / "worker.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in config.items()))
        return [path]

    def create(self, name, config):
        body = json.dumps({"connector.class": f"Connectors${name}", **config}).encode()
        url, headers = f"{self.url}/connectors/{name}/config", {"content-type": "application/json"}
        with urllib.request.urlopen(urllib.request.Request(url, body, headers, method="PUT"), timeout=90):
            return True

    def subscribe_to_compacted(self):
        self.wait("the sink is changed", lambda: self.create("Print", {"topics": COMPACTED}))

    def numbers(self):
        return [int(record.value()) for record in self.read_output("numbers")]

    def wait_until_shared(self):
        super().wait_until_shared()
        last = max(self.wait("the source has started", self.numbers))
        self.wait("the source continues", lambda: max(self.numbers()) > last)

    def consume(self):
        self.cluster.create("numbers", [self.cluster.partition(TOPIC)["replicas"]])
        self.start()
        sink = {"topics": TOPIC, "tasks.max": len(PARTITIONS)}
        self.wait("the sink is created", lambda: self.create("Print", sink))
        self.wait("the source is created", lambda: self.create("Count", {}))
        self.wait_until_shared()

    def complete(self):
        super().complete()
        numbers = self.numbers()
        skipped = set(range(1, max(numbers))) - set(numbers)
        assert not skipped, f"the source skipped {sorted(skipped)}"
        assert numbers.count(1) == 1, "the source lost its offset and started again"
