"""Runs seeded schedules with stock clients, and reports where they fare repeatably worse than on Kafka."""

import argparse
import concurrent.futures
import contextlib
import json
import os
import pathlib
import shutil
import sys
import threading
from collections.abc import Iterator

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [
    str(HERE.parents[1] / "harness"),
    str(HERE.parents[1] / "e2e"),
    str(HERE.parents[1] / "compatibility"),
    str(HERE.parent / "probe"),
]

import kafka_cluster
import ordinary_generator
import ordinary_runner
import schedule_generator
from ordinary_generator import OrdinarySchedule
from schedule_cluster import ScheduleCluster, running_cluster
from schedule_generator import Schedule
from schedule_history import SHORTEST_STALL, Measures
from schedule_runner import Runner, java_classpath

RESULTS = HERE / "schedules-kafka-4.4.jsonl"
# A difference counts if the same measure exceeds its bound in this many runs in a row.
RUNS = 3


def generate(seed: int) -> Schedule:
    generator = ordinary_generator if seed >= ordinary_generator.FIRST_SEED else schedule_generator
    return generator.generate(seed)


def cluster_for(schedule: Schedule, is_kafka: bool) -> contextlib.AbstractContextManager[ScheduleCluster]:
    config = ordinary_runner.CONFIG if isinstance(schedule, OrdinarySchedule) else {}
    return running_cluster(is_kafka, schedule.layout, config)


def run_on(cluster: ScheduleCluster, schedule: Schedule) -> Measures:
    runner = ordinary_runner.OrdinaryRunner if isinstance(schedule, OrdinarySchedule) else Runner
    return runner(cluster, schedule).run()


def bound(key: str, kafka: float) -> float:
    """The highest value of a measure that is no worse than Kafka's, given how much runs vary."""
    client, measure, *_ = key.split()
    is_group = client.endswith("-group")
    if measure == "stall":
        # A group can also miss a heartbeat.
        return max(kafka, SHORTEST_STALL) + (3 if is_group else 2)
    if measure == "bytes":
        return 2 * kafka + 50
    # Where Kafka has any, their number depends on what happened to be in flight.
    return 2 * kafka + 5 if kafka else 0


def recorded(results: pathlib.Path) -> dict[int, Measures]:
    """Kafka's worst value of each measure, by seed. Runs of another generator's schedules are left out."""
    worst: dict[int, Measures] = {}
    for run in map(json.loads, results.read_text().splitlines() if results.exists() else []):
        if run["schedule"] == generate(run["seed"]).digest():
            measures = worst.setdefault(run["seed"], {})
            measures |= {key: max(value, measures.get(key, 0)) for key, value in run["measures"].items()}
    return worst


def record(results: pathlib.Path, seeds: list[int], jobs: int) -> None:
    """Appends a run on Kafka for each seed. A job keeps its cluster for as long as that suits the seeds."""
    kafka_cluster.install()
    writing = threading.Lock()

    def job(remaining: Iterator[int]) -> None:
        with contextlib.ExitStack() as stack:
            running = None
            for seed in remaining:
                schedule = generate(seed)
                needed = type(schedule), schedule.layout
                if needed != running or schedule.is_first_use:
                    stack.close()
                    cluster = stack.enter_context(cluster_for(schedule, is_kafka=True))
                    running = needed

                measures = run_on(cluster, schedule)
                load = round(os.getloadavg()[0])
                run = {"seed": seed, "schedule": schedule.digest(), "load": load, "measures": measures}
                with writing, results.open("a") as file:
                    print(json.dumps(run, separators=(",", ":")), file=file)
                print(f"seed {seed}: recorded", flush=True)

    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        list(pool.map(job, [iter(seeds)] * jobs))


def runs_on_minikafka(seed: int, logs: pathlib.Path | None) -> Iterator[Measures]:
    schedule = generate(seed)
    while True:
        with cluster_for(schedule, is_kafka=False) as cluster:
            try:
                measures = run_on(cluster, schedule)
            finally:
                if logs:
                    no_data = shutil.ignore_patterns("data")
                    shutil.copytree(cluster.directory, logs / str(seed), ignore=no_data, dirs_exist_ok=True)
        yield measures


def differences(seed: int, kafka: Measures, runs: Iterator[Measures]) -> list[str]:
    """Describes the measures that exceed their bounds in every run. Takes no more runs than that needs."""
    history: list[Measures] = []
    for measures in runs:
        history.append(measures)
        worse = [
            key for key in measures if all(it.get(key, 0) > bound(key, kafka.get(key, 0)) for it in history)
        ]
        lines = [
            f"seed {seed}: {key}: {[it[key] for it in history]}, Kafka {kafka.get(key, 0)}" for key in worse
        ]
        print(
            "\n  ".join([f"seed {seed}, run {len(history)}: {len(worse)} out of bounds", *lines]), flush=True
        )
        if not worse or len(history) == RUNS:
            break
    return lines


def without_stalls(measures: Measures) -> Measures:
    return {key: value for key, value in measures.items() if key.split()[1] != "stall"}


def compare(
    results: pathlib.Path, seeds: list[int], jobs: int, logs: pathlib.Path | None = None, stalls: bool = True
) -> list[list[str]]:
    """Returns the differences of each seed that has any."""
    kafka = recorded(results)

    def job(seed: int) -> list[str]:
        runs = runs_on_minikafka(seed, logs)
        try:
            return differences(seed, kafka[seed], runs if stalls else map(without_stalls, runs))
        except (AssertionError, OSError, RuntimeError) as error:
            return [f"seed {seed}: did not run to its end: {error}"]

    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        return list(filter(None, pool.map(job, seeds)))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", type=int, nargs="*", help="default: all recorded")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--kafka", action="store_true", help="run on Kafka instead, and append to its results")
    mode.add_argument("--show", action="store_true", help="only print the schedules")
    parser.add_argument("--results", type=pathlib.Path, default=RESULTS, help="the file of Kafka's results")
    parser.add_argument("--jobs", type=int, default=1, help="the number of clusters that run at once")
    parser.add_argument(
        "--logs", type=pathlib.Path, help="keep the logs of each seed's last run on minikafka here"
    )
    arguments = parser.parse_args()
    known = recorded(arguments.results)
    seeds = arguments.seeds or sorted(known)
    if not seeds:
        parser.error(f"{arguments.results} has no results: name seeds, and record them with --kafka")
    if arguments.jobs < 1:
        parser.error("--jobs must be at least 1")
    if arguments.show:
        print(*(f"seed {seed}\n{generate(seed)}" for seed in seeds), sep="\n\n")
        return 0
    if not arguments.kafka and (missing := set(seeds) - set(known)):
        parser.error(f"{arguments.results} has no results for seed {min(missing)}: record them with --kafka")
    # Compiled here, so that jobs do not race to do it.
    if any(it.library == "java" for seed in seeds for it in generate(seed).clients):
        java_classpath()
    if arguments.kafka:
        record(arguments.results, seeds, arguments.jobs)
        return 0
    found = compare(arguments.results, seeds, arguments.jobs, arguments.logs)
    print(f"\n{len(seeds) - len(found)} schedules are no worse than on Kafka, {len(found)} are worse")
    for lines in found:
        print(*lines, sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
