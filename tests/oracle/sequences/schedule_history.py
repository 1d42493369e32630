"""What the clients of one run sent and received, and the measures that follow from it."""

import collections
import itertools
import time
from collections.abc import Iterable
from dataclasses import dataclass, field

from schedule_generator import Client

# "CLIENT MEASURE DETAIL" -> value, where more is worse and zeros are left out.
Measures = dict[str, float]
# In seconds. Shorter waits are not reported.
SHORTEST_STALL = 1


@dataclass
class Record:
    producer: Client
    topic: str
    partition: int
    size: int
    sent_at: float = field(default_factory=time.monotonic)
    outcome: str | None = None
    ended_at: float | None = None
    # Where the log holds it at the end.
    offsets: list[int] = field(default_factory=list)
    # By group, the time and offset of each delivery.
    deliveries: dict[str, list[tuple[float, int]]] = field(default_factory=dict)

    def is_due(self, member: Client) -> bool:
        """Whether the member's group must receive it."""
        return self.outcome == "acknowledged" and bool(self.offsets) and self.topic in member.topics


def longest_stall(waits: Iterable[tuple[float, float]]) -> float:
    """Takes the start and end of each wait. Returns the longest time in which one was open and none ended."""
    waits = sorted(waits, key=lambda wait: wait[1])
    longest = 0.0
    earliest_start = float("inf")
    while waits:
        start, end = waits.pop()
        earliest_start = min(earliest_start, start)
        longest = max(longest, end - max(earliest_start, waits[-1][1] if waits else 0))
    return round(longest, 1) if longest > SHORTEST_STALL else 0


def descents(values: list[int]) -> int:
    return sum(later < earlier for earlier, later in itertools.pairwise(values))


def producer_measures(records: list[Record], now: float) -> Measures:
    """Takes one producer's records for one partition, in the order of sending."""
    return {
        "lost": sum(it.outcome == "acknowledged" and not it.offsets for it in records),
        "repeated": sum(len(it.offsets[1:]) for it in records),
        "reordered": descents([it.offsets[0] for it in records if it.offsets]),
        "unfinished": sum(it.outcome is None for it in records),
        "stall": longest_stall((it.sent_at, it.ended_at or now) for it in records),
    }


def group_measures(member: Client, records: list[Record]) -> Measures:
    """Takes the records of one partition."""
    group = member.client_id
    received = [it for it in records if group in it.deliveries]
    offsets = [offset for _, offset in sorted(each for it in received for each in it.deliveries[group])]
    measures = {
        "lost": sum(it.is_due(member) and group not in it.deliveries for it in records),
        "repeated": len(offsets) - len(set(offsets)),
        # From the sending, so that a faster acknowledgement does not count against the consumer.
        "stall": longest_stall((it.sent_at, it.deliveries[group][0][0]) for it in received),
    }
    # A share group promises no order, and reads uncommitted records by default.
    if member.kind != "share":
        measures["reordered"] = descents(list(dict.fromkeys(offsets)))
        measures["aborted"] = sum(it.outcome == "aborted" for it in received)
    return measures


def measure(clients: list[Client], records: list[Record]) -> Measures:
    """Adds up the counts of each client or group, and takes its longest stall on each topic."""
    now = time.monotonic()
    partitions = collections.defaultdict(list)
    for record in records:
        partitions[record.topic, record.partition].append(record)
    totals: Measures = collections.defaultdict(int)
    for name, client in {it.client_id if it.is_consumer else it.name: it for it in clients}.items():
        for (topic, _), written in partitions.items():
            if client.is_consumer:
                measures = group_measures(client, written)
            else:
                measures = producer_measures([it for it in written if it.producer is client], now)
            stall = f"{name} stall {topic}"
            totals[stall] = max(totals[stall], measures.pop("stall"))
            for key, count in measures.items():
                totals[f"{name} {key}"] += count
    return {key: value for key, value in totals.items() if value}
