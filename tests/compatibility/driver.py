"""Runs third-party clients against one cluster. A run of all clients updates docs/reference/compatibility.md."""

# The cluster has three brokers, one controller and default timeouts. A producer writes throughout. The
# coordinator that is killed stays down, and also leads one of the three input partitions. The compacted topic
# has gone through segment rolls and two leader changes.
#
# Streams and Connect are Kafka's unmodified Maven artifacts, with a topology and two connectors from java/.
# Their settings only shorten the run. No word count may be too low after a new Streams instance restores its
# state. A new Connect worker must restore both connectors, and the source must continue without a gap.
#
# To add a client, write a program that takes BOOTSTRAP GROUP TOPIC as its last arguments, prints each
# record's value as a line on unbuffered stdout, and closes its consumer on SIGTERM. Install it in programs.py
# and list it below. Each check is a method in scenarios.py. transactions.py describes transactional programs.

import argparse
import contextlib
import re
import shutil
import sys
import threading
import time

import compacted_logs
from cluster import ROOT, Cluster, eventually
from group_support import OFFSETS, Group
from programs import go, java, kafkajs, kcat, python
from scenarios import COMPACTED, LOGS, PARTITIONS, TIMEOUT, TOPIC, Connect, Feed, Scenario, Streams

# Name: title, scenario, and the function that installs the program.
CLIENTS = {
    "java": ("Java", Scenario, lambda: java("Consume", "classic")),
    "java-848": ("Java, KIP-848", Scenario, lambda: java("Consume", "consumer")),
    "confluent-kafka": ("confluent-kafka", Scenario, lambda: python("confluent-kafka")),
    "confluent-kafka-848": ("confluent-kafka, KIP-848", Scenario, lambda: python("confluent-kafka", "-848")),
    "kafka-python": ("kafka-python", Scenario, lambda: python("kafka-python")),
    "aiokafka": ("aiokafka", Scenario, lambda: python("aiokafka")),
    "franz-go": ("franz-go", Scenario, lambda: go("franz-go")),
    "sarama": ("Sarama", Scenario, lambda: go("sarama")),
    "kafka-go": ("kafka-go", Scenario, lambda: go("kafka-go")),
    "kafkajs": ("KafkaJS", Scenario, kafkajs),
    "kcat": ("`kcat -G`", Scenario, kcat),
    "streams": ("Kafka Streams", Streams, lambda: java("WordCount", "state")),
    "connect": ("Kafka Connect", Connect, lambda: java("org.apache.kafka.connect.cli.ConnectDistributed")),
}
CHECKS = ["consume", "rebalance", "failover", "resume", "complete", "compacted"]
CONFIG = {
    "default.replication.factor": 3,
    "min.insync.replicas": 2,
    # All groups share a coordinator, so one kill tests every client.
    "offsets.topic.num.partitions": 1,
    # Only closed segments are compacted, and state should be restored from compacted logs.
    "log.roll.ms": 10_000,
}
PAGE = ROOT / "docs/reference/compatibility.md"


def run_checks(scenarios, results, *checks):
    """Runs the scenarios in parallel. A scenario ends at its first failure."""

    def run(scenario):
        row = results[scenario.name]
        for check in checks:
            if "FAIL" in row.values():
                return
            start, detail = time.monotonic(), ""
            try:
                getattr(scenario, check)()
                row[check] = "pass"
            except Exception as error:  # noqa: BLE001 (any error is a result, and the other clients go on)
                row[check], detail = "FAIL", f": {error!r}"
                scenario.close()
            seconds = time.monotonic() - start
            sys.stderr.write(f"{scenario.name} {check}: {row[check]} after {seconds:.0f} s{detail}\n")

    threads = [threading.Thread(target=run, args=(scenario,), daemon=True) for scenario in scenarios]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def start_cluster(config):
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    return Cluster("--controllers=1", timers=config, data=LOGS / "cluster")


def run_cluster(programs):
    results = {name: {} for name in programs}
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(start_cluster(CONFIG))
        # Each broker leads one partition. The coordinator leads the first, and the output topics.
        first = Group(cluster).node.id
        brokers = sorted(cluster.brokers, key=lambda broker: broker != first)
        cluster.create(TOPIC, [brokers[p:] + brokers[:p] for p in PARTITIONS])
        compacted_logs.write(cluster, {COMPACTED: compacted_logs.LOGS[COMPACTED]})
        feed = Feed(cluster)
        feed.start()
        stack.callback(feed.stop)
        scenarios = [CLIENTS[name][1](name, program, cluster, feed) for name, program in programs.items()]
        for scenario in scenarios:
            stack.callback(scenario.close)

        run_checks(scenarios, results, "consume", "rebalance")
        eventually("the ISR is full", lambda: len(cluster.partition(OFFSETS)["isr"]) == 3, TIMEOUT)
        coordinator = Group(cluster).node
        coordinator.kill()
        print(f"killed the coordinator, {coordinator}", file=sys.stderr)
        run_checks(scenarios, results, "failover", "resume")
        feed.stop()
        run_checks(scenarios, results, "complete")
        coordinator.start()
        coordinator.ready(TIMEOUT)
        run_checks(scenarios, results, "compacted")
    return results


def table(clients, checks, programs, results):
    header = ["Client", "Version", *map(str.capitalize, checks)]
    rows = [header, ["---"] * len(header)]
    for name, row in results.items():
        rows.append([clients[name][0], programs[name].version, *(row.get(c, "not run") for c in checks)])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def main(command, description, clients, checks, run):
    parser = argparse.ArgumentParser(
        prog=f"tests/compatibility/{command}", description=description.split("\n")[0]
    )
    parser.add_argument("client", nargs="*", help=f"{', '.join(clients)} (default: all)")
    selected = parser.parse_args().client
    for name in selected:
        if name not in clients:
            parser.error(f"unknown client {name!r}: choose from {', '.join(clients)}")
    programs = {name: clients[name][2]() for name in selected or clients}
    results = run(programs)
    text = table(clients, checks, programs, results)
    print(text)
    if not selected:
        PAGE.write_text(re.sub(re.escape(text.splitlines()[0]) + r"\n(\|.*\n)*", text, PAGE.read_text()))
    failed = sum("FAIL" in row.values() for row in results.values())
    print(f"Logs: {LOGS}\n{len(results) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main("run", __doc__, CLIENTS, CHECKS, run_cluster))
