"""`lab slow-link` on real processes. diagnostics/lab tests which predictions it makes."""

import json
import re
import subprocess
import time

import clients
import pytest
from cluster import BINARY, Cluster, eventually
from lab_client import TIMERS, Lab
from runner import minikafka

PATIENT = TIMERS | {"broker.session.timeout.ms": 9000, "replica.lag.time.max.ms": 120_000}


@pytest.fixture
def cluster():
    with Cluster("--lab", "--controllers", "1", timers=PATIENT) as running:
        yield running


def lab(cluster, words):
    return minikafka("lab --ui", Lab.of(cluster).url, *words.split(), code=None)


def slow(cluster, words):
    result = lab(cluster, f"slow-link {words}")
    assert result.returncode == 0, result.stderr


def log_end(cluster, topic, broker):
    return cluster.state(topic, 0, broker)["log_end_offset"]


def has_own_threads(cluster):
    command = [BINARY, "configs", "describe", "--broker", "3", "-b", cluster.bootstrap]
    return "num.replica.fetchers" in subprocess.check_output(command, text=True)


def seconds_to_commit(cluster, topic, value):
    started = time.monotonic()
    [(_, error, _)] = clients.produce_all(cluster.bootstrap, topic, [value], acks="all")
    assert not error
    return time.monotonic() - started


@pytest.mark.parametrize("ends", ["3", "1 --from 3"])
def test_a_write_waits_for_the_rate_and_the_round_trip(cluster, topic, ends):
    cluster.create(topic, [[1, 2, 3]])
    slow(cluster, f"{ends} --rate 100kB --delay 500ms")
    assert seconds_to_commit(cluster, topic, b"x" * 200_000) > 2.9
    assert "(500 ms, 100000 B/s)" in lab(cluster, "status").stdout


def test_explain_describes_the_link_and_how_to_heal_it(cluster, topic):
    cluster.create(topic, [[1, 2, 3]])
    slow(cluster, "3 --rate 100kB --delay 500ms")

    def explain():
        return minikafka("explain -v", topic, bootstrap=cluster.bootstrap, code=None).stdout

    text = explain()
    assert "injected replication fault with a delay of 500 ms and a limit of 100000 B/s for another" in text
    assert "`minikafka lab heal` ends it" in text
    assert lab(cluster, "heal").returncode == 0
    assert "injected" not in explain()


@pytest.mark.mostly_slow
@pytest.mark.parametrize("link", ["3 --rate 1000", "1 --from 3 --rate 1000", "3 --delay 2s"])
def test_explain_tells_a_slow_link_from_a_cut_one(cluster, topic, link):
    def waiting():
        clients.produce_all(cluster.bootstrap, topic, [b"x" * 100_000], acks="1")
        output = minikafka(f"explain {topic} -p 0", bootstrap=cluster.bootstrap, code=None).stdout
        assert "has a slow link to the leader" in output and "so far for one fetch" in output, output
        return True

    cluster.create(topic, [[1, 2, 3]])
    seconds_to_commit(cluster, topic, b"first")
    slow(cluster, link)
    eventually("explain names the slow link", waiting, 60, every=0.5)


def test_a_second_command_replaces_the_limit_and_spares_a_cut(cluster, topic):
    cluster.create(topic, [[1, 2, 3]])
    assert lab(cluster, "cut 3 --from 2").returncode == 0
    slow(cluster, "3 --rate 100")
    clients.produce_all(cluster.bootstrap, topic, [b"x" * 500_000], acks="1")
    eventually("broker 2 has the record", lambda: log_end(cluster, topic, 2) == 1, 30)
    assert log_end(cluster, topic, 3) == 0

    slow(cluster, "3 --rate 1MiB/s")
    eventually("broker 3 has the record", lambda: log_end(cluster, topic, 3) == 1, 30)
    faults = cluster.brokers[3].get("/v1/faults")["faults"]
    assert [(it["action"], it.get("bytes_per_s")) for it in faults] == [("drop", None), ("delay", 1 << 20)]


@pytest.mark.slow
@pytest.mark.parametrize("ends", ["3", "1 --from 3"])
def test_a_response_that_takes_longer_than_the_fetch_timeout_arrives(cluster, topic, ends):
    cluster.create(topic, [[1, 2, 3]])
    slow(cluster, f"{ends} --rate 400")
    clients.produce_all(cluster.bootstrap, topic, [b"x" * 16_000], acks="1")
    eventually("broker 3 has the record", lambda: log_end(cluster, topic, 3) == 1, 100)


def test_bad_input_is_refused(cluster):
    for words, expected in [
        ("3 --rate 10Mbit", "expected bytes per second"),
        ("3 --rate 0", "at least 100 bytes per second"),
        ("3 --delay 11s", "between 1 and 10000 ms"),
        ("3 --from 101", "node 101 is a controller"),
        ("3 --from 3", "no link to itself"),
    ]:
        result = lab(cluster, f"slow-link {words}")
        assert result.returncode != 0 and expected in result.stderr, result.stderr
    assert not any(node["faults"] for node in json.loads(lab(cluster, "status -o json").stdout)["nodes"])


@pytest.mark.slow
def test_cancelling_the_long_link_scenario_ends_its_load_and_restores_the_threads():
    with Cluster("--lab", timers=TIMERS) as cluster:
        ui = Lab.of(cluster)
        ui.call("POST", "/v1/lab/scenarios/long-link", {})
        eventually("the threads are raised", lambda: has_own_threads(cluster), 90)
        ui.call("DELETE", "/v1/lab/scenarios")
        ui.until("the load has ended", lambda tables: not tables["meta"]["producer"]["running"])
        eventually("the threads are restored", lambda: not has_own_threads(cluster), 30)
        ui.heal()


@pytest.mark.slow
def test_stopping_the_cluster_during_the_long_link_scenario_restores_the_threads():
    with Cluster("--lab", timers=TIMERS) as cluster:
        Lab.of(cluster).call("POST", "/v1/lab/scenarios/long-link", {})
        eventually("the threads are raised", lambda: has_own_threads(cluster), 90)
        data = cluster.brokers[1].data.parent
        minikafka("down --data-dir", data)
        dump = minikafka("log dump --records", data / "controller-101").stdout
        changes = re.findall(r'"num.replica.fetchers","value":([^}]*)', dump)
        assert '"2"' in changes and changes[-1] == "null", changes


@pytest.mark.slow
def test_a_scenario_raises_the_threads_of_a_broker_whose_metadata_is_late():
    with Cluster("--lab", timers=PATIENT) as cluster:
        ui = Lab.of(cluster)
        ui.call("POST", "/v1/lab/scenarios/fetcher-threads", {})
        ui.until("the cluster is healed", lambda tables: tables["meta"]["scenario"]["topic"])
        late = {"kind": "metadata", "action": "delay", "delay_ms": 400, "for_ms": 600_000}
        cluster.brokers[3].post("/v1/faults", late)
        tables = ui.until("it ends", lambda tables: tables["meta"]["scenario"]["status"] != "running")
        assert tables["meta"]["scenario"]["status"] == "passed", tables["meta"]["scenario"]
        eventually("the threads are restored", lambda: not has_own_threads(cluster), 30)
