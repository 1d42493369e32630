"""A partition in sync does not wait for the backlogs on its fetcher thread."""

import itertools

import clients
import pytest
from cluster import Cluster, eventually
from config_support import Log

PARTITIONS = 64
BATCHES = 6
BATCH_BYTES = 4000
# A response holds one batch each of four partitions, so a round of the backlogs takes 16 responses.
PER_RESPONSE = 4
CONFIG = {
    "replica.fetch.max.bytes": BATCH_BYTES + 200,
    "replica.fetch.response.max.bytes": PER_RESPONSE * (BATCH_BYTES + 200),
    "replica.lag.time.max.ms": 600_000,
}


def copied(log):
    """How many batches of the backlog broker 2 has."""
    replicas = log.cluster.brokers[2].get("/v1/state")["replicas"]
    return sum(it["log_end_offset"] for it in replicas if it["topic"] == log.name)


@pytest.mark.mostly_slow
@pytest.mark.parametrize("in_flight", [1, 2])
def test_a_write_passes_the_backlogs_and_they_still_end(in_flight):
    config = CONFIG | {"minikafka.replica.fetch.max.in.flight": in_flight}
    with Cluster("--lab", "--brokers=2", "--controllers=1", config=config) as c:
        quiet = Log(c, {"min.insync.replicas": 2}, replicas=(1, 2))
        backlog = Log(c, partitions=PARTITIONS)
        for partition in [*range(PARTITIONS)] * BATCHES:
            backlog.append(partition=partition, value=bytes(BATCH_BYTES))

        # The delay lets the test read the follower's state between two responses.
        fault = {"kind": "replication", "direction": "in", "action": "delay", "delay_ms": 50}
        c.brokers[2].post("/v1/faults", fault | {"for_ms": 600_000})
        moves = [{"PartitionIndex": it, "Replicas": [1, 2]} for it in range(PARTITIONS)]
        request = {"TimeoutMs": 30_000, "Topics": [{"Name": backlog.name, "Partitions": moves}]}
        assert clients.ask(c.brokers[1], "AlterPartitionReassignments", 0, request)["ErrorCode"] == 0
        eventually("every backlog is being copied", lambda: copied(backlog) >= PARTITIONS, 60)

        # Each write begins when the one before it has ended.
        progress = [copied(backlog)]
        while progress[-1] < PARTITIONS * BATCHES:
            assert len(progress) < 10 * PARTITIONS * BATCHES, "the backlog does not end"
            quiet.append(acks=-1)
            progress.append(copied(backlog))

        # A write takes the responses under way and its own. The median is safe from a stalled test.
        per_write = sorted(after - before for before, after in itertools.pairwise(progress))
        assert per_write[len(per_write) // 2] <= 2 * (in_flight + 1) * PER_RESPONSE, per_write
