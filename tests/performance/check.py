"""Measures the start of the pytest fixture's cluster and the default check. Needs an idle machine.

Run it in an environment with the wheel and confluent-kafka.
"""

import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from minikafka import Cluster, command

APPLICATION = Path(__file__).parents[2] / "examples/check/python/app.py"


def start_cluster() -> float:
    started = time.monotonic()
    with Cluster():
        return time.monotonic() - started


def check() -> float:
    words = [command.executable(), "check", "--input=in", "--output=out", "--", sys.executable, APPLICATION]
    with tempfile.TemporaryDirectory() as directory:
        started = time.monotonic()
        subprocess.run(words, cwd=directory, check=True, capture_output=True)
        return time.monotonic() - started


def report(name: str, measure: Callable[[], float], runs: int) -> None:
    times = [measure() for _ in range(runs)]
    print(
        f"{name}: median {statistics.median(times):.2f} s, {min(times):.2f} to {max(times):.2f} s, {runs} runs"
    )


if __name__ == "__main__":
    report("fixture", start_cluster, 20)
    report("check", check, 3)
