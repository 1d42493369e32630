"""Random requests (tests/oracle/random): every answer is Kafka 4.4's, but for what is listed there with its reason."""
import json

import test_probe
import pytest
from cluster import NO_RETENTION, ROOT, Cluster, probe

pytestmark = pytest.mark.cpu_bound

RANDOM = ROOT / "tests" / "oracle" / "random"


def calm(value):
    """Without what is accidental between two clusters: the order of topics and partitions, and ids of sessions."""
    if isinstance(value, dict):
        return {k: "<session>" if k == "SessionId" and v else calm(v) for k, v in value.items()}
    if isinstance(value, list):
        return sorted(map(calm, value), key=lambda v: json.dumps(v, sort_keys=True)) if value and isinstance(value[0], dict) else value
    return value


@pytest.mark.slow
def test_random_requests_are_answered_as_by_kafka(record_property):
    kafkas, accepted = (json.loads((RANDOM / f).read_text()) for f in ("answers-kafka-4.4.json", "accepted.json"))
    probe.load(str(RANDOM))
    with Cluster(timers={}, config=NO_RETENTION) as c:
        ours = test_probe.ask(probe.discover(c.bootstrap), list(kafkas), jobs=8)
        assert all(b.alive() for b in c.brokers.values()), "no broker died of a question"
    differ = {name: {"ours": ours[name], "kafka": kafkas[name]} for name in kafkas if calm(test_probe.normal(ours[name])) != calm(kafkas[name])}
    record_property("summary", f"random requests: {sum(map(len, kafkas.values()))} asked in {len(kafkas)} cases, {len(differ)} cases differ on purpose" if differ.keys() == accepted.keys() else "")
    unexplained = {name: both for name, both in differ.items() if name not in accepted}
    (ROOT / "target" / "random-differences.json").write_text(json.dumps(unexplained, indent=1))
    assert not unexplained, f"{sorted(unexplained)} differ and are not listed; both answers of each stand in target/random-differences.json"
    assert accepted.keys() <= differ.keys(), "listed as different, but the same"
