"""What `bench fetchers --load` refuses. tests/performance/fetcher_load.py checks its advice."""

import contextlib
import os
import subprocess

import pytest
from runner import minikafka

LOAD = "bench fetchers --load 150MB --brokers 6 --partitions 600"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (LOAD, "--rtt"),
        (f"{LOAD} --rtt 2,35", "--rtt takes the one value"),
        ("bench fetchers --load 150 --partitions 6 --rtt 1", "with a unit"),
        ("bench fetchers --brokers 6", "--load"),
    ],
)
def test_a_load_needs_its_conditions(line, message):
    assert message in minikafka(line, code=2).stderr


def test_a_busy_machine_is_refused_before_a_cluster_starts():
    with contextlib.ExitStack() as stack:
        for _ in range(os.cpu_count()):
            spinner = stack.enter_context(subprocess.Popen(["yes"], stdout=subprocess.DEVNULL))
            stack.callback(spinner.kill)
        error = minikafka(f"{LOAD} --rtt 35ms", code=6).stderr
    assert "other programs use" in error and "starting" not in error
