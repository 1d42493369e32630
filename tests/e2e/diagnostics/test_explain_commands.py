"""Explanations reach the command line through one Kafka address: on request, after timeouts, as warnings."""

import contextlib
import json
import select
import socket
import socketserver
import struct
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import Cluster, eventually
from isolation import require_own_network
from runner import minikafka

USAGE, CANNOT_CONNECT, TIMED_OUT = 2, 4, 5


def run(command, bootstrap, **env):
    # Where no broker responds, `explain` looks for a node at the HTTP port of a container.
    require_own_network()
    program, *words = command.split()
    servers = ["--bootstrap-server", bootstrap] if bootstrap else []
    arguments = servers + words if program.endswith(".sh") else words + servers
    return minikafka(program, *arguments, stdin="x\n", env=env, code=None)


def prints(command, bootstrap, text, **env):
    def check():
        result = run(command, bootstrap, **env)
        assert text in result.stdout + result.stderr, result
        return result

    return eventually(f"`{command}` prints '{text}'", check, 40)


@contextlib.contextmanager
def server(handle):
    """Calls `handle` with each connection to a new loopback port."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), lambda connection, *_: handle(connection)) as it:
        threading.Thread(target=it.serve_forever, args=(0.02,)).start()
        try:
            yield f"127.0.0.1:{it.server_address[1]}"
        finally:
            it.shutdown()


def published(broker):
    """Forwards an unrelated port to the broker's Kafka port, as Docker does."""

    def forward(client):
        with contextlib.suppress(OSError), socket.create_connection(broker.address()) as upstream:
            while data := (source := select.select([client, upstream], [], [])[0][0]).recv(65536):
                (upstream if source is client else client).sendall(data)

    return server(forward)


@pytest.mark.parametrize(
    ("response", "code", "text"),
    [
        (struct.pack(">iihbib", 12, 1, 0, 1, 0, 0), CANNOT_CONNECT, "no broker responded"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", CANNOT_CONNECT, "not a plaintext Kafka listener"),
        (b"", CANNOT_CONNECT, "closed the connection"),
    ],
    ids=["only-api-versions", "http", "closed"],
)
def test_other_servers(response, code, text):
    with server(lambda client: client.recv(65536) and client.sendall(response)) as address:
        result = run("explain t", address)
    assert result.returncode == code and text in result.stderr and address in result.stderr, result


def test_a_local_node_is_queried_over_http_if_its_broker_declines():
    def kafka(client):
        if client.recv(65536):
            client.sendall(struct.pack(">iihbib", 12, 1, 0, 1, 0, 0))

    def http(client):
        lists = ["findings", "incidents", "checked", "not_checked", "reading_order", "remarks"]
        body = {
            b"/v1/state": {"broker": {"id": 1}},
            b"/v1/config": {"config": [{"name": "listeners", "value": f"PLAINTEXT://:{own.split(':')[1]}"}]},
            b"/v1/explain?topic=t": {"text": "From HTTP.", "omitted_findings": 0} | dict.fromkeys(lists, ()),
        }[client.recv(65536).split()[1]]
        client.sendall(b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n" + json.dumps(body).encode())

    with server(kafka) as own, server(kafka) as other, server(http) as node:
        prints("explain t", own, "From HTTP.", KAFKA_MINIKAFKA_HTTP_LISTEN=node)
        assert "no broker responded" in run("explain t", other, KAFKA_MINIKAFKA_HTTP_LISTEN=node).stderr
        assert "or another implementation" in run("clients", other).stderr


@pytest.fixture(scope="module")
def shared():
    with Cluster("--brokers", "1", "--controllers", "1") as c:
        c.create("t", [[1]])
        yield c


class TestHealthyCluster:
    @pytest.fixture
    def c(self):
        faults = {"minikafka.lab.faults.enable": "true"}
        with Cluster("--brokers", "2", "--controllers", "2", timers={}, config=faults) as c:
            c.create("t", [[1, 2]])
            yield c

    def test_a_published_kafka_port_is_enough(self, c):
        with published(c.brokers[2]) as address:
            prints("explain t", address, "A write to t-0 succeeds")
            prints("explain --cluster", address, "All nodes respond", KAFKA_MINIKAFKA_HTTP_LISTEN=address)
            prints("produce t --trace", address, "appended by follower 2")

    @pytest.mark.parametrize(
        "arguments", ["-p 1", "t --group g", "--group g -p 1", "--cluster t", "t --acks 2"]
    )
    def test_invalid_arguments(self, shared, arguments):
        assert run(f"explain {arguments}", shared.bootstrap).returncode == USAGE

    def test_risky_settings_warn(self, c):
        for command, warning in [
            ("topic create one --replication-factor 1 --config min.insync.replicas=1", None),
            ("topic create two --replication-factor 2 --config min.insync.replicas=2", "any one replica"),
            ("configs set t unclean.leader.election.enable=true", "loses acknowledged records"),
            ("configs set t unclean.leader.election.enable=false", None),
            ("configs set --all-brokers min.insync.replicas=3", "topic t: min.insync.replicas=3 is greater"),
            ("configs unset one min.insync.replicas", "the effective minimum is 1"),
            ("configs set --all-brokers min.insync.replicas=1", None),
        ]:
            result = run(command, c.bootstrap)
            assert result.returncode == 0 and len(result.stderr.splitlines()) == bool(warning), result
            assert not warning or warning in result.stderr, result
        assert "loses acknowledged records" in c.brokers[1].log() + c.brokers[2].log()
        assert "use an odd number" in c.controllers[101].log()
        assert "use an odd number" in "".join(c.talk)

    def test_a_write_is_explained_with_its_own_acks(self, c):
        c.create("acks", [[1, 2]], min_insync_replicas=2)
        c.brokers[2].stop()
        prints("explain acks -o json", c.bootstrap, '"cause":"isr_too_small"')
        leader = c.brokers[1]
        leader.post("/v1/faults", {"kind": "disk", "action": "slow", "delay_ms": 1500, "for_ms": 60_000})
        prints("produce acks -X acks=1 --timeout 1s", leader.kafka, "its disk is slow")

    def test_a_paused_bootstrap_server_is_skipped(self, c):
        c.brokers[1].pause()
        prints("explain --cluster", c.bootstrap, "Broker 1 is not responding")


class TestOneSurvivor:
    @pytest.fixture(scope="class")
    @classmethod
    def address(cls):
        with Cluster("--combined", timers={}) as c:
            c.create("led", [[2, 1, 3]])
            c.create("lost", [[1, 2, 3]])
            c.create("half", [[2], [1]])
            c.brokers[1].kill()
            c.brokers[3].kill()
            with published(c.brokers[2]) as address:
                yield address

    def test_the_servers_of_a_configuration_file_are_asked(self, address, tmp_path):
        (file := tmp_path / "client.properties").write_text(f"bootstrap.servers={address}\n")
        line = "topic create x --timeout 1s --command-config"
        eventually(
            "the cause is printed", lambda: "no majority" in minikafka(line, file, code=None).stderr, 40
        )

    def test_explain_and_trace(self, address):
        prints("explain led -o json", address, '"cause":"isr_frozen"')
        prints("produce led --trace --timeout 1s -X enable.idempotence=false", address, "not committed")

    def test_every_command_names_the_cause(self, address):
        def check(case):
            command, code, text = case
            result = prints(f"{command} --timeout 2s -o json", address, text)
            error = json.loads(result.stderr.splitlines()[-1])["error"]
            assert error["cause"] and text in error["explanation"] and code in (None, result.returncode), (
                result
            )
            assert result.returncode != CANNOT_CONNECT or "is the cluster running" in error["hint"], result

        no_majority = "The controller quorum has no majority"
        cases = [
            ("topic create x", TIMED_OUT, no_majority),
            ("topic delete led", TIMED_OUT, no_majority),
            ("topic alter led --partitions 2", TIMED_OUT, no_majority),
            ("configs set led retention.ms=1", TIMED_OUT, no_majority),
            ("leader elect lost", TIMED_OUT, no_majority),
            ("features eligible.leader.replicas.version=1", TIMED_OUT, no_majority),
            ("quorum status", TIMED_OUT, no_majority),
            ("produce new", None, no_majority),
            ("produce led --acks all", TIMED_OUT, "only 1 of 3 controllers"),
            ("produce lost", TIMED_OUT, "Broker 1 leads lost-0 but is not responding"),
            ("offsets lost", None, "Broker 1 is not responding"),
            ("consume lost --to end", None, "Broker 1 leads lost-0"),
            ("consume half --exit-eof", None, "Broker 1 leads half-1"),
            ("consume led --group g --exit-eof", None, "controllers"),
            ("group list", None, no_majority),
            ("group describe g", None, "controllers"),
            ("group delete g", None, "controllers"),
            ("leader history lost", None, "Broker 1 is not responding"),
            ("log-dirs", None, "Broker 1 is not responding"),
            ("configs describe --broker 3", None, "Broker 3 is not responding"),
        ]
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(check, cases))

    def test_benchmarks_and_kafka_tools_name_the_cause(self, address, tmp_path):
        keys = ["default.api.timeout.ms", "delivery.timeout.ms", "max.block.ms"]
        (file := tmp_path / "client.properties").write_text("".join(f"{key}=2500\n" for key in keys))

        def check(case):
            command, text = case
            result = prints(command.replace("CONFIG", f"--command-config {file}"), address, text)
            (line,) = [line for line in result.stderr.splitlines() if "cause: " in line]
            assert text in line and "cause: " not in result.stdout, result

        cases = [
            ("bench produce --topic x --num-records 1 CONFIG", "no majority"),
            ("bench consume --topic lost --num-records 1 --timeout 1000 CONFIG", "leads lost-0"),
            ("kafka-topics.sh CONFIG --create --topic x", "no majority"),
            ("kafka-configs.sh CONFIG --alter --topic led --add-config retention.ms=1", "no majority"),
            (
                "kafka-leader-election.sh CONFIG --election-type preferred --all-topic-partitions",
                "no majority",
            ),
            ("kafka-metadata-quorum.sh CONFIG describe --status", "no majority"),
            ("kafka-get-offsets.sh CONFIG --topic lost", "Broker 1 is not responding"),
            ("kafka-log-dirs.sh CONFIG --describe", "Broker 1 is not responding"),
            ("kafka-consumer-groups.sh CONFIG --list", "no majority"),
            ("kafka-consumer-groups.sh CONFIG --describe --group g", "controllers"),
            ("kafka-console-producer.sh CONFIG --topic lost", "leads lost-0"),
            ("kafka-console-consumer.sh --topic half --timeout-ms 1000", "leads half-1"),
        ]
        with ThreadPoolExecutor(12) as pool:
            list(pool.map(check, cases))

    def test_an_unrelated_problem_is_not_called_the_cause(self, address):
        result = prints(
            "bench consume --topic led --num-records 99 --timeout 300", address, "the cluster also reports: "
        )
        assert "cause: " not in result.stderr
        result = run("kafka-console-consumer.sh --topic half --partition 0 --timeout-ms 300", address)
        assert "TimeoutException" in result.stderr and "minikafka: " not in result.stderr


def test_a_local_node_of_the_same_cluster_replaces_dead_brokers():
    with Cluster("--controllers", "1", config={"min.insync.replicas": 4}) as c:
        eventually("up warns", lambda: "min.insync.replicas=4 is greater" in "".join(c.talk), 10)
        c.create("t", [[2, 3]])
        dead = c.brokers[1].kafka
        c.brokers[1].kill()
        result = prints("explain t -o json", dead, "t-0")
        assert json.loads(result.stdout)["cause"] and "the node at http://" in result.stderr

        # These lead to this cluster's HTTP ports, but are not its brokers.
        controller = {"KAFKA_MINIKAFKA_HTTP_LISTEN": c.controllers[101].http}
        for other in (f"127.0.0.1:{c.base + 1}", f"127.0.0.2:{c.base}"):
            assert run("explain t", other, **controller).returncode == CANNOT_CONNECT
            assert (
                run("explain t", None, MINIKAFKA_BOOTSTRAP=other, **controller).returncode == CANNOT_CONNECT
            )

        c.brokers[2].kill()
        c.brokers[3].kill()
        prints("explain t", None, "Writes to t wait for a leader", **controller)
        prints("explain t", dead, "Writes to t wait for a leader", **controller)
        prints(
            "explain t", None, "Writes to t wait for a leader", MINIKAFKA_BOOTSTRAP=c.bootstrap, **controller
        )
