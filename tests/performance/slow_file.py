"""Measures writes to one topic while each write to another topic's file takes two seconds. Needs strace."""

import argparse
import contextlib
import pathlib
import statistics
import sys
import time

import confluent_kafka

sys.path[:0] = [str(pathlib.Path(__file__).parents[1] / it) for it in ("harness", "e2e")]
from clients import Writer
from cluster import Cluster
from disk_faults import WRITES, failing_calls, segment

# strace slows every system call, so it is attached in the first case too.
CASES = {"no delay": (1, "1us"), "leader's file": (1, "2s"), "follower's file": (2, "2s")}
PAUSE_S = 0.02


def latencies_ms(cluster: Cluster, seconds: float) -> list[float]:
    """Sends at a fixed rate, so that a stall counts for every write that it delays."""
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 0})
    producer.list_topics("other", 30)
    latencies: list[float] = []

    def record(error: object, message: confluent_kafka.Message) -> None:
        latency = message.latency()
        if error or latency is None:
            raise RuntimeError(f"a write failed: {error}")
        latencies.append(latency * 1000)

    for _ in range(int(seconds / PAUSE_S)):
        producer.produce("other", b"v", on_delivery=record)
        due = time.monotonic() + PAUSE_S
        while (left := due - time.monotonic()) > 0:
            producer.poll(max(left, 0.001))
    producer.flush()
    return latencies


def measure(broker: int, delay: str, seconds: float) -> list[float]:
    with Cluster("--controllers=1", timers={}) as cluster, contextlib.ExitStack() as stack:
        for topic in ("slow", "other"):
            cluster.create(topic, [[1, 2, 3]], min_insync_replicas=2)
        node = cluster.brokers[broker]
        stack.enter_context(failing_calls(node, segment(node, "slow"), WRITES, f"delay_enter={delay}"))
        stack.callback(Writer(cluster.brokers[1], "slow", pause=PAUSE_S).end)
        return latencies_ms(cluster, seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=8)
    parser.add_argument("--repeat", type=int, default=5)
    arguments = parser.parse_args()
    rounds = [
        {name: measure(*case, arguments.seconds) for name, case in CASES.items()}
        for _ in range(arguments.repeat)
    ]
    for name in CASES:
        medians = [statistics.median(it[name]) for it in rounds]
        longest = max(max(it[name]) for it in rounds)
        spread = f"{min(medians):.1f} to {max(medians):.1f}"
        print(f"{name}: median {statistics.median(medians):.1f} ms ({spread}), longest {longest:.0f} ms")


if __name__ == "__main__":
    main()
