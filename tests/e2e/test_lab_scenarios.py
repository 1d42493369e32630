"""The guided scenarios on real processes. MINIKAFKA_ALL_SCENARIOS=1 runs each of them in both layouts."""

import os

import clients
import pytest
from cluster import Cluster
from lab_client import TIMERS, Lab

BOTH = ["not-enough-replicas", "request-timed-out", "min-isr"]
SEPARATE = ["unclean-election", "fetcher-threads"]
COMBINED = ["network-partition", "epoch-truncation"]
# These repeat failures that other lab tests cause by single actions.
ON_REQUEST = ["watch-isr", "kill-leader", "stalled-follower", "quorum-loss"]
# test_guide.py runs these.
ON_REQUEST += ["one-write", "high-watermark", "eligible-leader"]
if os.environ.get("MINIKAFKA_ALL_SCENARIOS"):
    SEPARATE = COMBINED = SEPARATE + COMBINED + ON_REQUEST


@pytest.mark.parametrize(
    "flags, names", [([], SEPARATE), (["--combined"], COMBINED)], ids=["separate", "combined"]
)
def test_scenarios(flags, names):
    errors = {
        "not-enough-replicas": 19,
        "request-timed-out": 7,
        "min-isr": 7 if flags else 19,
        "quorum-loss": 7,
    }
    with Cluster("--lab", *flags, timers=TIMERS) as cluster:
        lab = Lab.of(cluster)
        listed = lab.call("GET", "/v1/lab/scenarios")["scenarios"]
        assert {scenario["name"] for scenario in listed} == {*BOTH, *SEPARATE, *COMBINED, *ON_REQUEST}
        for name in BOTH + names:
            tables = lab.scenario(name)
            writes = tables["writes"].values()
            if name in errors:
                assert any(write["code"] == errors[name] and write["reason"] for write in writes), name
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
