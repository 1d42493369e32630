"""`configs set` says what to do about a change that the broker refuses in Kafka's words."""

import json

import pytest
from config_support import small_cluster, wait
from record_commands import run
from runner import FAILURE, minikafka

LAG = "replica.lag.time.max.ms"


@pytest.fixture(scope="module")
def c():
    with small_cluster() as running:
        yield running


def refusal(c, *words):
    return run(c, "configs", *words, code=1).stderr


@pytest.mark.parametrize("target", ["--all-brokers", "--broker=1", "--topic"])
def test_a_static_key_says_how_to_set_it(c, topic, target):
    if target == "--topic":
        target = f"--topic={c.create(topic, [[1]])}"
    text = refusal(c, "set", target, f"{LAG}=10000")
    for way in [f"up -X {LAG}=10000", f"file:  {LAG}=10000", "KAFKA_REPLICA_LAG_TIME_MAX_MS=10000"]:
        assert way in text


def test_json_keeps_kafkas_error_code(c):
    error = json.loads(refusal(c, "set", "--all-brokers", "log.retention.ms=5", f"{LAG}=1", "-ojson"))[
        "error"
    ]
    assert error["name"] == "INVALID_REQUEST"
    assert error["message"].endswith(f"{LAG} cannot change while a node runs")


def test_a_brokers_key_on_a_topic_names_the_flag(c, topic):
    assert "--all-brokers" in refusal(c, "set", c.create(topic, [[1]]), "num.replica.fetchers=2")


def test_a_thread_count_names_steps_that_work(c):
    key = "num.recovery.threads.per.data.dir"
    text = refusal(c, "set", "--all-brokers", f"{key}=8")
    assert f"{key} is 2, and one change can at most double it" in text
    assert "set it to 4, then to 8" in text and "Exception" not in text

    run(c, "configs", "set", "--all-brokers", f"{key}=4")
    wait("the second step is taken", lambda: run(c, "configs", "set", "--all-brokers", f"{key}=8"))


@pytest.mark.parametrize("entity", ["--all-brokers", "--broker=1"])
def test_the_fetcher_count_takes_its_steps_by_itself(c, entity):
    key = "num.replica.fetchers"

    def configs(line, **options):
        return minikafka(f"configs {line}", bootstrap=c.bootstrap, **options)

    def count():
        entries = configs("describe --broker 1 --all -o json").json()["configs"]
        return next(entry["value"] for entry in entries if entry["name"] == key)

    tool = f"kafka-configs.sh --alter --entity-type brokers --entity-default --add-config {key}=9"
    assert "double the current value 1" in minikafka(tool, bootstrap=c.bootstrap, code=FAILURE).output
    assert "could be" in configs(f"set {entity} {key}=9 --validate-only").stdout
    configs(f"set {entity} {key}=9 log.retention.ms=never", code=FAILURE)
    assert count() == "1"

    assert configs(f"set {entity} {key}=9").stderr.count("on the way to 9") == 3
    wait("it is set", lambda: count() == "9")
    configs(f"unset {entity} {key}")
    wait("it is unset", lambda: count() == "1")
