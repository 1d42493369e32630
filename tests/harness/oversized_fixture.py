"""Writes the data directory of a cluster whose controllers exited at a 17 MiB config value.

MINIKAFKA_BIN=<binary of a release that accepts the value> PYTHONPATH=tests/e2e python tests/harness/oversized_fixture.py
"""

import subprocess
import tempfile

from clients import BROKER, SET, produce_all
from cluster import Cluster, eventually, probe
from upgrade_fixture import FIXTURES

ARCHIVE = FIXTURES / "oversized-config.tar.gz"
LAYOUT = ("--controllers=3", "--brokers=1")
KEY, SIZE = "metric.reporters", 17 << 20


def write() -> None:
    with tempfile.TemporaryDirectory() as data:
        with Cluster(*LAYOUT, data=data, timers={}) as c:
            c.create("orders", [[1]], retention_ms=-1, segment_index_bytes=1024)
            produce_all(c.bootstrap, "orders", [b"before"])
            change = {"Name": KEY, "ConfigOperation": SET, "Value": "x" * SIZE}
            request = {"Resources": [{"ResourceType": BROKER, "ResourceName": "", "Configs": [change]}]}
            probe.Conn(c.brokers[1].address()).send("IncrementalAlterConfigs", 1, request)
            eventually("the quorum is lost", lambda: sum(n.alive() for n in c.controllers.values()) < 2, 60)
            for node in c.nodes:
                if node.alive():
                    node.kill()
        skipped = [f"--exclude={name}" for name in ("config", "server.log", "restarts.log", "*ready*")]
        subprocess.run(["tar", "czSf", ARCHIVE, *skipped, "-C", data, "."], check=True)


if __name__ == "__main__":
    write()
