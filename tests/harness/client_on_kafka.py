"""Runs the Rust client's producer and group tests on Apache Kafka, which those without request rules use."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

os.environ["MINIKAFKA_TEST_SERVER"] = "kraft"
sys.path[:0] = [
    str(Path(__file__).parents[1] / it)
    for it in ("harness", "e2e", "compatibility", "oracle/probe", "oracle/sequences")
]
from any_cluster import AnyCluster
from cluster import ROOT

GROUP_MODULES = ["group_consumer::", "group_delivery::", "group_partitions::", "group_session::"]


def run(modules: list[str], brokers: int) -> int:
    lines = (ROOT / "client/tests/it/group_fixture.properties").read_text().splitlines()
    config = dict(line.split("=") for line in lines)
    with (
        tempfile.TemporaryDirectory() as directory,
        AnyCluster(Path(directory), brokers, config=config) as kafka,
    ):
        command = ["cargo", "test", "-q", "--workspace", "--test", "it", "--", *modules]
        environment = os.environ | {"MINIKAFKA_TEST_BOOTSTRAP": kafka.bootstrap, "RUST_TEST_THREADS": "4"}
        return subprocess.call(command, cwd=ROOT, env=environment)


if __name__ == "__main__":
    sys.exit(run(GROUP_MODULES, brokers=1) or run(["producer::"], brokers=2))
