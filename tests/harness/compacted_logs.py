"""Writes logs in which compaction leaves empty batches.

As a script, it writes them into the data directory that test_compacted_reads.py opens:

    MINIKAFKA_BIN=<binary of a release> PYTHONPATH=tests/e2e:tests/oracle/sequences python tests/harness/compacted_logs.py
"""

import contextlib
import subprocess
import tempfile
from dataclasses import dataclass

from clients import codec
from cluster import ROOT, Cluster, eventually, probe
from config_support import HOUR, TIMERS, now
from sequence_runner import Runner

ARCHIVE = ROOT / "tests" / "upgrade" / "empty-batches.tar.gz"
CONFIG = {
    "log.cleaner.backoff.ms": 50,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
}
TOPIC_CONFIG = {
    # With a time limit, segments that are more than `segment.ms` apart are not merged.
    "cleanup.policy": "compact,delete",
    "retention.ms": 10**15,
    "segment.ms": 1000,
    "segment.index.bytes": 1024,
    "delete.retention.ms": 0,
    "min.cleanable.dirty.ratio": 1,
}


@dataclass
class CompactedLog:
    """In `script`, a letter is a batch with that key, and a capital is a tombstone. `|` rolls the segment and
    `>` changes the leader. `[` begins a transaction, `]` commits it and `!` aborts it."""

    script: str
    # The records that remain. Each has the value "TOPIC OFFSET".
    offsets: list
    markers: tuple = ()
    producer: str = "plain"

    @property
    def end(self):
        return sum(symbol not in "|>[" for symbol in self.script)


LOGS = {
    "segment-end": CompactedLog("ak|k|z", [0, 2, 3]),
    "leader-change": CompactedLog("ak>kkbk|k>k|kcz", [0, 4, 8, 9, 10]),
    "producer-state": CompactedLog("akkkkkkz", [0, 6, 7], producer="idempotent-1"),
    # The expiry of the tombstone starts the round that gives the abort markers a delete horizon.
    "expired-marker": CompactedLog("K[ab][k![k!", [1, 2], markers=(3,)),
    "expired-tombstone": CompactedLog("abck|K", [0, 1, 2]),
}
# Unlike the release that wrote the archive, this build keeps the last record of a log.
CURRENT_LOGS = LOGS | {"expired-tombstone": CompactedLog("abck|K", [0, 1, 2, 4])}


def stored_batches(node, topic):
    segments = sorted((node.data / f"{topic}-0").glob("0*.log"))
    return [batch for segment in segments for batch in codec.batches(segment.read_bytes())]


def run_script(context, topic, log):
    runner = Runner(context, topic, TOPIC_CONFIG, [1, 2])
    timestamp, producer = now() - HOUR, log.producer
    for symbol in log.script:
        if symbol == "|":
            timestamp += 2 * TOPIC_CONFIG["segment.ms"]
        elif symbol == ">":
            runner.change_leader(to_new_replica=False)
        elif symbol == "[":
            producer = "transactional-1"
        elif symbol in "]!":
            runner.end_transaction(producer, commit=symbol == "]")
            producer = log.producer
        else:
            value = None if symbol.isupper() else f"{topic} {runner.end}"
            runner.write(producer, 0, [(symbol.lower(), value, timestamp)])
    runner.configure("max.compaction.lag.ms", "1")


def await_compaction(c, topic, offsets):
    def compacted():
        for node in (c.brokers[1], c.brokers[2]):
            batches = stored_batches(node, topic)
            remaining = [batch["base"] for batch in batches if batch["count"]]
            assert remaining == offsets, remaining
            assert len(batches) > len(offsets), "the log has empty batches"
        return True

    eventually(f"{topic} is compacted", compacted, 90)


def write(c, logs=LOGS):
    with contextlib.closing(probe.Ctx(c.addresses(), "compacted")) as context:
        for topic, log in logs.items():
            run_script(context, topic, log)
    for topic, log in logs.items():
        await_compaction(c, topic, [*log.offsets, *log.markers])


def cluster(data=None):
    return Cluster("--controllers=1", config=CONFIG, timers=TIMERS, data=data)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        with cluster(directory) as running:
            write(running)
        # `up` writes these at each start, and they hold paths of this machine.
        skipped = [f"--exclude={name}" for name in ("config", "server.log", "*ready*")]
        subprocess.run(["tar", "czSf", ARCHIVE, *skipped, "-C", directory, "."], check=True)
