"""The guided scenarios on real processes, each in both layouts. Those in the guide print what it shows."""

import re

import clients
import pytest
from cluster import Cluster
from guide_pages import GUIDE, assert_leader_has_uncommitted_records, experiments, logs, stable
from isolation import require_own_network
from lab_client import TIMERS, Lab
from runner import minikafka

# For each scenario, the layouts that the gate runs.
IN_THE_GATE = {
    "eligible-leader": [],
    "epoch-truncation": [],
    "fetcher-threads": [],
    "follower-reads": [],
    "high-watermark": [],
    "kill-leader": [],
    "long-link": [],
    "min-isr": ["separate"],
    "network-partition": [],
    "not-enough-replicas": [],
    "one-write": [],
    "quorum-loss": [],
    "request-timed-out": ["combined"],
    "slow-follower": [],
    "stalled-follower": [],
    "straggler": [],
    "unclean-election": [],
    "watch-isr": [],
}
CASES = [
    pytest.param(name, layout, marks=() if layout in layouts else pytest.mark.slow)
    for name, layouts in IN_THE_GATE.items()
    for layout in ("separate", "combined")
]
SHOWN = experiments(GUIDE)
# Those of the temporary cluster that a reader of the guide gets.
GUIDE_TIMERS = TIMERS | {"broker.session.timeout.ms": 4000, "replica.lag.time.max.ms": 6000}


def test_every_experiment_of_the_guide_is_a_case():
    """test_guide.py runs the one with a flag."""
    assert set(SHOWN) - set(IN_THE_GATE) == {"min-isr --combined"}


@pytest.mark.parametrize(("name", "layout"), CASES)
def test_scenario(name, layout):
    is_in_the_guide = layout == "separate" and name in SHOWN
    flags = ["--combined"] if layout == "combined" else []
    errors = {
        "not-enough-replicas": 19,
        "request-timed-out": 7,
        "min-isr": 7 if flags else 19,
        "quorum-loss": 7,
    }
    if name == "follower-reads" or is_in_the_guide:
        flags += [f"-X{broker}:broker.rack=rack-{broker}" for broker in (1, 2, 3)]
        flags += ["-Xreplica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"]
    with Cluster("--lab", *flags, timers=GUIDE_TIMERS if is_in_the_guide else TIMERS) as cluster:
        lab = Lab.of(cluster)
        assert {it["name"] for it in lab.call("GET", "/v1/lab/scenarios")["scenarios"]} == set(IN_THE_GATE)
        if is_in_the_guide:
            check_output(name, minikafka("lab scenario", name, "--ui", lab.url, timeout=None).stdout)
            tables = lab.tables()
            assert tables["meta"]["scenario"]["status"] == "passed", tables["meta"]
        else:
            tables = lab.scenario(name)
        if name in errors:
            assert any(
                write["code"] == errors[name] and write["reason"] for write in tables["writes"].values()
            )
        if name in ("unclean-election", "epoch-truncation"):
            check_losses(cluster, tables)
        lab.heal()


def check_output(name, output):
    """The command prints what the guide shows, and its drawings bear out the guide's text."""
    assert stable(output) == stable(SHOWN[name]), output
    if name == "high-watermark":
        assert_leader_has_uncommitted_records(output, step=2)
    if name == "epoch-truncation":
        assert len({drawing.count("0") for _, _, drawing in logs(output, 4).values()}) == 1, output
    if name == "slow-follower":
        first, second, third = (logs(output, step) for step in (1, 2, 3))
        behind = [step[1][1] - step[3][1] for step in (second, third)]
        assert 0 < behind[0] < behind[1] and third[3][1] > first[3][1], output
    if name == "network-partition":
        assert re.search(r"broker 1  leader .*\n   broker 2  leader ", output), output


def check_losses(cluster, tables):
    """The reported offsets are those that a stock consumer misses, and the old leader truncated them."""
    producer = tables["meta"]["producer"]
    log = dict(clients.read_all(cluster.bootstrap, producer["topic"]))
    acknowledged = [w for w in tables["writes"].values() if w["outcome"] == "ok"]
    missing = sorted(w["offset"] for w in acknowledged if log.get(w["offset"]) != b"write %d" % w["id"])
    assert missing and sorted(producer["lost_offsets"]) == missing
    cuts = [e for e in tables["events"].values() if e["kind"] == "truncation" and e["node"] == 1]
    assert any(cut["to"] <= missing[0] and missing[-1] < cut["from"] for cut in cuts), cuts


def test_heal_stops_the_producer_of_a_scenario(tmp_path, request):
    require_own_network()
    request.addfinalizer(lambda: minikafka("down", cwd=tmp_path, code=None))
    minikafka("up --detach --base-port 0 --lab --fast --controllers 1", cwd=tmp_path)
    failed = minikafka("lab scenario follower-reads", cwd=tmp_path, code=None)
    assert failed.returncode == 1 and "-X 3:broker.rack=c" in failed.stderr
    assert "producer writes to lab-follower-reads" in minikafka("lab status", cwd=tmp_path, code=None).stdout
    minikafka("lab heal", cwd=tmp_path)
    assert "producer" not in minikafka("lab status", cwd=tmp_path, code=None).stdout
