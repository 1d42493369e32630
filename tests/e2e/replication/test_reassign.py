"""Moves partitions with `minikafka partition`, with our kafka-reassign-partitions.sh and with Kafka's."""

import concurrent.futures
import json
import re
import subprocess
import threading
import time

import acl_cases
import kafka_tools
import pytest
from clients import BROKER, TOPIC, ask, produce_all, read_all
from cluster import BINARY, eventually
from config_support import Log, small_cluster
from error_codes import ErrorCode
from runner import minikafka

TOOL = "kafka-reassign-partitions.sh"
BACKLOG = [bytes(10_000)] * 200
NOT_FOUND = 3


@pytest.fixture
def c():
    with small_cluster(brokers=3) as cluster:
        yield cluster


@pytest.fixture
def log(c):
    log = Log(c, replicas=(1, 2))
    produce_all(c.bootstrap, log.name, BACKLOG, batch_size=50_000)
    return log


def command(c, line):
    return [BINARY, *line.split(), "--bootstrap-server", c.bootstrap]


def plan(log, replicas, **fields):
    path = log.cluster.data / "plan.json"
    path.write_text(
        json.dumps({"partitions": [{"topic": log.name, "partition": 0, "replicas": replicas, **fields}]})
    )
    return path


def throttles(log):
    """The throttle settings of the topic and of broker 1, ordered by key."""
    resources = [
        {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}
        for kind, name in ((TOPIC, log.name), (BROKER, "1"))
    ]
    results = ask(log.broker, "DescribeConfigs", 4, {"Resources": resources})["Results"]
    values = {it["Name"]: it["Value"] for result in results for it in result["Configs"]}
    return [values[key] for key in sorted(values) if "throttled" in key and values[key]]


def assert_settled(log, replicas):
    def state():
        return log.cluster.partition(log.name)["replicas"], throttles(log)

    eventually(f"replicas {replicas} and no throttle", lambda: state() == (replicas, []), 20)


@pytest.mark.slow
def test_reassign_shows_progress_and_removes_its_throttle(c, log):
    printed = minikafka(
        f"partition reassign {log.name} -p 0 --replicas 3,2 --throttle 700000", bootstrap=c.bootstrap
    ).output
    percents = [int(it) for it in re.findall(rf"{log.name}-0 to 3,2: (\d+)% \(\S+ of 2.0 MB\)", printed)]
    assert percents == sorted(percents) and any(0 < it < 100 for it in percents), printed
    assert printed.endswith("Reassigned 1 partition(s).\n")
    assert_settled(log, [3, 2])
    assert [value for _, value in read_all(c.bootstrap, log.name, count=len(BACKLOG))] == BACKLOG
    minikafka(f"partition reassign --file {plan(log, [1])} --no-wait", bootstrap=c.bootstrap)
    assert_settled(log, [1])


def test_a_cancelled_move_fails_the_waiting_command(c, log):
    line = f"partition reassign {log.name} --replicas 3 --throttle 1 -o json"
    with subprocess.Popen(command(c, line), stdout=subprocess.PIPE) as waiting:
        try:
            assert json.loads(waiting.stdout.readline())["reassignments"][0]["replicas"] == [3]
            result = minikafka("partition reassignments", bootstrap=c.bootstrap)
            assert result.output.startswith(f"{log.name}-0 to 3: "), result
            result = minikafka(f"partition reassign --topic {log.name} --cancel", bootstrap=c.bootstrap)
            assert result.output == "Cancelled 1 reassignment(s).\n", result
            assert waiting.wait(60) == 1
        finally:
            waiting.kill()
    assert_settled(log, [1, 2])


def test_invalid_moves_change_nothing(c, log):
    for flags, code, message in [
        ("nosuch --replicas 1", NOT_FOUND, "no topic nosuch"),
        (f"{log.name} -p 0,7 --replicas 1", NOT_FOUND, f"no partition {log.name}-7"),
        (f"{log.name} -p 0,0 --replicas 1", 2, "duplicate topic partitions"),
        (f"{log.name} --replicas 1,9", NOT_FOUND, "no broker 9"),
        (f"--file {plan(log, [])}", 2, "cannot be empty"),
        (f"--file {__file__}", 2, "line 1"),
    ]:
        result = minikafka(f"partition reassign {flags} --throttle 5", bootstrap=c.bootstrap, code=code)
        assert message in result.output, result
    execute = f"{TOOL} --execute --reassignment-json-file"
    result = minikafka(
        f"{execute} {plan(log, [3])} --disallow-replication-factor-change", bootstrap=c.bootstrap, code=1
    )
    assert "factor is changed" in result.output, result
    result = minikafka(f"{execute} {plan(log, [3], log_dirs=['/elsewhere'])}", bootstrap=c.bootstrap, code=1)
    assert "log directories" in result.output, result
    assert_settled(log, [1, 2])


def test_the_tool_lists_rethrottles_and_cancels_a_move(c, log):
    tool = f"{TOOL} --reassignment-json-file {plan(log, [3, 2])}"
    minikafka(f"{tool} --execute --throttle 1", bootstrap=c.bootstrap)
    result = minikafka(f"{TOOL} --list", bootstrap=c.bootstrap)
    assert f"{log.name}-0: replicas: 3,2,1. adding: 3. removing: 1." in result.output, result
    assert "--additional" in minikafka(f"{tool} --execute --throttle 2", bootstrap=c.bootstrap, code=1).output
    minikafka(f"{tool} --execute --throttle 2 --additional", bootstrap=c.bootstrap)
    assert "still in progress" in minikafka(f"{tool} --verify", bootstrap=c.bootstrap).output
    eventually("the new throttle", lambda: throttles(log) == ["2", "0:3", "2", "0:2,0:1"], 20)
    assert "Successfully cancelled" in minikafka(f"{tool} --cancel", bootstrap=c.bootstrap).output
    assert_settled(log, [2, 1])


@pytest.mark.slow
def test_kafkas_tool_completes_a_throttled_move_under_load(c, log):
    flags = ["--bootstrap-server", c.bootstrap, "--reassignment-json-file", plan(log, [3, 2])]
    done, rate = threading.Event(), 500_000

    def load():
        while not done.wait(0.005):
            yield b"%0100d" % time.monotonic_ns()

    def await_replicas(replicas):
        eventually(f"replicas {replicas}", lambda: c.partition(log.name)["replicas"] == replicas, 90)
        return time.monotonic()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writes = pool.submit(produce_all, c.bootstrap, log.name, load(), enable_idempotence=True)
        execute = pool.submit(kafka_tools.tool, TOOL, *flags, "--execute", "--throttle", str(rate))
        try:
            started = await_replicas([3, 2, 1])
            assert await_replicas([3, 2]) - started > 0.5 * sum(map(len, BACKLOG)) / rate
        finally:
            done.set()
    assert execute.result().returncode == 0
    assert "is completed" in kafka_tools.tool(TOOL, *flags, "--verify").stdout
    assert_settled(log, [3, 2])
    expected = BACKLOG + [value for value, _, _ in writes.result()]
    assert [value for _, value in read_all(c.bootstrap, log.name, count=len(expected))] == expected


def test_only_a_hosted_replica_can_move_to_the_log_directory(c, topic):
    c.create(topic, [[1]])

    def move(node):
        path = ask(node, "DescribeLogDirs", 4, {"Topics": []})["Results"][0]["LogDir"]
        dirs = [{"Path": path, "Topics": [{"Name": topic, "Partitions": [0]}]}]
        return acl_cases.values(ask(node, "AlterReplicaLogDirs", 2, {"Dirs": dirs}), "ErrorCode")

    assert (move(c.brokers[1]), move(c.brokers[2])) == ([0], [ErrorCode.REPLICA_NOT_AVAILABLE])
