"""Runs seeded sequences on minikafka, and compares what consumers receive with Apache Kafka's answers."""

import argparse
import concurrent.futures
import json
import pathlib
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [
    str(HERE.parents[1] / "harness"),
    str(HERE.parents[1] / "e2e"),
    str(HERE.parents[1] / "compatibility"),
    str(HERE.parent / "probe"),
]

import probe
from config_support import small_cluster
from confluent_kafka import OFFSET_INVALID
from kafka_cluster import kafka_cluster
from sequence_generator import generate
from sequence_runner import ISOLATION, run

ANSWERS = HERE / "answers-kafka-4.4"
CONFIG = {
    "log.cleaner.backoff.ms": 100,
    "auto.leader.rebalance.enable": "false",
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 3,
    # An idle follower learns a new log start offset with its next response.
    "replica.fetch.wait.max.ms": 100,
}
JOBS = 16
LATEST, EARLIEST, LARGEST_TIMESTAMP = "-1", "-2", "-3"


def run_all(brokers, seeds):
    """Yields each seed with its results as it ends. Failures are raised once all have ended."""
    failures = []
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        running = {pool.submit(run, brokers, seed, generate(seed)): seed for seed in seeds}
        for future in concurrent.futures.as_completed(running):
            if future.exception():
                failures.append(future.exception())
            else:
                yield running[future], future.result()
    if failures:
        raise ExceptionGroup("some sequences did not run to their end", failures)


def recorded_seeds(answers):
    return sorted(int(path.stem) for path in answers.glob("*.json"))


def record(answers, seeds):
    answers.mkdir(parents=True, exist_ok=True)
    with kafka_cluster(CONFIG) as brokers:
        for seed, results in run_all(brokers, seeds):
            lines = [f"{json.dumps(step)}: {json.dumps(result)}" for step, result in results.items()]
            (answers / f"{seed}.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


def without_deleted_offsets(kafka, ours):
    """Corrects an observation in which Kafka has returned offsets below the log start (docs/reference/differences.md)."""
    start, theirs = kafka["offsets"][EARLIEST][1], kafka["offsets"]
    if 0 <= theirs[LARGEST_TIMESTAMP][1] < start and not 0 <= ours["offsets"][LARGEST_TIMESTAMP][1] < start:
        theirs[LARGEST_TIMESTAMP] = ours["offsets"][LARGEST_TIMESTAMP]
    if theirs[LATEST][1] < start:
        theirs[LATEST][1] = start
        kafka["librdkafka"] = {"records": "", "position": OFFSET_INVALID}
    for scan in kafka["fetch"].values():
        if isinstance(scan, dict):
            scan["marks"] = [max(mark, start) for mark in scan["marks"]]
    return kafka


def differences(kafka, ours, path):
    """Yields a description of each value that differs."""
    if isinstance(kafka, dict) and isinstance(ours, dict):
        if path[-1] in ISOLATION:
            kafka = without_deleted_offsets(kafka, ours)
        for key in kafka | ours:
            yield from differences(kafka.get(key), ours.get(key), [*path, key])
    # Kafka sends the last batch of each producer even if it is empty. We may send fewer, but no others.
    elif not (set(ours) <= set(kafka) if path[-1] == "empty" else ours == kafka):
        yield f"{' > '.join(path)}\n  Kafka:     {kafka}\n  minikafka: {ours}"


def compare(answers, seeds):
    """Returns the differences of each seed that has any."""
    found = {}
    with small_cluster(CONFIG, brokers=3) as cluster:
        for seed, ours in run_all(probe.discover(cluster.bootstrap), seeds):
            kafka = json.loads((answers / f"{seed}.json").read_text())
            if different := list(differences(kafka, ours, [f"seed {seed}"])):
                found[seed] = different
    return found


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kafka", action="store_true", help="start Kafka first, and record its answers")
    parser.add_argument("--answers", type=pathlib.Path, default=ANSWERS, help="the directory of the answers")
    parser.add_argument(
        "--seeds", type=int, nargs=2, metavar=("FIRST", "COUNT"), help="default: all recorded"
    )
    arguments = parser.parse_args()
    answers, seeds = arguments.answers, recorded_seeds(arguments.answers)
    if arguments.seeds:
        seeds = range(arguments.seeds[0], sum(arguments.seeds))
    if not seeds:
        parser.error(f"no seeds: pass --seeds, or --answers with a directory that has answers ({answers})")
    if arguments.kafka:
        record(answers, seeds)
    elif missing := sorted(set(seeds) - set(recorded_seeds(answers))):
        parser.error(f"{answers} has no answers for seed {missing[0]}: add --kafka to record them")
    found = compare(answers, seeds)
    for different in found.values():
        print(*different, sep="\n")
    print(f"{len(seeds) - len(found)} sequences agree, {len(found)} differ")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
