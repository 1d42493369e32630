"""The UI server, its guards, and the commands `lab`, `ui`, `up --detach` and `down`."""

import contextlib
import fcntl
import json
import os
import socket
import subprocess
from typing import Any

import clients
import pytest
from cluster import BINARY, Cluster, eventually, free_base
from confluent_kafka import Consumer, TopicPartition
from group_support import Group
from lab_client import TIMERS, Lab, polls, request
from runner import minikafka

FAULT = {"kind": "fetching", "action": "stop", "for_ms": 60000}


@pytest.fixture
def c():
    with Cluster("--lab", "--controllers", "1", timers=TIMERS) as cluster:
        cluster.create("orders", [[1, 2, 3]], min_insync_replicas=2)
        yield cluster


@pytest.fixture
def lab(c):
    lab = Lab.of(c)
    lab.heal()
    return lab


@contextlib.contextmanager
def process(*words, **options):
    with subprocess.Popen([BINARY, *words], text=True, **options) as child:
        try:
            yield child
        finally:
            child.terminate()


@pytest.mark.parametrize(
    "headers", [{"Origin": "http://site.example"}, {"Origin": "null"}, {"Host": "site.example"}]
)
def test_web_pages_cannot_inject_faults(c, headers):
    node = c.brokers[1]
    for method, path in [("POST", "/v1/faults"), ("DELETE", "/v1/faults"), ("POST", "/v1/faults/panic")]:
        assert request(node.http, method, path, FAULT, headers).status == 403
    assert node.get("/v1/faults") == {"faults": []}
    # Only a page that has rebound its name could read the response.
    for path in ("/v1/state", "/v1/faults", "/metrics"):
        assert request(node.http, "GET", path, headers=headers).status == (403 if "Host" in headers else 200)


def test_curl_can_inject_faults(c):
    for host in ("localhost:1", "kafka1:9644", "localhost.localdomain", "[::1]:1"):
        headers = {"Host": host, "Content-Type": "application/x-www-form-urlencoded"}
        assert request(c.brokers[1].http, "POST", "/v1/faults", {**FAULT, "for_ms": 1}, headers).status == 200


def test_changes_need_the_key_and_the_same_origin(c, lab):
    kill = {"action": "kill", "node": 1}
    for headers in [
        {"X-Minikafka-Key": None},
        {"X-Minikafka-Key": "0" * 32},
        {"Origin": "http://127.0.0.1:1"},
        {"Host": "site.example", "Origin": "http://site.example"},
        {"Content-Type": "text/plain"},
    ]:
        assert lab.open("POST", "/v1/lab/actions", kill, headers).status == 403, headers
    assert lab.open("GET", "/v1/snapshot", headers={"Host": "site.example"}).status == 403
    assert lab.open("POST", "/v1/lab/predictions", kill, {"Origin": f"http://{lab.address}"}).status == 200
    assert c.brokers[1].alive()
    assert lab.key.encode() not in lab.open("GET", "/v1/recording").read()
    assert (c.data / "config" / "ui-address").stat().st_mode & 0o077 == 0


def test_bad_requests_say_what_is_wrong(c, lab):
    for method, path, body, status, text in [
        ("POST", "/v1/lab/actions", {"action": "melt"}, 400, "melt"),
        ("POST", "/v1/lab/actions", {"action": "start", "node": 1}, 409, "already running"),
        ("PUT", "/v1/lab/producer", {"per_second": 0}, 400, "per_second"),
        ("PUT", "/v1/lab/producer", {"topic": "a b"}, 400, "INVALID_TOPIC"),
        ("PUT", "/v1/lab/producer", {"topic": "orders", "partition": 7}, 404, "orders:7"),
        ("POST", "/v1/lab/scenarios/nothing", {}, 404, "nothing"),
        ("GET", "/v1/live?partitions=orders", None, 400, "TOPIC:PARTITION"),
    ]:
        response = lab.open(method, path, body)
        assert text in json.load(response)["error"] and response.status == status
    assert "no node 9" in minikafka("lab kill", 9, "--data-dir", c.data, code=3).stderr
    assert "--leader-of" in minikafka("lab kill", "--data-dir", c.data, code=2).stderr
    result = minikafka("lab kill", "--leader-of", "x:0", "--data-dir", c.data, code=3)
    assert "does not exist" in result.stderr, result


def test_the_stream_follows_the_logs_and_polling_ends_with_it(c, lab):
    with lab.open("GET", "/v1/live?partitions=orders:0") as stream:
        records = (json.loads(line[5:]) for line in stream if line.startswith(b"data:"))
        assert next(records)["type"] == "snapshot"
        clients.produce_all(c.bootstrap, "orders", [b"a", b"b", b"c"])

        def replicated():
            replicas = next(records)["tables"]["details"]["orders:0"]["replicas"]
            return [(it["log_end"], it["high_watermark"]) for it in replicas] == [(3, 3)] * 3

        eventually("an update shows the records on all replicas", replicated, 30)
    counts = []

    def idle():
        counts.append(polls(c.brokers[1]))
        return len(counts) > 4 and counts[-1] - counts[-5] == 4

    eventually("only this test polls", idle, 30, every=0.25)


def test_a_stalled_follower_leaves_when_its_countdown_ends(lab):
    lab.call("PUT", "/v1/lab/producer", {"topic": "stalled", "per_second": 10})
    lab.until("a write is traced", lambda t: t["meta"]["trace"]["complete"])
    lab.act("stop_fetching", 3)
    tables = lab.until("a countdown", lambda t: t["details"]["stalled:0"]["replicas"][2]["leaves_isr"])
    replica = tables["details"]["stalled:0"]["replicas"][2]
    assert replica["cause"] == "fetching_stopped"

    def shrinks(tables):
        return [
            e for e in tables["events"].values() if e.get("topic") == "stalled" and e["kind"] == "isr_shrink"
        ]

    removed_at = min(event["time_ms"] for event in shrinks(lab.until("the ISR shrinks", shrinks)))
    assert abs(removed_at - replica["leaves_isr"]["at_ms"][0]) < 2000


def test_killing_the_leader_by_name(c, lab):
    leader = c.partition("orders")["leader"]
    pid = lab.tables()["nodes"][str(leader)]["pid"]
    record = minikafka("lab kill", "--leader-of", "orders:0", "--wait", "-o", "json", "--ui", lab.url).json()
    assert not os.path.exists(f"/proc/{pid}")
    predictions = {prediction["kind"]: prediction for prediction in record["predictions"]}
    assert set(predictions) == {"fenced", "leaves_isr", "leader"}
    assert "pending" not in {prediction["status"] for prediction in predictions.values()}
    eventually(
        "the predicted leader", lambda: c.partition("orders")["leader"] == predictions["leader"]["leader"], 30
    )
    assert "exited" in minikafka("lab status", "--data-dir", c.data).stdout
    assert f"Broker {leader} is unfenced" in minikafka("lab start", leader, "--data-dir", c.data).stdout


def test_group_lag(c, lab):
    c.create("billed", [[1, 2, 3]])
    clients.produce_all(c.bootstrap, "billed", [b"x"] * 10)
    Group(c, "billing").commit_eventually("billed", 3)
    group = lab.until("the lag shows", lambda t: t["groups"]["billing"]["lag"] == 7)["groups"]["billing"]
    assert group["partitions"] == [{"topic": "billed", "partition": 0, "committed": 3, "lag": 7}]


@pytest.mark.mostly_slow
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_group_rows_have_owned_partitions_without_a_commit_and_commits_beyond_the_end(c, lab, protocol):
    c.create(protocol, [[1, 2, 3], [2, 3, 1]])
    config = {"bootstrap.servers": c.bootstrap, "group.id": protocol, "group.protocol": protocol}
    with contextlib.closing(Consumer(config | {"enable.auto.commit": False})) as consumer:
        consumer.subscribe([protocol])
        eventually(
            "both partitions are assigned", lambda: not consumer.poll(0.1) and consumer.assignment(), 60
        )
        consumer.commit(offsets=[TopicPartition(protocol, 1, 5)], asynchronous=False)
        group = lab.until("the lag shows", lambda t: t["groups"][protocol]["lag"] == -5)["groups"][protocol]
    assert group["partitions"] == [
        {"topic": protocol, "partition": 0, "committed": None, "lag": None},
        {"topic": protocol, "partition": 1, "committed": 5, "lag": -5},
    ]


def test_a_pause_ends_by_itself(c, lab):
    minikafka("lab pause", 2, "--for", "1s", "--data-dir", c.data)
    lab.until("it runs again", lambda t: t["nodes"]["2"]["state"] == "running")
    assert b'"state":"paused"' in lab.open("GET", "/v1/recording").read()


def test_a_separate_server_watches_nodes_and_changes_nothing(c, lab):
    nodes = [f"--node={node.id}@{node.http}" for node in c.nodes]
    with process("ui", "--listen", "127.0.0.1:0", *nodes, stdout=subprocess.PIPE) as server:
        url = server.stdout.readline().split()[-1]
        Lab(url).until("healthy", lambda t: t["meta"]["health"]["status"] == "healthy")
        assert "up --lab" in minikafka("lab kill", 1, "--ui", url, code=1).stderr


def test_detach_and_down_with_a_paused_node_and_the_ui_port_taken(tmp_path):
    base, data = free_base(), ["--data-dir", tmp_path]
    up = ["up", "--detach", "--lab", "--json", "--combined", "--brokers", 1, "--base-port", base, *data]
    assert "no cluster" in minikafka("down", *data, code=3).stderr
    with socket.create_server(("127.0.0.1", base + 350)):
        ready = json.loads(minikafka(*up).stdout.splitlines()[-1])
    try:
        minikafka("health", "--at", ready["processes"][0]["http"])
        assert "in use" in minikafka(*up, code=1).stderr
        minikafka("lab pause", 1, *data)
    finally:
        minikafka("down", *data)
    assert not os.path.exists(f"/proc/{ready['processes'][0]['pid']}")
    assert (tmp_path / "node-1" / ".kafka_cleanshutdown").exists()
    assert "not running" in minikafka("down", *data).stdout
    assert "no cluster is running" in minikafka("lab status", *data, code=4).stderr
    assert '"stopped"' in (tmp_path / "config" / "up.log").read_text()
    # The id that a supervisor in another pid namespace wrote may belong to an unrelated process here.
    with (
        process("ui", "--listen", "127.0.0.1:0", "--agents", "127.0.0.1:0") as other,
        open(tmp_path / "minikafka-up.lock", "w") as lock,
    ):
        fcntl.flock(lock, fcntl.LOCK_EX)
        print(other.pid, file=lock, flush=True)
        assert "another user, container" in minikafka("down", *data, code=1).stderr
        assert other.poll() is None


def test_a_container_outlives_only_the_exits_that_the_lab_causes(tmp_path):
    base = free_base()
    agents = f"127.0.0.1:{base + 300}"
    environment = {
        "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{base},CONTROLLER://127.0.0.1:{base + 100}",
        "KAFKA_LOG_DIRS": str(tmp_path),
        "KAFKA_MINIKAFKA_HTTP_LISTEN": f"127.0.0.1:{base + 200}",
        "MINIKAFKA_LAB": agents,
    }
    with (
        process(
            "ui", "--lab", "--listen", "127.0.0.1:0", "--agents", agents, stdout=subprocess.PIPE
        ) as server,
        process("container", env=environment) as container,
    ):
        lab = Lab(server.stdout.readline().split()[-1])
        lab.until("the node runs", lambda t: t["nodes"]["1"]["state"] == "running")
        assert "faults.enable" in minikafka("lab cut", 1, "--ui", lab.url, code=1).stderr
        for action, state in [("restart", "running"), ("pause", "paused"), ("kill", "exited")]:
            lab.act(action, 1)
            lab.until(state, lambda t, state=state: t["nodes"]["1"]["state"] == state)
        lab.act("start", 1)
        os.kill(lab.until("a new process", lambda t: t["nodes"]["1"]["pid"])["nodes"]["1"]["pid"], 9)
        assert container.wait(30) == 137
        lab.until("the node is silent", lambda t: t["nodes"]["1"]["state"] == "silent")


def test_a_rule_that_reaches_no_broker_is_not_kept():
    flags = ["--lab", "--listen", "127.0.0.1:0", "--agents", "127.0.0.1:0"]
    with process("ui", *flags, stdout=subprocess.PIPE) as server:
        lab = Lab(server.stdout.readline().split()[-1])
        rule = {"api": "Produce", "error": "INVALID_RECORD", "for_ms": 600_000}
        assert b"no broker is running" in lab.open("POST", "/v1/lab/rules", rule).read()
        assert lab.call("GET", "/v1/lab/rules")["rules"] == []


def test_the_rate_of_no_topics_has_no_sign() -> None:
    with Cluster("--lab", "--brokers", "1", "--controllers", "1") as cluster:
        assert '"records_per_s": 0.0' in json.dumps(Lab.of(cluster).call("GET", "/v1/topics"))


@pytest.mark.mostly_slow
@pytest.mark.parametrize("combined", [False, True])
def test_a_broker_is_cut_from_one_controller(combined: bool) -> None:
    with Cluster("--lab", *(["--combined"] if combined else []), timers=TIMERS) as cluster:
        lab = Lab.of(cluster)
        active = lab.heal()["meta"]["cluster"]["quorum"]["active"]
        broker = 3 if active == 2 else 2

        def fenced(tables: dict[str, Any]) -> list[int]:
            return [node["id"] for node in tables["nodes"].values() if node["fenced"]]

        other_end = f"controller-{active}" if combined else active
        record = minikafka("lab cut", broker, "--from", other_end, "--ui", lab.url, "-o", "json").json()
        assert record["controller"] == active
        assert "fenced" in [it["kind"] for it in record["predictions"]]
        lab.until("only that broker is fenced", lambda t: fenced(t) == [broker])
        assert f"heartbeats (controller-{active})" in minikafka("lab status", "--ui", lab.url).stdout
        # The broker finds the next active controller while the cut lasts.
        lab.act("stop", active)
        tables = lab.until("the broker is back", lambda t: broker not in fenced(t))
        assert tables["nodes"][str(broker)]["faults"]


def test_nodes_have_the_names_of_composes_services(c, lab):
    def acted_on(*words):
        return minikafka("lab", *words, "--data-dir", c.data).stdout.splitlines()[0]

    for name in ["kafka2", "kafka-2", "broker-2", "node2"]:
        assert acted_on("heal", name) == "heal: node 2"
    for name in ["controller1", "controller-101"]:
        assert acted_on("heal", name) == "heal: node 101"

    assert acted_on("cut", "kafka3", "--from", "controller1") == "cut: node 3"
    assert {it["peer"] for it in c.brokers[3].get("/v1/faults")["faults"]} == {"controller-101"}
    assert "to broker 2" in minikafka("lab fail", "--broker=kafka2", "--hold", "--data-dir", c.data).stdout
    assert acted_on("disk", "kafka1", "--capacity=1000000000").endswith("of 1000000000 bytes are used")
    assert acted_on("disk", c.brokers[1].data).endswith("of 1000000000 bytes are used")

    for words, code, problem in [
        (["kill", "controller2"], 3, "no controller 2; its controllers are [101]"),
        (["kill", "kafka9"], 3, "no node 9"),
        (["kill", "kafka"], 2, "such as 2, kafka2"),
        (["fail", "--hold", "--broker=controller1"], 2, "not a controller"),
    ]:
        assert problem in minikafka("lab", *words, "--data-dir", c.data, code=code).stderr
