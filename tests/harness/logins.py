"""Logs in to a node of secured.py, with raw requests or with a command."""

import contextlib

from cluster import probe
from config_support import wait
from runner import minikafka
from secured import PASSWORD, write_properties


def connect(s, listener="SASL_PLAINTEXT"):
    return probe.Conn(("127.0.0.1", s.port(listener)), 30)


def token(user="alice", password=PASSWORD):
    return f"\0{user}\0{password}".encode()


def log_in(connection, **credentials):
    assert connection.call("SaslHandshake", 1, {"Mechanism": "PLAIN"})["ErrorCode"] == 0
    return connection.call("SaslAuthenticate", 2, {"AuthBytes": token(**credentials)})


def succeeds(s, config, command="topic list", stdin=""):
    result = s.run(config, command, stdin)
    assert result.returncode == 0, result.stderr
    return result.stdout


def fails(s, config, command="topic list"):
    result = s.run(config, command)
    assert result.returncode not in (0, 101), result.stderr
    assert PASSWORD not in result.stdout + result.stderr
    return result.stdout + result.stderr


@contextlib.contextmanager
def logs(s, text):
    before = len(s.node.log())
    yield
    wait(f"the broker logs {text!r}", lambda: text in s.node.log()[before:])


def refused_start(s, directory, change):
    node = {
        "process.roles": "broker",
        "node.id": 2,
        "log.dirs": directory / "data",
        "minikafka.cluster.id": "a",
    }
    node |= {
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@localhost:{s.base + 101}",
    }
    listeners = ",".join(f"{name}://127.0.0.1:0" for name in ("PLAINTEXT", "MTLS", "SASL_SSL"))
    node |= {"listeners": listeners, "advertised.listeners": None}
    file = write_properties(directory / "server.properties", s.server() | node | change)
    result = minikafka("broker --config", file, code=(1, 2))
    assert PASSWORD not in result.output
    return result.stderr
