"""Turns a seed from 1000 on into steady clients and one ordinary event, during which new clients start."""

import random

from schedule_generator import COMBINED, SEPARATE, SINGLE, Client, Schedule, Topic

FIRST_SEED = 1000
LAYOUTS = (SEPARATE, COMBINED, SINGLE)
MINUTE, HOUR = 60, 3600
STALL_SECONDS = (14, 17, 15, 5, 9, 35, 20, 40, 25, 30)
SLEEP_SECONDS = (
    *(10 * MINUTE, 2 * MINUTE, 10 * MINUTE, 30 * MINUTE),
    *(HOUR, 2 * HOUR, 4 * HOUR, 8 * HOUR, 12 * HOUR, 23 * HOUR),
)
# Seeds take the events in turn, and the layouts too, so three equal events in a row cover all layouts.
EVENTS = (
    *(("stall_disk", it) for it in STALL_SECONDS),
    *(("sleep", it) for it in SLEEP_SECONDS),
    # Longer than a broker's session, and then than every timeout of requests, replicas and groups.
    *[("pause_machine", 12)] * 3,
    *[("pause_machine", 50)] * 3,
    *[("starve", 15)] * 3,
    *[("stop_one",)] * 3,
    *[("restart_one",)] * 3,
    *[("restart_all",)] * 3,
)
SEEDS = range(FIRST_SEED, FIRST_SEED + len(EVENTS))
NEW_TOPIC = "new"
RECORDS_PER_SECOND = 20


class OrdinarySchedule(Schedule):
    def __str__(self) -> str:
        return "\n".join(
            map(str, [self.layout, f"first use: {self.is_first_use}", super().__str__(), *self.newcomers])
        )


def seeds_of(event: str) -> list[int]:
    return [seed for seed, (name, *_) in zip(SEEDS, EVENTS, strict=True) if name == event]


def generate(seed: int) -> OrdinarySchedule:
    rng = random.Random(seed)
    number = seed - FIRST_SEED
    event, *arguments = EVENTS[number % len(EVENTS)]
    layout = LAYOUTS[number % len(LAYOUTS)]
    schedule = OrdinarySchedule(layout=layout, is_first_use=event == "stop_one" or number % 4 == 1)

    # Each broker leads one topic.
    brokers = list(layout.brokers)
    for index, name in enumerate("abc"[: len(brokers)]):
        schedule.topics[name] = Topic(brokers[index:] + brokers[:index], 1, min(2, len(brokers)))
    topics = list(schedule.topics)

    def client(name: str, kind: str, topics: list[str], rate: int = 0) -> Client:
        return Client(name, "librdkafka", kind, topics, name, rate)

    producers = ["acks0", "acks1", "default", "idempotent"]
    groups = ["classic", "consumer", "share"]
    if not schedule.is_first_use:
        producers.append("transactional")
        schedule.clients += [client(f"{kind}-group", kind, topics) for kind in groups]
    schedule.clients += [client(kind, kind, topics, RECORDS_PER_SECOND) for kind in producers]

    schedule.newcomers = [
        client("new-group", rng.choice(["classic", "consumer"]), topics),
        client("new-transaction", "transactional", topics),
        client("new-topic", "idempotent", [NEW_TOPIC]),
    ]

    if event in ("stop_one", "restart_one"):
        arguments.append(rng.choice(brokers))
    # The time decides where in their intervals the heartbeats and checks are.
    schedule.steps.append((round(rng.uniform(1, 3), 1), event, *arguments))
    return schedule
