"""Runs operators' ordinary procedures, and compares what stock clients find afterwards with Kafka's outcome."""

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

import kafka_cluster
from procedure_checks import CONFIG, WAITS, Clients, Outcome
from procedure_steps import PROCEDURES, Operator
from schedule_cluster import running_cluster

RESULTS = HERE / "procedures-kafka-4.4.json"
ALL_WAIT = dict.fromkeys(("old records", "write", "group", "transaction"), WAITS)
COORDINATORS_WAIT = {"group": WAITS, "transaction": WAITS}
TOPIC_IS_SERVED = {"old records": "kept", "write": "works"}
# The checks whose outcome is not Kafka's, on purpose. docs/reference/differences.md gives the reasons.
DIFFERENCES: dict[str, Outcome] = {
    "restore-partition-before-first-start-only-broker": COORDINATORS_WAIT,
    "restore-partition-over-new-only-broker": COORDINATORS_WAIT,
    "restore-partition-in-place-of-new-only-broker": COORDINATORS_WAIT,
    "restore-partition-before-first-start-all-brokers": COORDINATORS_WAIT,
    "restore-partition-before-first-start-last-leader": {"group": "works"},
    "restore-partition-over-new-all-brokers": COORDINATORS_WAIT,
    "restore-partition-in-place-of-new-all-brokers": COORDINATORS_WAIT,
    # The offsets topic has a minimum of 1, so its last leader has reported its log end, which broker 3 reaches.
    "recreate-two-after-full-stop": ALL_WAIT | {"group": "works"},
    "recreate-two-after-full-stop-unclean": {"transaction": WAITS},
    "recreate-all": ALL_WAIT,
    "recreate-all-one-stays-away": ALL_WAIT,
    "lower-minimum-leader-returns": TOPIC_IS_SERVED,
    "lower-minimum-follower-returns": TOPIC_IS_SERVED,
    "raise-minimum-all-return": TOPIC_IS_SERVED,
}


def run(name: str, is_kafka: bool = False) -> Outcome:
    procedure = PROCEDURES[name]
    with running_cluster(is_kafka, procedure.layout, CONFIG | procedure.config) as cluster:
        clients = Clients(cluster)
        clients.fill()
        procedure.steps(Operator(cluster))
        return clients.check()


def recorded() -> dict[str, Outcome]:
    return dict(json.loads(RESULTS.read_text())) if RESULTS.exists() else {}


def expected(name: str) -> Outcome:
    return recorded().get(name, {}) | DIFFERENCES.get(name, {})


def store(name: str, outcome: Outcome) -> None:
    outcomes = recorded() | {name: outcome}
    lines = (f' "{it}": {json.dumps(outcomes[it])}' for it in PROCEDURES if it in outcomes)
    RESULTS.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="default: all")
    parser.add_argument("--kafka", action="store_true", help="run on Kafka instead, and store its outcomes")
    parser.add_argument("--jobs", type=int, default=1, help="the number of clusters that run at once")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - set(PROCEDURES):
        parser.error(f"there is no procedure {min(unknown)}; choose from {', '.join(PROCEDURES)}")
    if arguments.jobs < 1:
        parser.error("--jobs must be at least 1")
    if arguments.kafka:
        kafka_cluster.install()

    failures = 0
    with concurrent.futures.ThreadPoolExecutor(arguments.jobs) as pool:
        runs = {pool.submit(run, name, arguments.kafka): name for name in arguments.names or PROCEDURES}
        for done in concurrent.futures.as_completed(runs):
            name = runs[done]
            print(f"{name}: {done.exception() or done.result()}", flush=True)
            if done.exception():
                failures += 1
            elif arguments.kafka:
                store(name, done.result())
            elif done.result() != expected(name):
                print(f"  expected {expected(name)}", flush=True)
                failures += 1
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
