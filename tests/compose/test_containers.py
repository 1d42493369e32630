"""Our image where a test suite starts Kafka's: Testcontainers for Python (Confluent's layout), Rust and Java (Apache's), without their reaper."""
import os, pathlib, subprocess

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

import clients
from isolation import require
from lab import ROOT

HERE = pathlib.Path(__file__).parent
IMAGE = os.environ["MINIKAFKA_IMAGE"]
# Without the reaper, and without asking a helper image for the address of the host.
os.environ.update(TESTCONTAINERS_RYUK_DISABLED="true", TESTCONTAINERS_HOST_OVERRIDE="127.0.0.1")


def test_python():
    from testcontainers.kafka import KafkaContainer

    class Container(KafkaContainer):
        def with_command(self, command):
            # The module runs its start script as soon as the file exists, when the engine may not have filled it yet.
            assert "[ ! -f " in command
            return super().with_command(command.replace("[ ! -f ", "[ ! -s "))

    # Its KRaft mode reads the tag as a version of Confluent's platform and wants at least 7.0.0.
    tagged = IMAGE.rsplit(":", 1)[0] + ":7.6.0"
    subprocess.run(["docker", "tag", IMAGE, tagged], check=True)
    with Container(tagged).with_kraft() as node:
        bootstrap = node.get_bootstrap_server()
        admin = AdminClient({"bootstrap.servers": bootstrap})
        admin.create_topics([NewTopic("python", 1, 1)])["python"].result()
        assert [error for _, error, _ in clients.produce_all(bootstrap, "python", [b"from Python"], acks="all")] == [None]
        assert [value for _, value in clients.read_all(bootstrap, "python")] == [b"from Python"]


def ran(*command):
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900)
    assert done.returncode == 0, done.stdout[-4000:]
    return done.stdout


def test_rust():
    said = ran(ROOT / "target" / "compose" / "rust" / "debug" / "containers-rust")
    assert "Rust: written and read" in said


@pytest.mark.slow
def test_java():
    jars = ROOT / "target" / "compose" / "jars"
    require("mvn")
    assert "Java: written and read" in ran("java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*", str(HERE / "containers-java" / "Containers.java"))
