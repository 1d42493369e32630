"""Three combined nodes of Apache Kafka on the loopback interface. Needs Java 25 and Maven."""

import contextlib
import pathlib
import subprocess
import tempfile
from collections.abc import Sequence

import probe
import programs
from cluster import ROOT, eventually
from ports import free_base, release
from secured import write_properties
from sequence_generator import BROKERS

POM = pathlib.Path(__file__).with_name("pom.xml")
JARS = ROOT / "target" / "kafka-server"
JAVA = ["java", "-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{JARS}/*"]
CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
# The cleaner clears this buffer in every round.
SMALL_CLEANER_BUFFER = {"log.cleaner.dedupe.buffer.size": 2 << 20}


def install():
    """Returns the class path of the server."""
    return programs.maven_jars(POM, JARS)


def format_storage(file: pathlib.Path, java: Sequence[str] = JAVA) -> None:
    """Prepares the data directory of the node that `file` configures, which Kafka needs before it starts."""
    command = [*java, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", file]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        raise RuntimeError(f"formatting failed for {file}:\n{result.stdout}{result.stderr}")


def properties(node, base, directory):
    return {
        "process.roles": "broker,controller",
        "node.id": node,
        "listeners": f"PLAINTEXT://127.0.0.1:{base + node},CONTROLLER://127.0.0.1:{base + 100 + node}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": ",".join(f"{it}@127.0.0.1:{base + 100 + it}" for it in BROKERS),
        "log.dirs": directory / str(node),
        **SMALL_CLEANER_BUFFER,
    }


@contextlib.contextmanager
def kafka_cluster(config):
    """Yields the brokers' ids and addresses. The nodes log to target/kafka-server."""
    install()
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kafka-")))
        base = free_base()
        stack.callback(release, base)
        for node in BROKERS:
            file = directory / f"{node}.properties"
            write_properties(file, properties(node, base, directory) | config)
            format_storage(file)

            log = stack.enter_context((JARS / f"node-{node}.log").open("wb"))
            process = subprocess.Popen([*JAVA, "kafka.Kafka", file], stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)
        brokers = [(node, ("127.0.0.1", base + node)) for node in BROKERS]
        eventually(
            f"Kafka has started (see {JARS})", lambda: all(is_ready(it) for _, it in brokers), 180, 0.5
        )
        yield brokers


def is_ready(address, brokers=BROKERS):
    connection = probe.Conn(address)
    with connection.s:
        response = connection.call("Metadata", 12, {"Topics": []})
    return not isinstance(response, str) and len(response["Brokers"]) == len(brokers)
