"""Derives a topic configuration and a list of steps from a seed.

The result of each step must not depend on timing. So a segment rolls only when a timestamp jumps by more
than `segment.ms`, and the cleaner runs only during a compaction, until it has removed a probe record.
"""

import random
from dataclasses import dataclass

BROKERS = (1, 2, 3)
SEGMENT_MS = 3_600_000
# In the future, so that the broker's own timestamp in a marker rolls no segment.
FIRST_TIMESTAMP = 4_000_000_000_000
IDEMPOTENT = ("idempotent-1", "idempotent-2")
# The suffix is the version of the transaction protocol.
TRANSACTIONAL = ("transactional-1", "transactional-2")
STEPS = 60


@dataclass
class Sequence:
    config: dict
    replicas: list
    # Each is the name of a method of `Runner`, and its arguments.
    steps: list


def generate(seed):
    generator = Generator(random.Random(seed))
    return Sequence(generator.config, generator.replicas, generator.run())


class Generator:
    def __init__(self, rng):
        self.rng = rng
        self.expires = rng.random() < 0.5
        self.config = {
            "cleanup.policy": rng.choice(["compact", "compact,delete", "compact,delete"]),
            "retention.ms": rng.choice([-1, 7 * 24 * 3_600_000]),
            "delete.retention.ms": 0 if self.expires else 24 * 3_600_000,
            "compression.type": rng.choice(["producer"] * 4 + ["gzip", "uncompressed"]),
            "segment.ms": SEGMENT_MS,
            "min.cleanable.dirty.ratio": 1,
            "message.timestamp.after.max.ms": 2**63 - 1,
        }
        self.replicas = rng.sample(BROKERS, 2)
        self.keys = "abcdefghijkl"[: rng.choice([2, 5, 12])]
        self.producers = ["plain", *(it for it in IDEMPOTENT + TRANSACTIONAL if rng.random() < 0.7)]
        self.steps, self.timestamps = [], []
        self.time, self.start, self.end = FIRST_TIMESTAMP, 0, 0
        self.open, self.retriable = set(), {}
        # The probe in the last segment before all open transactions.
        self.probe_before_open = None
        self.leader_changes_since_write = 0

    def run(self):
        weights = {
            self.write: 50,
            self.roll: 12,
            self.end_transaction: 14,
            self.change_leader: 7,
            self.compact: 4,
            self.delete_records: 2,
            self.retry: 3,
            self.observe: 1,
        }
        self.write()
        for action in self.rng.choices(list(weights), list(weights.values()), k=STEPS):
            action()
        self.compact()
        self.end_transactions()
        self.change_leader()
        self.observe()
        return self.steps

    def append(self, producer, records, codec=0):
        self.time += 100
        self.leader_changes_since_write = 0
        stamped = [(key, value, self.time + self.rng.randrange(150)) for key, value in records]
        self.timestamps += [timestamp for _, _, timestamp in stamped]
        self.steps.append(("write", producer, codec, stamped))
        self.end += len(records)
        return self.end - len(records)

    def write(self):
        rng = self.rng
        producer = rng.choice(self.producers)
        if producer in TRANSACTIONAL:
            if not self.open and not self.expires and rng.random() < 0.5:
                self.probe_before_open = self.probe()
                self.roll()
            self.open.add(producer)
        offsets = range(self.end, self.end + rng.choice([1, 1, 1, 2, 3, 6]))
        records = [(rng.choice(self.keys), None if rng.random() < 0.2 else f"v{it}") for it in offsets]
        offset = self.append(producer, records, rng.choice([0, 0, 0, 1, 2, 3, 4]))
        if producer in IDEMPOTENT:
            self.retriable[producer] = offset

    def probe(self):
        """Writes a record that its own batch supersedes, and returns its offset."""
        key = f"probe-{self.end}"
        return self.append("plain", [(key, "old"), (key, "new")])

    def roll(self):
        self.time += 2 * SEGMENT_MS

    def retry(self):
        producers = [it for it, offset in self.retriable.items() if offset >= self.start]
        if producers:
            self.steps.append(("retry", self.rng.choice(producers)))

    def end_transaction(self):
        if self.open:
            producer = self.rng.choice(sorted(self.open))
            self.steps.append(("end_transaction", producer, self.rng.random() < 0.5))
            self.open.remove(producer)
            self.end += 1
        if not self.open:
            self.probe_before_open = None

    def end_transactions(self):
        while self.open:
            self.end_transaction()

    def change_leader(self):
        """Elects the follower, or a new replica that has to copy the log first."""
        self.steps.append(("change_leader", self.rng.random() < 0.4))
        self.leader_changes_since_write += 1

    def delete_records(self):
        # On Kafka, DeleteRecords can time out if the follower has led an epoch without records.
        if self.leader_changes_since_write > 1:
            self.write()
        offset = self.rng.choice([self.end, *(self.rng.randint(self.start, self.end) for _ in range(5))])
        self.steps.append(("delete_records", offset))
        if "delete" in self.config["cleanup.policy"]:
            self.start, self.probe_before_open = offset, None
        self.observe()

    def compact(self):
        if self.probe_before_open is not None:
            self.steps += [("set_cleaner", True), ("await_removal", self.probe_before_open)]
            self.probe_before_open = None
        else:
            self.end_transactions()
            probe = self.probe()
            # The second round removes the tombstones that the first has given a delete horizon.
            for round_number in range(1 + self.expires):
                self.roll()
                closed, probe = probe, self.probe()
                if round_number == 0:
                    self.steps.append(("set_cleaner", True))
                self.steps.append(("await_removal", closed))
        self.steps.append(("set_cleaner", False))
        self.observe()

    def observe(self):
        offsets = [self.rng.randint(self.start, self.end) for _ in range(4)]
        timestamps = [self.rng.choice(self.timestamps) + self.rng.choice([0, 1]) for _ in range(4)]
        self.steps.append(("observe", offsets, timestamps))
