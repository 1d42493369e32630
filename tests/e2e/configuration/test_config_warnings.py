"""Setting a key or mode that has no effect gives a warning with the reason."""

import pytest
from clients import BROKER, TOPIC, ask, configure
from config_support import Log, create_topic, restart, small_cluster, wait
from runner import minikafka
from sharing import cluster_fixtures, on_shared_cluster

c, shared_cluster = cluster_fixtures(lambda _: small_cluster())


def warnings(node, *parts):
    return [line for line in node.log().splitlines() if all(part in line for part in ("WARN", *parts))]


@on_shared_cluster
@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        ("remote.storage.enable", "true", "tiered storage"),
        ("compression.lz4.level", "3", "only one level"),
        ("min.insync.replicas", "2", "the effective minimum is 1"),
    ],
)
def test_topic_settings(c, topic, key, value, reason):
    broker = c.brokers[1]
    result = minikafka("topic create", topic, "--config", f"{key}={value}", bootstrap=c.bootstrap)
    assert reason in result.stderr, result
    wait("the broker knows the topic", lambda: c.partition(topic))
    result = minikafka("configs set", "--topic", topic, f"{key}={value}", bootstrap=c.bootstrap)
    assert reason in result.stderr, result
    resource = {"ResourceType": TOPIC, "ResourceName": topic, "Configs": [{"Name": key, "Value": value}]}
    ask(broker, "AlterConfigs", 2, {"Resources": [resource]})
    wait("one warning per request", lambda: len(warnings(broker, f"topic {topic}: {key}", reason)) == 3)


@on_shared_cluster
@pytest.mark.parametrize(
    ("target", "setting", "reason"),
    [
        ("--all-brokers", "log.cleaner.threads=2", "one cleaner thread"),
        ("--all-brokers", "retention.ms=1", "no broker key"),
        ("--all-brokers", "log.roll.ms=-1", "below 1"),
        ("--all-brokers", "num.recovery.threads.per.data.dir=3", "restart"),
        ("--broker=1", "listeners=PLAINTEXT://127.0.0.1:0", "restart"),
        ("--broker=1", "unclean.leader.election.enable=true", "per-broker"),
        ("--broker=1", "sasl.jaas.config=hunter2", "SASL"),
    ],
)
def test_dynamic_broker_settings(c, target, setting, reason):
    key = setting.split("=")[0]
    assert reason in minikafka("configs set", target, setting, bootstrap=c.bootstrap).stderr
    wait("the warning", lambda: warnings(c.brokers[1], key, reason))
    assert minikafka("configs unset", target, key, bootstrap=c.bootstrap).stderr == ""
    assert "hunter2" not in c.brokers[1].log()


def test_dynamic_secrets_are_not_shown(c):
    change = ["configs", "set", "-b", c.bootstrap]
    texts = {
        "set": minikafka(*change, "--broker=1", "sasl.jaas.config=hunter3", "vendor.license=hunter3").output
    }
    for flags in [["--broker=1"], [], ["--broker=1", "a=b", "-X"]]:
        texts[str(flags)] = minikafka(*change, *flags, "ssl.key.password:hunter3", code=2).output
    for flag in ["produce --command-property", "compare --node-config"]:
        texts[flag] = minikafka("bench", *flag.split(), "ssl.key.password:hunter3", code=2).output
    for node in c.nodes:
        texts |= {(node, path): str(node.get(path)) for path in ["/v1/events", "/v1/state", "/v1/config"]}
        texts[node] = node.log()
    segment = max(c.data.rglob("__cluster_metadata-0/*.log"), key=lambda it: it.stat().st_size)
    assert b"hunter3" in segment.read_bytes()
    for dump in [
        "log dump --records",
        "log dump --records --json",
        "kafka-dump-log.sh --print-data-log --files",
    ]:
        for path in [segment, segment.name, f"./{segment.name}"]:
            texts[dump, path] = minikafka(dump, path, cwd=segment.parent).output
    minikafka("configs unset", "-b", c.bootstrap, "--broker=1", "sasl.jaas.config", "vendor.license")
    assert [where for where, text in texts.items() if "hunter3" in text] == []
    assert "sasl.jaas.config=[hidden]" in texts["set"] and "payload: [hidden]" in texts[dump, path]


@on_shared_cluster
def test_only_applied_settings_without_effect_are_logged(c, topic):
    broker = c.brokers[1]
    key = "local.retention.bytes"
    assert create_topic(broker, topic, {key: "1"}, validate_only=True)["ErrorCode"] == 0
    result = minikafka("topic create", topic, "--config", "cleanup.policy=compact", bootstrap=c.bootstrap)
    assert result.stderr == "", result
    result = minikafka(
        "configs set", "--topic", topic, "retention.ms=5", "min.insync.replicas=1", bootstrap=c.bootstrap
    )
    assert result.stderr == "", result
    result = minikafka("configs set", "--topic", topic, f"{key}=1", "--validate-only", bootstrap=c.bootstrap)
    assert result.stderr, result
    assert configure(broker, TOPIC, topic, local_retention_ms="soon")[0] != 0
    assign, delete = 0, 1
    for operation in (delete, assign):
        change = {"Name": key, "ConfigOperation": operation, "Value": "1"}
        resource = {"ResourceType": TOPIC, "ResourceName": topic, "Configs": [change]}
        ask(broker, "IncrementalAlterConfigs", 1, {"Resources": [resource]})
    assert len(wait("the warning for the new value", lambda: warnings(broker, topic))) == 1


def test_an_inherited_minimum_above_the_replication_factor(c, topic):
    log = Log(c)
    log.alter(BROKER, "", {"min.insync.replicas": 2})
    printed = minikafka("topic create", topic, bootstrap=c.bootstrap).stderr
    log.alter(BROKER, "", {"min.insync.replicas": 1})
    assert "the effective minimum is 1" in printed
    wait("the warning", lambda: warnings(log.broker, topic, "the effective minimum is 1"))


def test_a_static_value_that_a_dynamic_one_overrides(c):
    restart(c.brokers[1], {"min.insync.replicas": 3})
    wait("the warning", lambda: warnings(c.brokers[1], "min.insync.replicas=3", "dynamic value 1"))


def test_static_settings(monkeypatch):
    with small_cluster() as c:
        monkeypatch.setenv("KAFKA_COMPRESSION_LZ4_LEVEL", "3")
        for node in c.nodes:
            with open(node.config, "a") as file:
                file.write("log.cleaner.threads=2\ncompression.gzip.level=1\n")
            restart(node, {"num.io.threads": 2, "num.recovery.threads.per.data.dir": 4})
            assert warnings(node, node.config, "log.cleaner.threads has no effect", "one cleaner thread")
            assert warnings(node, "KAFKA_COMPRESSION_LZ4_LEVEL", "only one level")
            assert warnings(node, "command line", "num.io.threads has no effect")
            assert len(warnings(node, "no effect")) == 3
