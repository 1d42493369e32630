"""`up --secure`: who may use each gRPC method and HTTP route, and where secrets must not appear."""

import contextlib
import http.client
import json
import os
import re
import select
import shutil
import socket
import ssl
import subprocess

import h2.connection
import pytest
import web
from cluster import BINARY, ROOT, Cluster, eventually
from config_support import covers
from confluent_kafka.admin import AdminClient, ConfigResource
from crashes import node_process
from isolation import require
from runner import FAILURE, minikafka
from web import expect

CONFIG = {
    "minikafka.node.subjects": "CN=spare; CN=other-node",
    "minikafka.http.ssl.enable": "true",
    "minikafka.fast.failover.enable": "true",
    "offsets.topic.num.partitions": 1,
}
TIMERS = {"broker.heartbeat.interval.ms": 300, "broker.session.timeout.ms": 60000}

# The roles that serve each method.
GRPC = {
    "cluster.v1.Cluster/RegisterBroker": ["controller"],
    "cluster.v1.Cluster/Heartbeat": ["controller"],
    "cluster.v1.Cluster/AlterPartition": ["controller"],
    "cluster.v1.Cluster/AllocateProducerIds": ["controller"],
    "cluster.v1.Cluster/Administer": ["controller"],
    "cluster.v1.Cluster/FollowMetadata": ["controller"],
    "cluster.v1.Cluster/ConfirmMetadata": ["controller"],
    "raft.v1.Raft/Exchange": ["controller"],
    "replica.v1.Replica/Fetch": ["broker"],
    "replica.v1.Replica/ListOffsets": ["broker"],
    "replica.v1.Transactions/Exchange": ["broker"],
    "witness.v1.Witness/Facts": ["broker", "controller"],
    "witness.v1.Witness/Steps": ["broker", "controller"],
}
# The status for the right credential. The request body is malformed, so that nothing changes.
NODE_ROUTES = {
    "/": {"GET": 200},
    "/health/live": {"GET": 200},
    "/health/ready": {"GET": 200},
    "/health/safe-to-stop": {"GET": 400, "POST": 400},
    "/metrics": {"GET": 200},
    "/v1/state": {"GET": 200},
    "/v1/config": {"GET": 200},
    "/v1/events": {"GET": 200},
    "/v1/timeline": {"GET": 200},
    "/v1/explain": {"GET": 400},
    "/v1/trace": {"GET": 400},
    "/v1/clients": {"GET": 200},
    "/v1/fetchers": {"GET": 200},
    "/v1/faults/actions": {"POST": 400},
    "/v1/faults/clients": {"POST": 400},
    "/v1/watch": {"POST": 400},
    "/v1/faults": {"GET": 200, "POST": 400, "DELETE": 200},
    "/v1/faults/clock": {"POST": 400},
    "/v1/faults/panic": {"POST": 400},
}
UI_ROUTES = {
    "/health/ready": {"GET": 200},
    "/v1/live": {"GET": 200},
    "/v1/snapshot": {"GET": 200},
    "/v1/recording": {"GET": 200},
    "/v1/lab/predictions": {"POST": 400},
    "/v1/lab/actions": {"POST": 400},
    "/v1/replay": {"GET": 404},
    "/v1/lab/heal": {"POST": 400},
    "/v1/lab/rolling-restart": {"POST": 400},
    "/v1/lab/groups": {"POST": 400},
    "/v1/lab/rules": {"GET": 200, "POST": 400, "DELETE": 200},
    "/v1/lab/rules/{id}": {"DELETE": 404},
    "/v1/lab/producer": {"PUT": 400, "DELETE": 200},
    "/v1/lab/fetchers": {"PUT": 400},
    "/v1/lab/scenarios": {"GET": 200, "DELETE": 200},
    "/v1/lab/scenarios/{name}": {"POST": 404},
    "/v1/topics": {"GET": 200, "POST": 400},
    "/v1/topic": {"GET": 400, "PATCH": 400, "DELETE": 400},
    "/v1/topic/configs": {"GET": 400},
    "/v1/topic/diagnosis": {"GET": 400},
    "/v1/topic/records": {"POST": 400, "DELETE": 400},
    "/v1/records": {"POST": 400},
    "/v1/formats": {"GET": 200},
    "/v1/groups": {"GET": 200},
    "/v1/group": {"GET": 400, "DELETE": 400},
    "/v1/group/offsets": {"POST": 400},
    "/v1/clients": {"GET": 200},
}
PUBLIC = {"/health/live", "/health/ready"}


class Secured(Cluster):
    def up(self):
        super().up()
        self.files = self.data / "security"
        self.admin = ["--command-config", self.files / "client.properties"]
        self.token = (self.files / "http-token").read_text()
        self.http_headers = {"Authorization": f"Bearer {self.token}"}
        self.password = (self.files / "admin-password").read_text()
        self.ui_url = (self.data / "config" / "ui-address").read_text().strip()
        self.ui, self.key = self.ui_url.removeprefix("http://").split("/#key=")

    def tls(self, certificate=None, alpn=("h2",)):
        context = ssl.create_default_context(cafile=self.files / "ca.pem")
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        context.set_alpn_protocols(alpn)
        if certificate:
            context.load_cert_chain(certificate)
        return context

    def issue(self, name, trusted=True):
        """A certificate that differs from a node's only in its name or its issuer."""
        command = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout -"
            " -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
            f" -subj /CN={name} {'-CA ca.pem -CAkey ca.key' if trusted else ''}"
        )
        path = self.files / f"{name}-{trusted}.pem"
        path.write_bytes(subprocess.check_output(command.split(), cwd=self.files, stderr=subprocess.DEVNULL))
        return path

    def librdkafka(self):
        lines = (self.files / "librdkafka.properties").read_text().splitlines()
        return dict(line.split("=", 1) for line in lines if not line.startswith("#"))

    def node(self, role):
        return next(node for node in self.nodes if node.role == role)


@pytest.fixture
def c():
    with Secured("--secure", "--lab", "--brokers=2", "--controllers=1", config=CONFIG, timers=TIMERS) as c:
        minikafka("topic create orders", "--replication-factor", 2, *c.admin)
        yield c


@pytest.fixture(scope="module")
def shared():
    with Secured("--secure", "--brokers=2", "--controllers=1", config=CONFIG, timers=TIMERS) as c:
        yield c


@pytest.fixture(scope="module")
def callers(shared):
    return {
        "plaintext": (None, "refused"),
        "no certificate": (shared.tls(), "refused"),
        "super user from the same CA": (shared.tls(shared.issue("admin")), "refused"),
        "the node's name, but unlisted": (shared.tls(shared.issue("minikafka-node")), "refused"),
        "listed, from another CA": (shared.tls(shared.issue("other-node", trusted=False)), "refused"),
        "client without ALPN": (shared.tls(shared.issue("alice"), alpn=[]), "refused"),
        "listed": (shared.tls(shared.issue("other-node")), "served"),
        "the node's certificate": (shared.tls(shared.files / "node.pem"), "served"),
    }


def connect(address):
    return socket.create_connection(tuple(address.split(":")), timeout=60)


def grpc_address(node):
    return node.kafka or node.facts["controller"]


def grpc(address, method, tls):
    """Calls a method with an empty message."""
    session = h2.connection.H2Connection()
    session.initiate_connection()
    headers = {":method": "POST", ":scheme": "http", ":authority": address, ":path": f"/minikafka.{method}"}
    session.send_headers(1, [*headers.items(), ("content-type", "application/grpc"), ("te", "trailers")])
    session.send_data(1, bytes(5), end_stream=True)
    with (
        contextlib.suppress(ConnectionError, ssl.SSLError),
        connect(address) as plain,
        tls.wrap_socket(plain, server_hostname="127.0.0.1") if tls else plain as stream,
    ):
        stream.sendall(session.data_to_send())
        while data := stream.recv(65536):
            for event in session.receive_data(data):
                if hasattr(event, "headers"):
                    return "unimplemented" if (b"grpc-status", b"12") in event.headers else "served"
    return "refused"


def request(address, method, path, token=None, body="?", tls=None):
    headers = {"Content-Type": "application/json"}
    if token is not None:
        headers |= {"Authorization": f"Bearer {token}"}
    head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    text = f"{method} {path} HTTP/1.1\r\nHost: {address}\r\n{head}Content-Length: {len(body)}\r\n\r\n{body}"
    with (
        connect(address) as plain,
        tls.wrap_socket(plain, server_hostname="127.0.0.1") if tls else plain as stream,
    ):
        # One write, because a refusal closes the connection before a second one.
        stream.sendall(text.encode())
        with http.client.HTTPResponse(stream) as response:
            response.begin()
            response.text = "" if path == "/v1/live" else response.read().decode()
            return response


def test_the_tables_list_every_method_and_route():
    methods = set()
    for file in (ROOT / "proto" / "src" / "generated").glob("*.rs"):
        methods |= set(re.findall(r'"/minikafka\.([\w.]+/\w+)"', file.read_text()))
    assert methods == set(GRPC)
    for crates, table in [
        (["runtime/node", "broker", "controller", "cli"], NODE_ROUTES),
        (["tools/ui"], UI_ROUTES),
    ]:
        source = "".join(
            file.read_text() for crate in crates for file in (ROOT / crate / "src").rglob("*.rs")
        )
        assert set(re.findall(r'\.(?:route|nest)(?:_service)?\(\s*"([^"]+)"', source)) == set(table)


@covers("minikafka.node.subjects")
@pytest.mark.parametrize("method", GRPC)
def test_only_nodes_may_call_a_grpc_method(shared, callers, method):
    for role in ["broker", "controller"]:
        node = shared.node(role)
        for caller, (tls, outcome) in callers.items():
            expected = "unimplemented" if outcome == "served" and role not in GRPC[method] else outcome
            assert grpc(grpc_address(node), method, tls) == expected, (role, caller)
        eventually("the reason is logged", lambda node=node: '"CN=admin" is not a node' in node.log(), 30)


@covers("minikafka.http.token", "minikafka.http.ssl.enable")
@pytest.mark.parametrize("server", ["broker", "controller", "https", "ui"])
def test_http_routes_need_the_credential(c, server):
    address, routes, token, tls = {
        "broker": (c.node("broker").http, NODE_ROUTES, c.token, None),
        "controller": (c.node("controller").http, NODE_ROUTES, c.token, None),
        "https": (c.node("broker").http, {"/v1/state": {"GET": 200}}, c.token, c.tls(alpn=[])),
        "ui": (c.ui, UI_ROUTES, c.key, None),
    }[server]
    for path, methods in routes.items():
        served = request(address, "TRACE", path, token, tls=tls).getheader("allow")
        assert set(served.split(",")) - {"HEAD"} == set(methods), path
        # The status of a valid request would depend on the state of the cluster.
        target = f"{path}?node=x" if path == "/health/safe-to-stop" else path
        for method, allowed in methods.items():
            credentials = [None, "", token[:-1], c.password, token]
            found = [request(address, method, target, it, tls=tls).status for it in credentials]
            assert found == [allowed if path in PUBLIC else 401] * 4 + [allowed], (method, path)
    assert request(address, "GET", "/added/later", tls=tls).status == 401


def test_a_broker_does_not_join_a_controller_that_it_does_not_list(c, tmp_path):
    settings = {
        "node.id": 9,
        "log.dirs": tmp_path,
        "listeners": "SASL_SSL://127.0.0.1:0",
        "minikafka.http.listen": "127.0.0.1:0",
        "ssl.keystore.location": c.issue("spare"),
    }
    flags = [f"-X{key}={value}" for key, value in settings.items()]
    log = c.files / "spare.log"
    command = [BINARY, "broker", "--config", c.brokers[1].config, *flags]
    with log.open("w") as output, node_process(command, stdout=output, stderr=output):
        eventually("the refusal", lambda: '"CN=minikafka-node" is not a node' in log.read_text(), 30)


def test_commands_work_with_credentials_and_fail_without(c):
    at = c.brokers[1].http
    assert "broker 2" in minikafka("produce orders", "--trace", *c.admin, stdin="hello\n").output
    assert "hello" in minikafka("consume orders", "--from", "beginning", "--exit-eof", *c.admin).output
    assert minikafka("health", "--at", at).output == "ready\n"
    for flags in [c.admin, ["--at", at], ["--at", c.node("controller").http]]:

        def reaches_all_nodes(flags=flags):
            report = json.loads(
                minikafka(
                    "explain", "--cluster", "-o", "json", *flags, env={"MINIKAFKA_HTTP_TOKEN": c.token}
                ).output
            )
            return report["problems"] == []

        eventually(f"explain {flags} finds no problem", reaches_all_nodes, 30)
        minikafka(
            "wait safe-to-stop",
            1,
            "--accept-permanent",
            *flags,
            env={"KAFKA_MINIKAFKA_HTTP_TOKEN": c.token + "\n"},
        )
    assert "MINIKAFKA_HTTP_TOKEN" in minikafka("wait safe-to-stop", "--at", at, code=FAILURE).output
    assert "MINIKAFKA_HTTP_TOKEN" in minikafka("explain orders", "--at", at, code=FAILURE).output
    assert "key is missing" in minikafka("lab status", "--ui", f"http://{c.ui}", code=FAILURE).output


def test_the_lab_and_fast_failover_work(c):
    eventually("the controller watches", lambda: "Watching broker 2" in c.node("controller").log(), 30)
    admin = AdminClient(c.librdkafka())
    minikafka("lab kill", 2, "--data-dir", c.data)
    eventually("broker 2 is fenced", lambda: list(admin.list_topics(timeout=30).brokers) == [1], 40)
    minikafka("lab start", 2, "--data-dir", c.data)
    c.brokers[2].ready()


@pytest.mark.slow
def test_the_page_shows_the_cluster_only_with_the_key(c):
    with web.chromium() as browser, web.visit(browser, f"http://{c.ui}/", tolerate="401") as page:
        expect(page.locator("#health")).to_contain_text("key is missing")
        for typed in ("0123", c.ui_url):
            page.get_by_label("Key or address").fill(typed)
            page.keyboard.press("Enter")
            expect(page.locator("main")).to_contain_text("rejected" if typed == "0123" else "orders")
        expect(page.locator("#bootstrap")).to_contain_text("Secured")
        minikafka("produce orders", *c.admin, stdin="for the key's holder\n")
        page.goto(f"http://{c.ui}/#/topics/orders")
        expect(page.locator("#records")).to_contain_text("for the key's holder")
        page.keyboard.press("4")
        page.get_by_label("own clients").check()
        expect(page.locator("#clients")).to_contain_text("minikafka-cli")


def test_unauthenticated_connections_are_limited_in_number_and_time(c):
    def closed(sockets):
        poll = select.poll()
        for it in sockets:
            poll.register(it, select.POLLRDHUP)
        return len(poll.poll(0))

    node, newest = c.tls(c.files / "node.pem"), []
    broker, controller = c.node("broker"), c.node("controller")
    for address in [grpc_address(broker), grpc_address(controller), broker.http]:
        stalled = [connect(address) for _ in range(520)]
        stalled[-1].sendall(b"\x16\x03")
        if address == broker.http:
            assert request(address, "GET", "/v1/state", c.token).status == 200
        else:
            assert grpc(address, "witness.v1.Witness/Facts", node) == "served"
        eventually("the excess is closed", lambda stalled=stalled: closed(stalled) >= 8, 60)
        newest += [stalled.pop(), stalled.pop()]
        for it in stalled:
            it.close()
    assert "more than 512 connections" in controller.log()
    eventually("the rest time out", lambda: closed(newest) == len(newest), 60)
    for it in newest:
        it.close()


def test_secrets_appear_in_no_log_event_listing_or_error(c, tmp_path):
    wrong, config = "mistyped-secret", c.brokers[1].config
    admin = AdminClient(c.librdkafka())
    (described,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    entries = described.result(30).values()
    texts = {"DescribeConfigs": str([(it.name, it.value, it.synonyms) for it in entries])}
    # A secured cluster rejects the first key and stores the second.
    for key, succeeds in [("ssl.key.password", False), ("vendor.license", True)]:
        texts[key] = minikafka(
            "configs set", "--broker=1", f"{key}={wrong}", *c.admin, code=0 if succeeds else FAILURE
        ).output
    login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password="
    for jaas in [f'{login}"{wrong}";', f'{login}"{wrong}', f"{login}a {wrong};", wrong]:
        texts[jaas] = minikafka("topic list", *c.admin, f"-Xsasl.jaas.config={jaas}", code=FAILURE).output
    for key in [
        "minikafka.http.token",
        "minikafka.http.tokn",
        "minikafka.initial.scram.credentials",
        "ssl.keystore.key",
        "ssl.key.password",
        "ssl.keystore.pasword",
        "listener.name.sasl_ssl.plain.sasl.jaas.config",
    ]:
        # If the value itself is accepted, the start fails on the ports of the running node.
        for node in [c.node("broker"), c.node("controller")]:
            flags = [f"-X{key}={wrong}", f"-Xlog.dirs={tmp_path / node.role}"]
            texts[node, key] = minikafka(node.role, "--config", node.config, *flags, code=FAILURE).output
    for succeeds, separator in [(True, "\\\n"), (False, "\n")]:
        mounted = tmp_path / "mounted.properties"
        mounted.write_text(
            "ssl.keystore.key=" + (c.files / "ca.key").read_text().strip().replace("\n", separator)
        )
        texts[separator] = minikafka(
            "container", "--print", "--config", mounted, code=0 if succeeds else FAILURE
        ).output
    texts["container"] = minikafka("container", "--print", "--config", config).output
    for node in c.nodes:
        texts[node, 401] = request(node.http, "GET", "/v1/state", wrong).text
        for path in [
            "/v1/config",
            "/v1/state",
            "/v1/events",
            "/v1/timeline",
            "/metrics",
            "/v1/explain?topic=orders",
        ]:
            texts[node, path] = request(node.http, "GET", path, c.token).text
        texts[node] = node.log()
        assert "minikafka.http.token" in texts[node] and "minikafka.http.token" in texts[node, "/v1/config"]
    texts |= {path: request(c.ui, "GET", path, c.key).text for path in ["/v1/snapshot", "/v1/recording"]}
    texts["up"] = str([c.events, c.talk])
    keys = [(c.files / name).read_text().splitlines()[2] for name in ["ca.key", "node.pem"]]
    secrets = [wrong, c.password, c.token, c.key, *keys]
    assert [(where, it) for where, text in texts.items() for it in secrets if it in text] == []
    assert {os.stat(path).st_mode & 0o077 for path in [config, c.files, c.files / "ca.key"]} == {0}


def test_a_directory_stays_secured_until_it_is_replaced(tmp_path):
    data, shape = tmp_path / "my dätä", ["--combined", "--brokers=1"]
    with Cluster(*shape, data=data) as plain:
        plain.create("kept", [[1]])
    with Secured("--secure", data=data) as first:
        copied = first.librdkafka() | {"ssl.ca.location": shutil.copy(first.files / "ca.pem", tmp_path)}
    with Secured(data=data) as second:
        admin = AdminClient(copied | {"bootstrap.servers": second.bootstrap})
        assert "kept" in admin.list_topics(timeout=30).topics
        statuses = [
            request(second.nodes[0].http, "GET", "/v1/state", it).status for it in [None, first.token]
        ]
        assert statuses == [401, 200]
    with Cluster("--fresh", *shape, data=data) as fresh:
        assert fresh.metadata()["Topics"] == [] and not first.files.exists()


def test_a_single_sasl_node_without_stores_or_token_admits_nobody():
    config = {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    }
    with Cluster("--combined", "--brokers=1", config=config) as single:
        (node,) = single.nodes
        for address in [node.kafka, node.facts["controller"]]:
            assert grpc(address, "witness.v1.Witness/Facts", None) == "refused"
        assert "until minikafka.http.token is set" in request(node.http, "GET", "/v1/state", "").text


def test_the_three_host_guide():
    require("namespaces", "ip", "curl", "openssl")
    code = subprocess.call([ROOT / "tests" / "three-hosts", BINARY], timeout=400)
    if code == 77:
        pytest.skip("network namespaces are not available")
    assert code == 0
