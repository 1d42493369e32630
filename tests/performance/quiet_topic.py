"""Times writes to a quiet topic while a reassignment copies backlogs over the same narrow link.

    MINIKAFKA_BIN=target/release/minikafka target/e2e-venv/bin/python tests/performance/quiet_topic.py

minikafka and Kafka 4.4 run in turn, each as three combined nodes with default settings, in a network
namespace. `tc` limits what broker 1 sends to the other brokers. Needs Java 25 and Maven.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import statistics
import subprocess
import sys
import time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [
    str(TESTS / it) for it in ("harness", "e2e", "oracle/probe", "oracle/sequences", "compatibility")
]
import kafka_cluster
import own_network
from clients import codec
from cluster import Cluster, eventually, probe

MIB = 1 << 20
# Each write has a partition of its own, so that none depends on an earlier one.
WRITES = 10
# No multiple of the time for a response, so that the writes meet it at different moments.
WRITE_INTERVAL = 2.75
FILTER = "filter add dev lo parent 1: protocol ip"


@contextlib.contextmanager
def minikafka():
    with Cluster("--combined") as c:
        yield c.addresses()


def kafka():
    return kafka_cluster.kafka_cluster({})


def call(address, api, version, body):
    connection = probe.Conn(address, 120)
    with connection.s:
        return connection.call(api, version, body)


def create(address, name, replicas, partitions):
    assignments = [{"PartitionIndex": it, "BrokerIds": replicas} for it in range(partitions)]
    topic = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": assignments}
    topic["Configs"] = [{"Name": "min.insync.replicas", "Value": str(len(replicas))}]
    response = call(address, "CreateTopics", 7, {"Topics": [topic], "timeoutMs": 60_000})
    assert response["Topics"][0]["ErrorCode"] == 0, response


def produce(connection, topic, partition, batch):
    data = [{"Name": topic, "PartitionData": [{"Index": partition, "Records": batch}]}]
    request = {"TransactionalId": None, "Acks": -1, "TimeoutMs": 60_000, "TopicData": data}
    return connection.call("Produce", 8, request)["Responses"][0]["PartitionResponses"][0]["ErrorCode"]


def fill(connection, topic, partitions, batch, count):
    for partition in [*range(partitions)] * count:
        eventually("a write succeeds", lambda it=partition: produce(connection, topic, it, batch) == 0, 60)


def batch_of(size):
    return codec.batch(value=bytes(size), ts=int(time.time() * 1000))


def tc(words):
    return subprocess.run(["tc", *words.split()], check=True, capture_output=True, text=True).stdout


@contextlib.contextmanager
def narrow_link(port, bytes_per_second, clients):
    """Limits all that is sent from the port, except to the clients' connections."""
    tc("qdisc add dev lo root handle 1: htb")
    try:
        tc(f"class add dev lo parent 1: classid 1:1 htb rate {bytes_per_second}bps burst 128k quantum 65536")
        for client in clients:
            own_port = client.s.getsockname()[1]
            tc(f"{FILTER} prio 1 u32 match ip dport {own_port} 0xffff flowid 1:0")
        tc(f"{FILTER} prio 2 u32 match ip sport {port} 0xffff flowid 1:1")
        yield
    finally:
        tc("qdisc del dev lo root")


def bytes_sent():
    return int(tc("-s class show dev lo").split("Sent ")[1].split()[0])


def smallest_isr(address):
    [topic] = call(address, "Metadata", 12, {"Topics": [{"Name": "quiet"}]})["Topics"]
    return min(len(it["IsrNodes"]) for it in topic["Partitions"])


def timed_write(connection, partition):
    time.sleep(partition * WRITE_INTERVAL)
    start = time.monotonic()
    code = produce(connection, "quiet", partition, batch_of(100))
    return time.monotonic() - start, code


def measure(name, brokers, args):
    leader = brokers[1]
    connections = [probe.Conn(leader, 120) for _ in range(WRITES)]
    create(leader, "quiet", [1, 2], WRITES)
    create(leader, "backlog", [1], args.partitions)
    fill(connections[0], "quiet", WRITES, batch_of(100), 1)
    fill(connections[0], "backlog", args.partitions, batch_of(MIB // 4 - 100), 4 * args.mib)

    with (
        narrow_link(leader[1], int(args.rate * MIB), connections),
        concurrent.futures.ThreadPoolExecutor(WRITES) as pool,
    ):
        moves = [{"PartitionIndex": it, "Replicas": [1, 2]} for it in range(args.partitions)]
        request = {"TimeoutMs": 60_000, "Topics": [{"Name": "backlog", "Partitions": moves}]}
        assert call(brokers[3], "AlterPartitionReassignments", 0, request)["ErrorCode"] == 0
        eventually("the copy is under way", lambda: bytes_sent() > 25 * MIB, 120)

        start = time.monotonic()
        sent_before = bytes_sent()
        writes = [pool.submit(timed_write, it, partition) for partition, it in enumerate(connections)]
        isr = 2
        while concurrent.futures.wait(writes, 0.5).not_done:
            isr = min(isr, smallest_isr(brokers[3]))
        rate = (bytes_sent() - sent_before) / MIB / (time.monotonic() - start)

    seconds, codes = zip(*(it.result() for it in writes), strict=True)
    print(
        f"{name}: median {statistics.median(seconds):.2f} s ({min(seconds):.2f} to {max(seconds):.2f}),",
        f"{sum(code != 0 for code in codes)} of {WRITES} writes failed, smallest ISR {isr} of 2,",
        f"link at {rate:.2f} MiB/s",
    )
    print("  each write:", *(f"{it:.2f}" for it in seconds), flush=True)


def main():
    systems = {"minikafka": minikafka, "kafka": kafka}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--only", choices=systems)
    parser.add_argument("--partitions", type=int, default=160, help="backlogged partitions")
    parser.add_argument("--mib", type=int, default=3, help="the size of each backlog")
    parser.add_argument("--rate", type=float, default=4, help="of the link, in MiB/s")
    args = parser.parse_args()

    if not os.environ.get(own_network.VARIABLE):
        if not own_network.has("namespaces"):
            sys.exit(
                "network namespaces are not available, and tc must not change the machine's own loopback"
            )
        kafka_cluster.install()
        own_network.main([sys.executable, *sys.argv])

    for name, start in systems.items():
        if args.only in (None, name):
            with start() as brokers:
                measure(name, dict(brokers), args)


if __name__ == "__main__":
    main()
