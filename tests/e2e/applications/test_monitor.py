"""The search for crashes survives a test's mocks, and includes the supervisor."""

import signal
import subprocess

import pytest


@pytest.mark.minikafka(brokers=1)
def test_a_test_may_end_with_its_mocks_in_place(kafka_cluster, monkeypatch):
    monkeypatch.setattr(subprocess, "run", None)
    monkeypatch.setattr(subprocess, "Popen", None)
    monkeypatch.setenv("MINIKAFKA_BIN", "absent")


@pytest.mark.minikafka(brokers=1)
def test_a_crash_of_the_supervisor_is_reported_once(kafka_cluster):
    process = kafka_cluster._supervisor._process
    process.send_signal(signal.SIGABRT)
    process.wait()
    with pytest.raises(AssertionError, match="`minikafka up` crashed with signal 6"):
        kafka_cluster.verify()
