"""Connects third-party clients to minikafka, and minikafka's client to Apache Kafka, with each mechanism."""

import argparse
import contextlib
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from cluster import BINARY, ROOT, eventually
from programs import HERE, JVM, TARGET, go, java, run
from secured import LOGINS, SCRAM_USERS, Setup, write_properties
from standalone import Standalone


def franz_go() -> list[str]:
    return go("franz-go", "login").command[:1]


def shell(program: str, produce: str, consume: str) -> list[str]:
    return ["sh", "-c", f'echo "$2" | "$0" {produce} "$1" && "$0" {consume} "$1"', program]


# Each program takes a properties file and a topic, writes the topic's name to it and prints what it reads.
# The first three repeat that once a second, on the same connections, if a third argument gives a count.
CLIENTS: dict[str, Callable[[], list[str]]] = {
    "java": lambda: java("Login").command,
    "confluent-kafka": lambda: [sys.executable, str(HERE / "python/login.py")],
    "franz-go": franz_go,
    "kcat": lambda: shell("kcat", "-P -t $2 -F", "-C -c 1 -t $2 -F"),
    "minikafka": lambda: shell(
        str(BINARY), "produce $2 --command-config", "consume $2 --from 0 -c 1 --command-config"
    ),
}


@contextlib.contextmanager
def apache_kafka(setup: Setup) -> Iterator[None]:
    jars, pom = TARGET / "kafka", ROOT / "tools/bench/src/kafka-pom.xml"
    run("mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={jars}")
    node = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "log.dirs": setup / "kafka",
        "log.cleaner.dedupe.buffer.size": 1 << 21,
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@127.0.0.1:{setup.base + 100}",
    }
    file = str(write_properties(setup.directory / "kafka.properties", setup.server() | node))
    jvm = ["java", *JVM, "-cp", f"{jars}/*"]
    users = [f"--add-scram={user}" for user in SCRAM_USERS]
    run(*jvm, "kafka.tools.StorageTool", "format", "-t", "c2VjdXJlZC1jbHVzdGVyLQ", "-c", file, *users)
    with subprocess.Popen([*jvm, "kafka.Kafka", file]) as server:
        try:
            config = setup.java("PLAINTEXT")
            eventually(
                "Kafka is ready", lambda: setup.run(config, "topic list").returncode == 0, 120, every=0.5
            )
            yield
        finally:
            server.kill()


def check(client: str, setup: Setup) -> Iterator[bool]:
    """Yields whether each login works, and then whether a wrong password is reported."""
    command = CLIENTS[client]()
    settings = setup.java if client in ("java", "minikafka") else setup.librdkafka
    for login in [*LOGINS, ("SASL_SSL", "SCRAM-SHA-256", "wrong-password")]:
        topic = "-".join(filter(None, login))
        created = setup.run(setup.java("PLAINTEXT"), f"topic create {topic}")
        assert created.returncode == 0, created
        words = [*command, setup.file(settings(*login)), topic]
        result = subprocess.run(words, capture_output=True, text=True, timeout=120, check=False)
        passed = result.stdout.strip() == topic if login in LOGINS else "invalid credentials" in result.stderr
        print(f"{client:16} {topic:38}", "pass" if passed else f"FAIL\n{result.stderr}")
        yield passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("clients", nargs="*", default=list(CLIENTS), help=", ".join(CLIENTS))
    clients, results = parser.parse_args().clients, list[bool]()
    if not set(clients) <= set(CLIENTS):
        parser.error(f"choose from {', '.join(CLIENTS)}")
    for client in clients:
        with contextlib.ExitStack() as stack:
            cluster = stack.enter_context(
                Standalone(Path(stack.enter_context(tempfile.TemporaryDirectory())))
            )
            setup = Setup(cluster.data, cluster.base)
            if client == "minikafka":
                stack.enter_context(apache_kafka(setup))
            else:
                cluster.add(
                    "node", setup.server() | {"minikafka.initial.scram.credentials": ";".join(SCRAM_USERS)}
                )
            results += check(client, setup)
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
