"""Tests as a user might write them. Each name starts with the verdict that the plugin must give.

tests/e2e/applications/test_pytest_verdicts.py runs them. Most share one broker, which keeps them cheap.
"""

import json
import os
import re
import signal
import subprocess
import time
import urllib.request

import pytest


@pytest.fixture(scope="session")
def kafka_session_options():
    return {"topics": {"payments": 1}, "brokers": 1}


@pytest.fixture
def kafka(kafka_session_cluster):
    return kafka_session_cluster


def delay(kafka, topic="payments", **options):
    return kafka.fail("produce", topic=topic, delay=0.001, **options)


def write(kafka):
    kafka.run("produce", "payments", stdin="a\n")


def broker(kafka):
    return json.loads(kafka.run("lab", "status", "-o", "json"))["nodes"][0]


def wait_for_exit(kafka):
    deadline = time.monotonic() + 60
    while broker(kafka)["state"] != "exited":
        assert time.monotonic() < deadline, "the broker has not exited"
        time.sleep(0.05)


def panic(kafka):
    config = (kafka.data_dir / "config/broker-1.properties").read_text()
    address = re.search(r"minikafka.http.listen=(.*)", config)[1]
    headers = {"Content-Type": "application/json"}
    with pytest.raises(ConnectionError):
        urllib.request.urlopen(urllib.request.Request(f"http://{address}/v1/faults/panic", b"{}", headers))


def test_unused_with_a_misspelled_topic(kafka):
    delay(kafka, "payment")
    write(kafka)


def test_unused_and_cleared(kafka):
    delay(kafka).clear()


def test_unused_and_expired(kafka):
    delay(kafka, duration=0.001)


def test_unused_and_healed_by_commands(kafka):
    kafka.run("lab", "fail", "produce", "--disconnect")
    kafka.run("lab", "heal")


def test_unused_by_the_fixtures_own_requests(kafka):
    kafka.fail(delay=0.001)
    kafka.produce("payments", ["a"])


def test_passes_with_an_optional_rule(kafka):
    delay(kafka, optional=True)


@pytest.mark.parametrize("command", ["clear", "heal", "kill 1"])
def test_passes_with_a_hit_just_before(kafka, command):
    rule = delay(kafka)
    write(kafka)
    kafka.run("lab", *command.split())
    assert rule.hits == 1


@pytest.fixture
def writes_at_its_end(kafka):
    yield
    write(kafka)


def test_passes_with_a_hit_in_a_teardown(kafka, writes_at_its_end):
    delay(kafka)


def test_passes_after_a_signal(kafka):
    os.kill(broker(kafka)["pid"], signal.SIGTERM)
    wait_for_exit(kafka)


def test_doubted_after_a_kill_from_outside(kafka):
    delay(kafka)
    os.kill(broker(kafka)["pid"], signal.SIGKILL)
    wait_for_exit(kafka)


def test_doubted_after_another_program_cleared_it(kafka):
    with delay(kafka):
        subprocess.run([os.environ["MINIKAFKA_BIN"], "lab", "clear", "--ui", kafka.ui], check=True)


def test_skipped_before_the_hit(kafka):
    delay(kafka)
    pytest.skip()


def test_passes_with_an_allowed_crash(kafka):
    kafka.allow_crash(1)
    panic(kafka)
    wait_for_exit(kafka)


def test_crashed_and_healed(kafka):
    panic(kafka)
    wait_for_exit(kafka)
    kafka.heal()


def test_passes_after_the_crash_of_another_test(kafka):
    write(kafka)


@pytest.mark.minikafka(brokers=1)
def test_crashed_in_the_last_line(kafka_cluster):
    panic(kafka_cluster)
