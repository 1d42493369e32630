"""The README's Compose commands work in order."""

import re

from lab import ROOT, Compose
from manual_pages import commands


def test_the_next_replica_takes_over():
    lines = [line for line, _ in commands(ROOT / "README.md") if line.startswith("docker compose ")]
    compose = Compose("separate")
    try:
        # tests/compose/run has built the image.
        printed = "".join(compose(*line.replace(" --build", "").split()[2:]) for line in lines)
    finally:
        compose.__exit__()
    assert re.search(r"Leader: 3\s+Replicas: 2,3,1\s+Isr: 3,1", printed), printed
