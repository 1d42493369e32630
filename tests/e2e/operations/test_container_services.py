"""The entry point of the images, as a plain process: its web UI, its topics and its advice for ZooKeeper."""

import contextlib
import json
import os
import re
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from cluster import BINARY, ROOT, eventually, probe
from config_support import covers
from crashes import await_exit, node_process
from namespaces import in_namespaces
from runner import minikafka, run_program

UI = "http://127.0.0.1:9442"
KEY = "a-fixed_key-0123456789"


class Containers(contextlib.ExitStack):
    def __init__(self, directory):
        super().__init__()
        self.directory = directory

    def start(self, name, **variables):
        """Names without MINIKAFKA get the prefix KAFKA_."""
        variables = {"LOG_DIRS": self.directory / name, **variables}
        named = {k if "KAFKA_" in k else f"KAFKA_{k}": str(v) for k, v in variables.items()}
        with (self.directory / f"{name}.log").open("w") as log:
            container = node_process([BINARY, "container"], env=os.environ | named, stdout=log, stderr=log)
            return self.enter_context(container)

    def log(self, name):
        return (self.directory / f"{name}.log").read_text()

    def wait_for(self, name, text):
        eventually(f"{name} logs {text}", lambda: text in self.log(name), 60)


@pytest.fixture
def containers(tmp_path):
    with Containers(tmp_path) as running:
        yield running


def call(path, body=None, method=None, **headers):
    data = None if body is None else json.dumps(body).encode()
    try:
        headers = {"Content-Type": "application/json", **headers}
        sent = urllib.request.Request(UI + path, data, headers, method=method)
        with urllib.request.urlopen(sent, timeout=20) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


@covers("minikafka.create.topics", "minikafka.initial.brokers.wait.ms")
@in_namespaces()
def test_a_single_container_creates_its_topics_and_serves_the_web_ui(request, containers):
    # The entry point passes these on as minikafka.create.topics.
    topics = "orders:3:1,bad name:1:1,users:1:1:compact,wide:1:2,typo:x"
    node = containers.start(
        "a", MINIKAFKA_UI_PORT=9442, CREATE_TOPICS=topics, ADVERTISED_HOST_NAME="localhost"
    )
    containers.wait_for("a", 'to create topic "wide"')

    assert minikafka("topic list", code=None).stdout == "orders\nusers\n"
    assert "cleanup.policy=compact" in minikafka("topic describe users", code=None).stdout
    log = containers.log("a")
    assert re.findall(r'Cannot create topic "(.*?)"', log) == ["typo:x", "bad name"]
    assert "unknown key" not in log
    # The entry point sets minikafka.initial.brokers.wait.ms=0.
    minikafka("consume orders --group g --exit-eof", code=None)
    containers.wait_for("a", "Creating __consumer_offsets")
    assert "for more brokers" not in containers.log("a")

    assert_the_ui_shows_and_guards(containers, "a", nodes=1)
    node.terminate()
    assert node.wait(60) == 0
    eventually("the web UI has ended", lambda: not is_served(), 20)


@in_namespaces()
def test_early_clients_find_the_topics_as_listed(request, containers):
    topics = [f"t{number}:3:1" for number in range(20)]
    containers.start("a", CREATE_TOPICS=",".join([*topics, "wide:3:2:compact", "typo:1:1:compakt"]))
    assert minikafka("health --wait 60s", code=None).stdout == "ready\n"
    assert len(minikafka("topic list", code=None).stdout.split()) == len(topics)

    # The first still waits for a second broker, and the entry of the other was refused.
    connection = probe.Conn(("127.0.0.1", 9092), 20)
    for name in ("wide", "typo"):
        connection.call("Metadata", 12, {"Topics": [{"Name": name}], "AllowAutoTopicCreation": True})
    connection.s.close()
    containers.wait_for("a", "exists as wide:3:1")
    assert "cleanup.policy=compact" in minikafka("topic describe wide", code=None).stdout
    eventually(
        "it is created with the defaults", lambda: "typo" in minikafka("topic list", code=None).stdout, 30
    )


@in_namespaces()
def test_health_checks_the_node_whatever_cluster_the_variables_name(request, containers, monkeypatch):
    containers.start("a")
    monkeypatch.setenv("MINIKAFKA_UI", UI)
    monkeypatch.setenv("MINIKAFKA_BOOTSTRAP", "127.0.0.1:29092")
    assert minikafka("health --wait 30s", code=None).stdout == "ready\n"


@in_namespaces()
def test_the_web_ui_of_a_secured_node_finds_its_token_and_its_listener(
    request, containers, monkeypatch, tmp_path
):
    monkeypatch.setenv("MINIKAFKA_UI_PORT", "9442")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    (tmp_path / "secrets").write_text("token=token-from-a-provider\n")
    (tmp_path / "client").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
        f'sasl.jaas.config={module} username="admin" password="secret";\n'
    )
    containers.start(
        "a",
        MINIKAFKA_COMMAND_CONFIG=tmp_path / "client",
        KAFKA_MINIKAFKA_HTTP_TOKEN=f"${{file:{tmp_path}/secrets:token}}",
        CONFIG_PROVIDERS="file",
        CONFIG_PROVIDERS_FILE_CLASS="org.apache.kafka.common.config.provider.FileConfigProvider",
        ADVERTISED_LISTENERS="INT://localhost:19092,EXT://localhost:9092",
        LISTENER_SECURITY_PROTOCOL_MAP="INT:PLAINTEXT,EXT:SASL_PLAINTEXT",
        SASL_ENABLED_MECHANISMS="PLAIN",
        LISTENER_NAME_EXT_PLAIN_SASL_JAAS_CONFIG=f'{module} user_admin="secret";',
        CREATE_TOPICS="orders:1:1",
    )
    containers.wait_for("a", "web UI: ")
    key = minikafka("ui").stdout.strip().partition("#key=")[2]
    assert key and key not in containers.log("a")
    eventually("it reads the topic", lambda: reads_orders({"Authorization": f"Bearer {key}"}), 30)
    assert call("/v1/snapshot")[0] == 401

    # The controller's listener is derived, and has no login.
    listening = run_program("ss", "-ltnH", "sport", "=", "9093").stdout.splitlines()
    assert {line.split()[3] for line in listening} <= {"127.0.0.1:9093", "[::1]:9093"} and listening


@in_namespaces()
def test_without_a_fixed_key_the_web_ui_is_read_only(request, containers, monkeypatch, tmp_path):
    monkeypatch.setenv("MINIKAFKA_UI_PORT", "9442")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    containers.start("a")
    key = key_of(containers, "a")

    status, body = call("/v1/topics", {"name": "t"}, **key)
    assert status == 403 and "MINIKAFKA_UI_KEY" in body and "--lab" not in body
    assert (
        minikafka("ui", code=None).stdout
        == f"web UI: {UI}/#key={key['Authorization'].removeprefix('Bearer ')}\n"
    )


@pytest.mark.slow
@in_namespaces()
def test_a_fixed_key_allows_edits_and_no_faults(request, containers, monkeypatch):
    monkeypatch.setenv("MINIKAFKA_UI_PORT", "9442")
    monkeypatch.setenv("MINIKAFKA_UI_KEY", KEY)
    entry_point = containers.start("a", KAFKA_MINIKAFKA_LAB_FAULTS_ENABLE="true")
    containers.wait_for("a", "web UI:")
    assert minikafka("health --wait 60s", code=None).stdout == "ready\n"
    assert minikafka("ui", code=None).stdout == f"web UI: {UI}/#key={KEY}\n"
    [warning] = re.findall("warning: the web UI on .*", containers.log("a"))
    assert "records and changes need its key" in warning and "authentication" not in warning
    key = {"Authorization": f"Bearer {KEY}"}

    def edit(method, path, body):
        for wrong in ({}, {"Authorization": f"Bearer {KEY[:-1]}"}):
            assert json.loads(call(path, body, method, **wrong)[1])["code"] == "bad_key"
        status, response = call(path, body, method, **key)
        assert status == 200, response

    edit("POST", "/v1/topics", {"name": "t"})
    edit("PATCH", "/v1/topic?name=t", {"partitions": 2})
    edit("POST", "/v1/topic/records?name=t", {"value": "aGVsbG8=", "partition": 0})
    assert minikafka("consume t --group g --from beginning --exit-eof", code=None).stdout == "hello\n"
    edit("POST", "/v1/group/offsets?name=g", {"apply": {"topic": "t", "offsets": [[0, 0]]}})
    assert minikafka("consume t --group g --exit-eof", code=None).stdout == "hello\n"
    for path in ("/v1/group?name=g", "/v1/topic/records?name=t", "/v1/topic?name=t"):
        edit("DELETE", path, {})

    routes = (ROOT / "tools/ui/src/http/mod.rs").read_text()
    lab_paths = re.findall(r'"(/v1/lab/.*?)"', routes)
    assert len(lab_paths) >= 10
    for path in lab_paths:
        for method in ("POST", "PUT", "DELETE"):
            status, body = call(re.sub("{.*}", "1", path), {"action": "kill", "node": 1}, method, **key)
            assert status == 403 and "container has no lab" in body, (method, path)

    children = Path(f"/proc/{entry_point.pid}/task/{entry_point.pid}/children").read_text().split()
    arguments = [Path(f"/proc/{pid}/cmdline").read_text() for pid in children]
    assert len(arguments) == 2
    result = minikafka("container --print", code=None)
    assert KEY not in "".join([*arguments, containers.log("a"), result.stdout]), result


def test_a_short_key_is_refused(containers):
    assert await_exit(containers.start("a", MINIKAFKA_UI_KEY="hunter2", PROCESS_ROLES="neither"), 60) == 2
    assert "MINIKAFKA_UI_KEY is too short" in containers.log("a") and "hunter2" not in containers.log("a")


def test_a_variable_without_an_effect_gets_a_warning():
    variables = {"MINIKAFKA_UI": "true", "MINIKAFKA_UI_PROT": "1", "MINIKAFKA_PORT": "tcp://127.0.0.1:9092"}
    command = [BINARY, "container", "--print"]
    ui, typo = subprocess.run(
        command, env=variables, capture_output=True, text=True, check=True
    ).stderr.splitlines()
    assert "set MINIKAFKA_UI_PORT=9442" in ui and typo.endswith("did you mean MINIKAFKA_UI_PORT?")


@in_namespaces()
def test_an_error_names_the_mounted_file_or_the_derived_line(request, tmp_path):
    mounted = tmp_path / "server.properties"
    mounted.write_text("num.partitions=2\nnum.io.threads=many\n")
    variables = {"KAFKA_LOG_DIRS": str(tmp_path / "data"), "KAFKA_MAX_MESSAGE_BYTES": "large"}
    command = [BINARY, "container", "--config", mounted]
    errors = subprocess.run(
        command, env=variables, capture_output=True, text=True, timeout=60, check=False
    ).stderr
    assert f"{mounted}:2: " in errors and "/dev/stdin" not in errors

    printed = subprocess.check_output([*command, "--print"], env=variables, text=True).splitlines()
    assert f"container --print:{printed.index('message.max.bytes=large') + 1}: " in errors


@in_namespaces()
def test_a_space_separates_topics(request, containers):
    containers.start("a", CREATE_TOPICS="a:1:1  b:2:1:compact c:1:1", CREATE_TOPICS_SEPARATOR=" ")
    assert minikafka("health --wait 60s", code=None).stdout == "ready\n"
    assert minikafka("topic list", code=None).stdout == "a\nb\nc\n"


def key_of(containers, name):
    containers.wait_for(name, "#key=")
    return {"Authorization": "Bearer " + re.search(r"#key=(\w+)", containers.log(name))[1]}


def reads_orders(key):
    status, lines = call("/v1/records", {"topic": "orders"}, **key)
    assert status == 200 and json.loads(lines.splitlines()[-1])["unavailable"] == 0, lines
    return True


def is_served():
    with contextlib.suppress(OSError):
        return bool(call("/"))
    return False


def assert_the_ui_shows_and_guards(containers, name, nodes):
    key = key_of(containers, name)

    def shows_all():
        tables = json.loads(call("/v1/snapshot")[1])["tables"]
        return [it["state"] for it in tables["nodes"].values()] == ["running"] * nodes and tables[
            "partitions"
        ]

    eventually("it shows every node", shows_all, 60)
    # The topic appears in the metadata before its log is open.
    eventually("it reads the topic", lambda: reads_orders(key), 30)
    assert call("/v1/records", {"topic": "orders"})[0] == 403
    assert call("/v1/lab/actions", {"action": "kill", "node": 1}, **key)[0] == 403
    assert call("/v1/snapshot", Host="example.org")[0] == 403


@pytest.mark.mostly_slow
@pytest.mark.parametrize("choice", [{}, {"SECURITY_INTER_BROKER_PROTOCOL": "PLAINTEXT"}])
@in_namespaces()
def test_the_web_ui_reads_records_behind_a_published_port(request, containers, choice):
    listeners = {"LISTENERS": "PLAINTEXT://:9092", "ADVERTISED_LISTENERS": "PLAINTEXT://localhost:29092"}
    containers.start("a", MINIKAFKA_UI_PORT=9442, CREATE_TOPICS="orders:1:1", **listeners, **choice)
    assert_the_ui_shows_and_guards(containers, "a", nodes=1)


@pytest.mark.slow
@in_namespaces()
def test_the_printed_lines_turn_zookeeper_brokers_into_one_cluster(request, containers):
    def own(number):
        """Each node has an address of its own, as in a container."""
        return {"MINIKAFKA_UI_PORT": 9441 + number, "KAFKA_MINIKAFKA_HTTP_LISTEN": f"127.0.0.{number}:9644"}

    def broker(number):
        return own(number) | {
            "BROKER_ID": number,
            "ZOOKEEPER_CONNECT": "127.0.0.9:2181",
            "LISTENERS": f"INSIDE://127.0.0.{number}:9092",
            "ADVERTISED_LISTENERS": f"INSIDE://127.0.0.{number}:9092",
            "LISTENER_SECURITY_PROTOCOL_MAP": "INSIDE:PLAINTEXT",
            "DEFAULT_REPLICATION_FACTOR": 2,
            "CREATE_TOPICS": "orders:1:2",
        }

    assert await_exit(containers.start("refused", **broker(2)), 60) == 2
    blocks = [
        dict(re.findall(r'(?m)^ {6}(\w+): "?(.*?)"?$', it)) for it in containers.log("refused").split("\n\n")
    ]
    for_brokers, for_zookeeper = filter(None, blocks)

    containers.start("zookeeper", **for_zookeeper | own(9))
    for number in (1, 2):
        containers.start(f"kafka{number}", **broker(number) | for_brokers)
    assert_the_ui_shows_and_guards(containers, "kafka1", nodes=3)
    assert "1 partition with 2 replicas" in minikafka("topic create other", code=None).stdout
