"""The `minikafka` commands against a running cluster."""
import json, re, subprocess

import pytest
from cluster import BINARY, Cluster, eventually
from sharing import cluster_fixtures, on_shared_cluster

c, shared_cluster = cluster_fixtures(lambda timers: Cluster(timers=timers))


def run(c, *words, stdin=None, code=0):
    result = subprocess.run([BINARY, *words, "-b", c.bootstrap], capture_output=True, text=True, timeout=30, input=stdin)
    assert result.returncode == code, (words, result.returncode, result.stdout, result.stderr)
    return result


@on_shared_cluster
def test_topics_come_and_go(c, topic):
    run(c, "topic", "create", topic, "--partitions", "3", "--replication-factor", "3", "--config", "min.insync.replicas=2")
    eventually("every broker knows the topic", lambda: all(topic in subprocess.run([BINARY, "topic", "list", "-b", b.kafka], capture_output=True, text=True).stdout.split() for b in c.brokers.values()), 20)
    text = run(c, "topic", "describe", topic).stdout
    assert re.search(rf"Topic: {topic}\tTopicId: \S{{22}}\tPartitionCount: 3\tReplicationFactor: 3\tConfigs: .*min.insync.replicas=2", text), text
    lines = [l for l in text.splitlines() if l.startswith("\t")]
    assert len(lines) == 3
    for line in lines:
        assert re.fullmatch(rf"\tTopic: {topic}\tPartition: \d\tLeader: \d\tReplicas: \d,\d,\d\tIsr: \d,\d,\d(\tElr: .*\tLastKnownElr: .*)?", line), line
    facts = json.loads(run(c, "topic", "describe", topic, "-o", "json").stdout)
    assert [it["partition_count"] for it in facts["topics"]] == [3]
    assert run(c, "topic", "create", topic, "--partitions", "1", code=1).stderr.count(topic)
    run(c, "topic", "delete", topic)
    eventually("the topic is gone", lambda: topic not in run(c, "topic", "list").stdout.split(), 20)
    run(c, "topic", "describe", topic, code=3)


@on_shared_cluster
def test_produce_and_consume(c, topic):
    run(c, "topic", "create", topic, "--partitions", "1", "--replication-factor", "3")
    run(c, "produce", topic, "--acks", "all", stdin="one\ntwo\nthree\n")
    assert run(c, "consume", topic, "--from", "beginning", "--exit-eof").stdout == "one\ntwo\nthree\n"
    assert run(c, "consume", topic, "--from", "1", "--exit-eof", "-f", "%p:%o %s\\n").stdout == "0:1 two\n0:2 three\n"


@on_shared_cluster
def test_an_unwritable_standard_error_changes_no_result(c, topic):
    run(c, "topic", "create", topic, "--partitions", "1")
    with open("/dev/full", "w") as full:
        for lines, code in [("one\n", 0), ("x" * 2_000_000 + "\ntwo\n", 1)]:
            done = subprocess.run([BINARY, "produce", topic, "-b", c.bootstrap], input=lines, text=True, stderr=full, timeout=30)
            assert done.returncode == code
    assert run(c, "consume", topic, "--from", "beginning", "--exit-eof").stdout.startswith("one\n")


@on_shared_cluster
def test_cluster_info_and_api_versions(c):
    text = run(c, "cluster", "info").stdout
    for broker in c.brokers.values():
        assert broker.kafka in text
    versions = json.loads(run(c, "api-versions", "-o", "json").stdout)
    assert "Produce" in json.dumps(versions)


@on_shared_cluster
def test_log_dump_shows_the_epochs(c, topic):
    run(c, "topic", "create", topic, "--partitions", "1", "--replication-factor", "3")
    run(c, "produce", topic, stdin="x\n")
    broker = next(iter(c.brokers.values()))
    file = broker.data / f"{topic}-0" / "00000000000000000000.log"
    result = subprocess.run([BINARY, "log", "dump", "--json", file], capture_output=True, text=True, timeout=20)
    assert result.returncode == 0, result
    batch = json.loads(result.stdout.splitlines()[0]) if "\n{" in result.stdout else json.loads(result.stdout)
    assert "epoch" in json.dumps(batch).lower()


def test_nobody_there():
    result = subprocess.run([BINARY, "topic", "list", "-b", "127.0.0.1:1", "--timeout", "2s"], capture_output=True, text=True, timeout=30)
    assert result.returncode == 4 and "127.0.0.1:1" in result.stderr, result


def test_wrong_usage():
    assert subprocess.run([BINARY, "topic", "wander"], capture_output=True, timeout=10).returncode == 2


def facts(c, *words):
    return json.loads(run(c, *words, "-o", "json").stdout)


@on_shared_cluster
def test_configs_are_set_told_and_unset(c, topic):
    run(c, "topic", "create", topic, "--partitions", "1", "--replication-factor", "3")
    assert run(c, "configs", "set", "--topic", topic, "min.insync.replicas=2", "retention.ms=1000000").stdout.count(topic) == 2
    entry = lambda: {e["name"]: e for e in facts(c, "configs", "describe", "--topic", topic)["configs"]}
    eventually("the value is in force", lambda: entry()["min.insync.replicas"]["value"] == "2" and entry()["min.insync.replicas"]["source"] == "topic", 20)
    assert re.search(r"retention.ms +1000000 +topic", run(c, "configs", "describe", "--topic", topic).stdout)
    run(c, "configs", "unset", "--topic", topic, "retention.ms")
    eventually("the value is gone", lambda: "retention.ms" not in entry(), 20)
    refused = run(c, "configs", "set", "--topic", topic, "min.insync.replicas=many", code=1)
    assert "min.insync.replicas" in refused.stderr
    run(c, "configs", "set", "--topic", "nosuch", "retention.ms=1", code=3)


@on_shared_cluster
def test_partitions_are_added(c, topic):
    run(c, "topic", "create", topic, "--partitions", "1", "--replication-factor", "3")
    run(c, "topic", "alter", topic, "--partitions", "3")
    eventually("there are three", lambda: facts(c, "topic", "describe", topic)["topics"][0]["partition_count"] == 3, 20)
    assert "would not be an increase" in run(c, "topic", "alter", topic, "--partitions", "2", code=1).stderr


@on_shared_cluster
def test_offsets_log_dirs_quorum_and_features(c, topic):
    run(c, "topic", "create", topic, "--assignment", "1:2:3")
    run(c, "produce", topic, stdin="one\ntwo\nthree\n")
    assert re.search(rf"{topic} +0 +0 +3 +3", run(c, "offsets", topic).stdout)
    assert facts(c, "offsets", topic, "--at", "-1")["partitions"] == [{"topic": topic, "partition": 0, "offset": 2}]
    replicas = [r for d in facts(c, "log-dirs", "--topic", topic)["log_dirs"] for r in d["replicas"]]
    assert len(replicas) == 3 and all(r["bytes"] > 0 for r in replicas), replicas
    quorum = facts(c, "quorum", "status")
    assert quorum["leader"] in c.controllers and [m["role"] for m in quorum["members"]].count("follower") == 2
    assert "majority is 2" in run(c, "quorum", "status").stdout and run(c, "quorum", "replication").stdout.count("observer") == 3
    levels = {f["name"]: f["level"] for f in facts(c, "features")["features"]}
    assert levels["eligible.leader.replicas.version"] == 1


@pytest.mark.slow
@pytest.mark.short_timers
def test_a_leader_falls_and_comes_back(c, topic):
    """Watched, told by its epochs, and elected again by hand."""
    c.create(topic, [[3, 1, 2]], min_insync_replicas=1)
    run(c, "produce", topic, stdin="one\ntwo\n")
    watching = subprocess.Popen([BINARY, "topic", "watch", topic, "-b", c.bootstrap, "-o", "json"], stdout=subprocess.PIPE, text=True)
    first = json.loads(watching.stdout.readline())
    assert (first["leader"], sorted(first["isr"])) == (3, [1, 2, 3])
    c.brokers[3].kill()
    change = json.loads(watching.stdout.readline())
    while change["leader"] in (3, None):
        change = json.loads(watching.stdout.readline())
    assert change["leader"] == 1 and change["leader_epoch"] > first["leader_epoch"]
    watching.kill()
    watching.wait()
    eventually("both brokers know", lambda: all(c.partition(topic, at=at)["isr"] == [1, 2] for at in (1, 2)), 20)
    under = run(c, "topic", "describe", "--under-replicated", topic).stdout
    assert under.count("Partition: 0") == 1 and run(c, "topic", "describe", "--unavailable", topic).stdout == ""
    refused = run(c, "leader", "elect", topic, code=6)
    assert "PREFERRED_LEADER_NOT_AVAILABLE" in refused.stderr
    run(c, "produce", topic, stdin="three\n")
    c.brokers[3].start()
    eventually("broker 3 is in sync again", lambda: 3 in c.partition(topic)["isr"], 20)
    assert "elected" in run(c, "leader", "elect", topic).stdout
    eventually("broker 3 leads", lambda: c.partition(topic)["leader"] == 3, 20)
    assert "not needed" in run(c, "leader", "elect", topic).stdout
    epochs = eventually("the newest epoch is known", lambda: (lambda e: e if len(e) >= 2 else None)(facts(c, "leader", "history", topic)["epochs"]), 20)
    assert [(e["from"], e["to"]) for e in epochs][:2] == [(0, 2), (2, 3)], epochs
