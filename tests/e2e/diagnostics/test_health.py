"""`minikafka health` against mock nodes."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor

import isolation
import pytest
from runner import minikafka

# Correlation id 1, no error, no API keys, no throttle time, and one tagged field: 19787, the JSON.
RESPONSE_START = bytes.fromhex("00000001 0000 01 00000000 01 cb9a01")


def respond(listener, causes):
    for cause in causes:
        connection, _ = listener.accept()
        with connection, connection.makefile("rb") as request:
            request.read(int.from_bytes(request.read(4)))
            body = json.dumps({"cause": cause, "text": cause}).encode()
            response = RESPONSE_START + bytes([len(body) + 1] * 2) + body
            connection.sendall(len(response).to_bytes(4) + response)


@pytest.mark.parametrize(
    ("causes", "code"),
    [(["nothing"], 0), (["broker_silent", "nothing"], 0), (["broker_silent", "broker_silent"], 10)],
)
def test_only_a_problem_that_lasts_fails_the_check(causes, code):
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(20)
        broker = pool.submit(respond, listener, causes)
        minikafka("health", bootstrap=f"127.0.0.1:{listener.getsockname()[1]}", code=code)
        broker.result()


@pytest.mark.parametrize(
    ("host", "is_ignored"), [("other.invalid:", True), ("127.0.0.1:", False), ("", False)]
)
def test_a_host_that_is_not_asked_is_reported(host, is_ignored):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        result = minikafka("health --at", f"{host}{closed.getsockname()[1]}", code=None)
    assert ("reaches only this machine" in result.stderr) == is_ignored, result.stderr


def test_the_variable_names_the_cluster_except_in_the_container_of_a_node():
    isolation.require_own_network()
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(20)
        broker = pool.submit(respond, listener, ["nothing"])

        variables = {"MINIKAFKA_BOOTSTRAP": f"127.0.0.1:{listener.getsockname()[1]}"}
        minikafka("health", env=variables | {"KAFKA_NODE_ID": "1"}, code=10)
        minikafka("health", env=variables)
        broker.result()
