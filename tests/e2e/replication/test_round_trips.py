"""The fetch settings decide what a follower copies in one round trip, and a slow follower costs its leader little."""

import contextlib
import statistics
from concurrent.futures import ThreadPoolExecutor

import pytest
from clients import ask
from cluster import BINARY, Cluster, eventually
from config_support import Log, covers, restart, small_cluster, wait
from fetch_gate import FetchGate
from metrics import Metrics
from node_memory import anonymous_bytes

MIB = 1 << 20
RESPONSE, PARTITION = "replica.fetch.response.max.bytes", "replica.fetch.max.bytes"
VALUE = bytes(250_000)


@contextlib.contextmanager
def gated_cluster(config):
    """Broker 2 reaches broker 1 through a gate, and follows the topic `idle`."""
    listeners = {
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,REPLICATION:PLAINTEXT",
        "inter.broker.listener.name": "REPLICATION",
    }
    with small_cluster({"replica.lag.time.max.ms": 120_000} | config, brokers=2) as c:
        gate = FetchGate(c.base + 50, c.base + 41)
        try:
            for id, advertised in [(1, 50), (2, 42)]:
                both = f"PLAINTEXT://{c.brokers[id].kafka},REPLICATION://127.0.0.1:"
                own = {
                    "listeners": f"{both}{c.base + 40 + id}",
                    "advertised.listeners": f"{both}{c.base + advertised}",
                }
                restart(c.brokers[id], listeners | own)
            yield c, gate, Log(c, replicas=(1, 2))
        finally:
            gate.stop()


def backlog(c, partitions, mib_each):
    log = Log(c, partitions=partitions)
    for partition in [*range(partitions)] * (4 * mib_each):
        log.append(partition=partition, value=VALUE)
    return log


def add_follower(log, partitions):
    moves = [{"PartitionIndex": index, "Replicas": [1, 2]} for index in range(partitions)]
    request = {"TimeoutMs": 20_000, "Topics": [{"Name": log.name, "Partitions": moves}]}
    assert ask(log.broker, "AlterPartitionReassignments", 0, request)["ErrorCode"] == 0


def begin_copy(c, gate, log, partitions):
    """Closes the gate, and returns once the follower wants every partition."""
    gate.release()
    wait("a request is held", gate.has_request)
    add_follower(log, partitions)

    def fetched():
        return sum(it["partitions"] for it in c.brokers[2].get("/v1/state")["fetchers"])

    wait("all partitions are fetched", lambda: fetched() == partitions + 1)


def stored_bytes(log, broker):
    return sum(it.stat().st_size for it in log.cluster.brokers[broker].data.glob(f"{log.name}-*/*.log"))


def round_trip(gate, log):
    """Returns the bytes that the follower appends before it sends its next request."""
    before = stored_bytes(log, 2)
    gate.release()
    wait("the next request is held", gate.has_request)
    return stored_bytes(log, 2) - before


@pytest.mark.slow
@covers(RESPONSE)
@pytest.mark.cpu_bound
@pytest.mark.parametrize("mib", [10, 40])
def test_a_whole_response_arrives_in_each_round_trip(mib):
    with gated_cluster({RESPONSE: mib * MIB}) as (c, gate, _):
        log = backlog(c, partitions=2 * mib, mib_each=5)
        begin_copy(c, gate, log, 2 * mib)
        # The first requests were sent before the follower had all partitions.
        for _ in range(2):
            round_trip(gate, log)

        copied = [round_trip(gate, log) / MIB for _ in range(5)]
        assert all(0.85 * mib <= it <= mib for it in copied), copied


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_one_partition_fills_a_large_limit():
    with gated_cluster({RESPONSE: 100 * MIB, PARTITION: 10 * MIB}) as (c, gate, _):
        log = backlog(c, partitions=1, mib_each=80)
        begin_copy(c, gate, log, 1)
        for _ in range(2):
            round_trip(gate, log)

        # A response goes out shorter if the machine stalls one of its reads.
        copied = [round_trip(gate, log) / MIB for _ in range(5)]
        assert statistics.median(copied) > 9.5 and max(copied) <= 10, copied


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_a_follower_that_asks_for_2_gib_and_reads_nothing_costs_little_memory():
    with gated_cluster({RESPONSE: 2**31 - 1, PARTITION: 2**31 - 1}) as (c, gate, _):
        log = backlog(c, partitions=1, mib_each=120)
        begin_copy(c, gate, log, 1)
        before = anonymous_bytes(log.broker)
        gate.reads_responses.clear()
        gate.release(stay_open=True)

        def buffered_bytes():
            read = Metrics(log.broker)("kafka_server_brokertopicmetrics_replicationbytesout_total")
            return read - stored_bytes(log, 2)

        def has_filled_buffer():
            # A stalled read ends a response early, and the follower must receive that one to ask again.
            gate.read_once()
            return buffered_bytes() > 8 * MIB

        wait("the leader has filled its buffer", has_filled_buffer)
        assert buffered_bytes() < 30 * MIB and anonymous_bytes(log.broker) - before < 40 * MIB

        gate.reads_responses.set()
        eventually("the copy is complete", lambda: stored_bytes(log, 2) == stored_bytes(log, 1), 60)


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_an_acknowledgement_does_not_wait_for_the_next_response():
    with gated_cluster({RESPONSE: 20 * MIB}) as (c, gate, idle), ThreadPoolExecutor() as pool:
        log = backlog(c, partitions=44, mib_each=4)
        begin_copy(c, gate, log, 44)
        for _ in range(2):
            round_trip(gate, log)
        write = pool.submit(idle.produce, acks=-1)
        wait("the leader has the record", lambda: idle.state()["log_end_offset"] == 1)
        while idle.state(2)["log_end_offset"] == 0:
            round_trip(gate, log)

        # The partitions that have waited go first, and fill more than the leader's buffer.
        gate.reads_responses.clear()
        gate.release()
        assert write.result() == 0


@pytest.mark.slow
@pytest.mark.upgrade
@pytest.mark.parametrize("old", [1, 2], ids=["previous leader", "previous follower"])
def test_a_follower_copies_from_a_leader_of_the_previous_release_and_the_reverse(previous, old):
    config = {RESPONSE: 40 * MIB, PARTITION: 9 * MIB}
    with Cluster("--brokers=2", "--controllers=1", config=config, binary=previous) as c:
        new = c.brokers[3 - old]
        new.stop()
        new.start(BINARY)
        new.ready()

        log = backlog(c, partitions=8, mib_each=20)
        add_follower(log, 8)
        eventually("the copy is complete", lambda: stored_bytes(log, 2) == stored_bytes(log, 1), 60)
        for partition in range(8):
            segment = f"{log.name}-{partition}/{0:020}.log"
            assert (c.brokers[1].data / segment).read_bytes() == (c.brokers[2].data / segment).read_bytes()
