"""Turns a seed into topics, clients, and timed steps: an operator's actions, bursts and at most one fault."""

import hashlib
import random
from dataclasses import dataclass, field

BROKERS = (1, 2, 3)
SECONDS = 13
TOPICS = ("a", "b", "c")
PRODUCERS = ("default", "idempotent", "transactional", "acks0")
GROUPS = ("classic", "consumer", "share")
# Seeds take these in turn, so that any ten in a row have each.
FAULTS = ("none", "pause", "delay", "none", "kill", "delay", "pause", "long_pause", "delay", "roll")
FAULT_SECONDS = {"pause": 4.5, "long_pause": 8, "kill": 4, "delay": 8}
TOPIC_CONFIGS = (
    ("min.insync.replicas", 1),
    ("min.insync.replicas", 2),
    ("segment.bytes", 8 << 20),
    ("retention.ms", 3_600_000),
    ("message.timestamp.type", "LogAppendTime"),
)


@dataclass(frozen=True)
class Layout:
    brokers: tuple[int, ...]
    controllers: tuple[int, ...]


SEPARATE, COMBINED, SINGLE = Layout(BROKERS, (9,)), Layout(BROKERS, BROKERS), Layout((1,), (1,))


@dataclass
class Topic:
    replicas: list[int]
    partitions: int
    min_isr: int


@dataclass
class Client:
    name: str
    library: str
    kind: str
    topics: list[str]
    # Clients with the same id share a quota. For a consumer, it is also the group.
    client_id: str
    records_per_second: int = 0
    record_bytes: int = 100
    request_timeout_ms: int = 30_000

    @property
    def is_consumer(self) -> bool:
        return self.kind in GROUPS


@dataclass
class Schedule:
    topics: dict[str, Topic] = field(default_factory=dict)
    clients: list[Client] = field(default_factory=list)
    # Each is the time in seconds, the name of an action, and its arguments.
    steps: list[tuple] = field(default_factory=list)
    layout: Layout = SEPARATE
    # Clients that a step starts.
    newcomers: list[Client] = field(default_factory=list)
    # Whether they are the cluster's first group and transaction, and so create the internal topics.
    is_first_use: bool = False

    def __str__(self) -> str:
        return "\n".join(map(str, [*self.topics.items(), *self.clients, *self.steps]))

    def digest(self) -> str:
        return hashlib.sha256(str(self).encode()).hexdigest()[:12]


def generate(seed: int) -> Schedule:
    return Generator(seed).generate()


class Generator:
    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.schedule = Schedule()
        self.libraries = self.rng.choice([["librdkafka"], ["librdkafka", "java"]])
        self.fault = FAULTS[seed % len(FAULTS)]
        # The brokers by load: the first leads most topics, and the last has the fewest replicas.
        self.brokers = self.rng.sample(BROKERS, len(BROKERS))
        self.replicas: dict[str, list[int]] = {}

    def generate(self) -> Schedule:
        self.add_topics()
        self.add_steady_producers()
        self.add_groups()
        self.add_bursts()
        if self.rng.random() < (0.7 if self.fault == "none" else 0.15):
            self.add_quotas()
        self.add_operations()
        if self.fault == "delay":
            self.add_background()
        self.schedule.steps.sort(key=lambda step: step[0])
        return self.schedule

    def step(self, time: float, action: str, *arguments: object) -> None:
        self.schedule.steps.append((round(time, 1), action, *arguments))

    def client(self, role: str, kind: str, topics: list[str], client_id: str = "") -> Client:
        library = "librdkafka" if kind == "oneshot" else self.rng.choice(self.libraries)
        name = f"{role}{len(self.schedule.clients)}-{library}-{kind}"
        self.schedule.clients.append(Client(name, library, kind, topics, client_id or name))
        return self.schedule.clients[-1]

    def add_topics(self) -> None:
        rng = self.rng
        for name in TOPICS:
            brokers = self.brokers if rng.random() < 0.85 else rng.sample(BROKERS, len(BROKERS))
            self.replicas[name] = brokers[: rng.choice([2, 2, 2, 3])]
            self.schedule.topics[name] = Topic(self.replicas[name], rng.choice([1, 1, 3]), rng.choice([1, 2]))

    def add_steady_producers(self) -> None:
        rng = self.rng
        kinds = rng.sample(PRODUCERS, len(PRODUCERS))
        for kind, topic, rate in zip(kinds, [*TOPICS, rng.choice(TOPICS)], [50, 10, 10, 10], strict=True):
            topics = sorted({topic, rng.choice([topic, *TOPICS])})
            producer = self.client("steady", kind, topics)
            producer.records_per_second = rate
            producer.record_bytes = rng.choice([100, 1000, 10_000])
            producer.request_timeout_ms = rng.choice([3000, 30_000, 30_000])

    def add_background(self) -> None:
        """Adds traffic that goes on while the other producers wait, so that followers are never idle."""
        self.schedule.topics["background"] = Topic(self.brokers, 1, 1)
        self.client("steady", "acks0", ["background"]).records_per_second = 25

    def add_groups(self) -> None:
        rng = self.rng
        for kind in (rng.choice(["classic", "consumer"]), "share"):
            topics = sorted(rng.sample(TOPICS, rng.randint(2, 3)))
            members = [self.client("member", kind, topics, f"{kind}-group") for _ in range(rng.randint(1, 2))]
            if rng.random() < 0.25:
                time = rng.uniform(1, SECONDS - 3)
                self.step(time, "close", members[0].name)
                self.step(time + 2, "open", members[0].name)

    def add_bursts(self) -> None:
        """Adds a backlog of many batches at the start, and single large records later."""
        rng = self.rng
        for topic in rng.sample(TOPICS, 2):
            producer = self.client("backlog", "unbatched", [topic])
            self.step(-1, "burst", producer.name, 100, 40_000)
        for topic in TOPICS:
            producer = self.client("large", rng.choice(PRODUCERS), [topic])
            size = rng.choice([300_000, 1_500_000, 2_000_000, 4_000_000])
            self.step(rng.uniform(3, 8), "burst", producer.name, 1, size)

    def add_quotas(self) -> None:
        rng = self.rng
        if rng.random() < 0.5:
            self.step(0, "set_quota", "jobs", "producer_byte_rate", 100_000)
            topic = rng.choice(TOPICS)
            oneshot = self.client("job", "oneshot", [topic], "jobs")
            self.step(rng.uniform(0.5, 3), "burst", oneshot.name, rng.randint(2, 6), 400_000)
            producer = self.client("job", rng.choice(PRODUCERS[:2]), [topic], "jobs")
            for _ in range(3):
                self.step(rng.uniform(8, SECONDS), "burst", producer.name, 3, 100)
        else:
            group = next(it.client_id for it in self.schedule.clients if it.is_consumer)
            self.step(-1.5, "set_quota", group, "consumer_byte_rate", rng.choice([500_000, 1_000_000]))
            self.step(SECONDS - 1, "set_quota", group, "consumer_byte_rate", None)

    def add_operations(self) -> None:
        rng = self.rng
        start = rng.uniform(2, 4)
        end = start + FAULT_SECONDS.get(self.fault, 0)
        victim = None
        if self.fault == "delay":
            self.step(start, "set_delay", rng.choice([75, 100]))
            self.step(end, "set_delay", 0)
        elif self.fault == "roll":
            self.step(SECONDS - 4, "roll")
        elif self.fault != "none":
            victim = rng.choices(self.brokers, [1, 3, 1])[0]
            self.step(start, "kill" if self.fault == "kill" else "pause", victim)
            self.step(end, "start" if self.fault == "kill" else "resume", victim)
        # A leader change excuses duplicates and errors, so most schedules have none by the operator.
        weights = {
            "move_follower": 5,
            "add_partition": 1.5,
            "configure": 1,
            "move_leader": rng.choice([0, 0, 3]),
        }
        count = rng.randint(12, 24) if self.fault == "none" else rng.randint(3, 8)
        for time in sorted(rng.uniform(1.5, SECONDS - 2) for _ in range(count)):
            topic = rng.choice(TOPICS)
            if victim and start - 0.5 < time < end + 0.5:
                self.evacuate(time, topic, victim)
            else:
                getattr(self, rng.choices(list(weights), list(weights.values()))[0])(time, topic)

    def move(self, time: float, topic: str, replicas: list[int]) -> None:
        self.replicas[topic] = replicas
        self.step(time, "move", topic, replicas)

    def evacuate(self, time: float, topic: str, victim: int) -> None:
        """Removes or replaces the replicas on a broker that has failed."""
        if victim in self.replicas[topic]:
            healthy = [it for it in dict.fromkeys(self.replicas[topic] + self.brokers) if it != victim]
            self.move(time, topic, healthy[: self.rng.randint(1, 2)])

    def move_follower(self, time: float, topic: str) -> None:
        leader, *followers = self.replicas[topic]
        others = [it for it in BROKERS if it != leader]
        choices = [it for it in (others[:1], others[1:], others) if it != sorted(followers)]
        self.move(time, topic, [leader, *self.rng.choice(choices)])

    def move_leader(self, time: float, topic: str) -> None:
        self.move(time, topic, self.rng.sample(BROKERS, self.rng.randint(2, 3)))
        self.step(time + 1.5, "elect", topic)

    def add_partition(self, time: float, topic: str) -> None:
        self.step(time, "add_partition", topic, self.replicas[topic])

    def configure(self, time: float, topic: str) -> None:
        self.step(time, "configure", topic, *self.rng.choice(TOPIC_CONFIGS))
