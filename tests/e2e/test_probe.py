"""The oracle's probe: every case gives Kafka 4.4's answer or stands, with its reason, in tests/oracle/accepted.json."""
import concurrent.futures, json, pathlib, random, string

import pytest
from cluster import NO_RETENTION, ROOT, Cluster, probe

pytestmark = pytest.mark.cpu_bound

ORACLE = ROOT / "tests" / "oracle"
RECORDED = json.loads((ORACLE / "probe" / "answers-kafka-4.4.json").read_text())["cases"]
ACCEPTED = json.loads((ORACLE / "accepted.json").read_text())


def served(cluster):
    """Keys our brokers advertise."""
    keys = lambda answer: {k["ApiKey"] for k in answer["ApiKeys"]}
    ours = probe.Conn(next(iter(cluster.brokers.values())).address()).call("ApiVersions", 3, {"ClientSoftwareName": "probe", "ClientSoftwareVersion": "1"})
    return keys(ours)


def ask(brokers, names, jobs=6):
    """The normalised answer of each case."""
    run = "p" + "".join(random.choices(string.ascii_lowercase, k=5))

    def one(name):
        x = probe.Ctx(brokers, run)
        try:
            answer = probe.norm(probe.CASES[name][1](x), x)
        except Exception as error:  # noqa: BLE001  (as the probe itself: a case that cannot run says so)
            answer = f"case failed: {type(error).__name__}: {str(error)[:200]}"
        x.close()
        return name, answer

    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        answers = dict(pool.map(one, [n for n in names if n not in probe.ALONE]))
    answers.update(one(n) for n in names if n in probe.ALONE)
    return answers


def normal(answer):
    """Leaves out the feature that Kafka lacks. test_rolling_upgrade.py checks that one."""
    answer = json.loads(json.dumps(answer))
    for features in ("SupportedFeatures", "FinalizedFeatures"):
        if isinstance(answer, dict) and features in answer:
            answer[features] = [it for it in answer[features] if it["Name"] != "minikafka.version"]
    return answer


# Features that stand for something we have; the others belong to groups, share groups and streams.
FEATURES = {"metadata.version", "eligible.leader.replicas.version", "transaction.version", "kraft.version"}


def recorded(name, ours):
    """Kafka's answer to a case. Of its table of APIs and features only the rows count that we have: what does not work is absent."""
    answer = RECORDED.get(name, {}).get("answer")
    if name == "configs.describe.all-broker-keys":   # an internal key is listed if it is set, and only our cluster sets this one
        return answer | dict.fromkeys(NO_RETENTION, [5, True, False])
    if not name.startswith("frame.apiversions.") or not isinstance(answer, dict) or "ApiKeys" not in answer:
        return answer
    answer = {**answer, "ApiKeys": {key: versions for key, versions in answer["ApiKeys"].items() if int(key.split()[0]) in ours}}
    for features in ("SupportedFeatures", "FinalizedFeatures"):
        if features in answer:
            answer[features] = [feature for feature in answer[features] if feature["Name"] in FEATURES]
    return answer


@pytest.fixture(scope="module")
def verdict():
    """Cases by outcome: agree, differ (name -> ours)."""
    probe.load(str(ORACLE / "probe"))
    # Kafka's own defaults, and what stood in the files of the cluster that gave the recorded answers.
    with Cluster(timers={}, config={"offsets.topic.replication.factor": 3, "transaction.state.log.replication.factor": 3,
                                    "transaction.state.log.min.isr": 2, "group.initial.rebalance.delay.ms": 0, **NO_RETENTION}) as c:
        ours = served(c)
        brokers = probe.discover(c.bootstrap)
        answers = ask(brokers, list(probe.CASES))
        assert all(b.alive() for b in c.brokers.values()), "no broker died of a question"
    agree, differ = [], {}
    for name, answer in answers.items():
        if normal(answer) == recorded(name, ours):
            agree.append(name)
        else:
            differ[name] = answer
    return agree, differ, ours


def test_every_case_agrees_or_is_listed(verdict, record_property):
    agree, differ, served_keys = verdict
    record_property("summary", f"probe: {len(agree)} cases agree with Kafka 4.4, {len([n for n in differ if n in ACCEPTED])} differ on purpose")
    report = ROOT / "target" / "probe-differences.json"
    unexplained = {n: {"ours": differ[n], "kafka": recorded(n, served_keys), "rule": RECORDED[n]["rule"]} for n in differ if n not in ACCEPTED}
    report.parent.mkdir(exist_ok=True)
    report.write_text(json.dumps(unexplained, indent=1))
    assert not unexplained, f"{sorted(unexplained)} differ and are not listed; both answers of each stand in {report.relative_to(ROOT)}: {json.dumps(unexplained)[:6000]}"


def test_no_listed_difference_is_gone(verdict):
    agree, *_ = verdict
    assert [n for n in ACCEPTED if n in agree] == []
    assert [n for n in ACCEPTED if n not in RECORDED] == []
