"""Measures minikafka.replica.straggler.ms=30 against the default. Needs an idle machine and a release build.

stutter, freeze  confluent-kafka writes 100 records a second for 14 s, of which a follower has the fault for 12 s
second           one follower stops briefly, and the other freezes for 3 s while the first is held
load             no fault: throughput at full load, and the share of the time for which an ISR is incomplete
"""

import argparse
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time

from confluent_kafka import Producer

sys.path[:0] = [str(pathlib.Path(__file__).parents[1] / it) for it in ("harness", "e2e")]
from clients import TOPIC, configure
from cluster import BINARY, Cluster, eventually
from metrics import Metrics

KEY = "minikafka.replica.straggler.ms"
SETTINGS = (0, 30)
# For each stop: the index of the replica, the start and the length in seconds.
FAULTS = {
    "stutter": [(2, second, 0.4) for second in range(1, 13)],
    "freeze": [(2, 1, 12)],
    "second": [(2, 1, 0.4), (1, 2, 3)],
}


def spread(values):
    return f"{statistics.median(values):.1f} ({min(values):.1f} to {max(values):.1f})"


def sleep_until(moment):
    time.sleep(max(0, moment - time.monotonic()))


def write(producer, topic, start, count, times):
    """Appends each write's time in ms, counted from when it was due."""
    for number in range(count):
        due = start + number / 100
        while (left := due - time.monotonic()) > 0.001:
            producer.poll(left)
        sleep_until(due)

        def done(error, _, due=due):
            assert error is None, error
            times.append((time.monotonic() - due) * 1000)

        producer.produce(topic, b"beat", on_delivery=done)
    producer.flush(60)


def pair(c, fault, replicas):
    """The sorted times for each setting. Both share the fault, and each has its own topic and producer."""
    clients = {}
    for setting in SETTINGS:
        topic = c.create(f"t{time.monotonic_ns()}", [replicas], min_insync_replicas=2, **{KEY: setting})
        producer = Producer({"bootstrap.servers": c.bootstrap, "acks": "all", "linger.ms": 0, "log_level": 0})
        write(producer, topic, time.monotonic(), 10, [])
        eventually("a full ISR", lambda topic=topic: len(c.partition(topic)["isr"]) == 3, 60)
        clients[setting] = (producer, topic)

    start = time.monotonic()
    count = 600 if fault == "second" else 1400
    times = {setting: [] for setting in SETTINGS}
    writers = [
        threading.Thread(target=write, args=(*clients[it], start, count, times[it])) for it in SETTINGS
    ]
    for writer in writers:
        writer.start()
    for replica, at, length in FAULTS[fault]:
        sleep_until(start + at)
        c.brokers[replicas[replica]].signal(signal.SIGSTOP)
        time.sleep(length)
        c.brokers[replicas[replica]].signal(signal.SIGCONT)
    for writer in writers:
        writer.join()

    assert all(len(it) == count for it in times.values()), "writes failed"
    return {setting: sorted(it) for setting, it in times.items()}


def is_active_controller(node):
    return bool(Metrics(node)("kafka_controller_kafkacontroller_activecontrollercount"))


def latency(fault, args):
    with Cluster(*["--combined"] * args.controller, timers={}) as c:
        pairs = []
        for _ in range(args.pairs):
            c.heal()
            pairs.append(
                pair(c, fault, sorted(c.brokers, key=lambda it: is_active_controller(c.brokers[it])))
            )
    for setting in SETTINGS:
        p99 = spread([it[setting][len(it[setting]) * 99 // 100 - 1] for it in pairs])
        longest = spread([it[setting][-1] for it in pairs])
        print(f"{fault}, straggler.ms={setting}: p99 {p99} ms, longest write {longest} ms", flush=True)


def observe(c, setting, seconds):
    """MB/s, and for each sample the share of the partitions whose ISR is incomplete."""

    def committed():
        return sum(c.state("load", index, index % 3 + 1)["high_watermark"] for index in range(6))

    assert configure(c.brokers[1], TOPIC, "load", **{KEY: setting}) == (0, None)
    start, before = time.monotonic(), committed()
    samples = []
    while time.monotonic() < start + seconds:
        time.sleep(0.5)
        partitions = c.metadata("load")["Topics"][0]["Partitions"]
        samples.append(statistics.mean(len(it["IsrNodes"]) < 3 for it in partitions))
    return (committed() - before) * 1024 / 1e6 / (time.monotonic() - start), samples


def load(args):
    """Each pair has two minutes with the key, between two periods of 20 s without it."""
    retention = {"log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 0}
    small = {"segment.bytes": 16 << 20, "retention.bytes": 16 << 20, "file.delete.delay.ms": 0}
    # A disk would set the rate, and hide the cost of the rule.
    with (
        tempfile.TemporaryDirectory(dir="/dev/shm") as data,
        Cluster(timers={}, config=retention, data=data) as c,
    ):
        c.create("load", [[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 2, min_insync_replicas=2, **small)
        command = [BINARY, "bench", "produce", "load", "-b", c.bootstrap, "--duration", "600m"]
        producer = subprocess.Popen([*command, "-X", "batch.size=65536"], stdout=subprocess.DEVNULL)
        try:
            observe(c, 0, 10)
            without, ratios, samples = [observe(c, 0, 20)[0]], [], []
            for _ in range(args.pairs):
                rate, seen = observe(c, 30, 120)
                without.append(observe(c, 0, 20)[0])
                ratios.append(100 * rate / statistics.mean(without[-2:]))
                samples += seen
        finally:
            producer.kill()
            producer.wait()
    print(f"load: {spread(without)} MB/s without the key, and {spread(ratios)} % of that with it")
    print(f"a partition's ISR was incomplete for {statistics.mean(samples):.1%} of the time,", end=" ")
    print(f"and any of the six for {statistics.mean(it > 0 for it in samples):.1%}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("steps", nargs="+", choices=[*FAULTS, "load"])
    parser.add_argument("--pairs", type=int, default=5)
    parser.add_argument(
        "--controller", action="store_true", help="the straggler is the active controller too"
    )
    args = parser.parse_args()
    for step in args.steps:
        load(args) if step == "load" else latency(step, args)


if __name__ == "__main__":
    main()
