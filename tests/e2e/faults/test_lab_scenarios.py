"""The guided scenarios on real processes, each in both layouts. test_guide.py checks what the command prints."""

import clients
import pytest
from cluster import Cluster
from lab_client import TIMERS, Lab

# For each scenario, the layouts that the gate runs here. It runs the others in test_guide.py.
IN_THE_GATE = {
    "eligible-leader": [],
    "epoch-truncation": ["combined"],
    "fetcher-threads": [],
    "follower-reads": ["separate"],
    "high-watermark": [],
    "kill-leader": ["separate"],
    "long-link": [],
    "min-isr": [],
    "network-partition": [],
    "not-enough-replicas": [],
    "one-write": [],
    "quorum-loss": ["separate"],
    "request-timed-out": ["combined"],
    "slow-follower": [],
    "stalled-follower": [],
    "straggler": [],
    "unclean-election": [],
    "watch-isr": ["combined"],
}
CASES = [
    pytest.param(name, layout, marks=() if layout in layouts else pytest.mark.slow)
    for name, layouts in IN_THE_GATE.items()
    for layout in ("separate", "combined")
]


@pytest.mark.parametrize(("name", "layout"), CASES)
def test_scenario(name, layout):
    flags = ["--combined"] if layout == "combined" else []
    errors = {
        "not-enough-replicas": 19,
        "request-timed-out": 7,
        "min-isr": 7 if flags else 19,
        "quorum-loss": 7,
    }
    if name == "follower-reads":
        flags += [f"-X{broker}:broker.rack=rack-{broker}" for broker in (1, 2, 3)]
        flags += ["-Xreplica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"]
    with Cluster("--lab", *flags, timers=TIMERS) as cluster:
        lab = Lab.of(cluster)
        assert {it["name"] for it in lab.call("GET", "/v1/lab/scenarios")["scenarios"]} == set(IN_THE_GATE)
        tables = lab.scenario(name)
        if name in errors:
            assert any(
                write["code"] == errors[name] and write["reason"] for write in tables["writes"].values()
            )
        if name in ("unclean-election", "epoch-truncation"):
            check_losses(cluster, tables)
        lab.heal()


def check_losses(cluster, tables):
    """The reported offsets are those that a stock consumer misses, and the old leader truncated them."""
    producer = tables["meta"]["producer"]
    log = dict(clients.read_all(cluster.bootstrap, producer["topic"]))
    acknowledged = [w for w in tables["writes"].values() if w["outcome"] == "ok"]
    missing = sorted(w["offset"] for w in acknowledged if log.get(w["offset"]) != b"write %d" % w["id"])
    assert missing and sorted(producer["lost_offsets"]) == missing
    cuts = [e for e in tables["events"].values() if e["kind"] == "truncation" and e["node"] == 1]
    assert any(cut["to"] <= missing[0] and missing[-1] < cut["from"] for cut in cuts), cuts
