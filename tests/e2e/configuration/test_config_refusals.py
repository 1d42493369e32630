"""`configs set` says what to do about a change that the broker refuses in Kafka's words."""

import json

import pytest
from config_support import small_cluster, wait
from record_commands import run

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
    key = "num.replica.fetchers"
    text = refusal(c, "set", "--all-brokers", f"{key}=4")
    assert f"{key} is 1, and one change can at most double it" in text
    assert "set it to 2, then to 4" in text and "Exception" not in text

    run(c, "configs", "set", "--all-brokers", f"{key}=2")
    wait("the second step is taken", lambda: run(c, "configs", "set", "--all-brokers", f"{key}=4"))

    def refuses_the_way_back():
        return "set it to 2, then to 1" in refusal(c, "unset", "--all-brokers", key, "--validate-only")

    wait("it cannot be quartered", refuses_the_way_back)
