"""The README's Compose commands work in order."""

import re

from lab import ROOT, Compose
from manual_pages import commands

BROKER_3_LEADS = r"Leader: 3\s+Replicas: 2,3,1\s+Isr: 3,1"


def readme_commands():
    """The arguments of each `docker compose`, without the variables before it."""
    lines = (line for line, _ in commands(ROOT / "README.md"))
    matches = (re.fullmatch(r"(?:\w+=\w+ )*docker compose (.*)", line) for line in lines)
    return [match[1].split() for match in matches if match]


def test_the_next_replica_takes_over():
    compose = Compose("separate")
    try:
        # tests/compose/run has built the image.
        printed = "".join(
            compose(*(word for word in words if word != "--build")) for words in readme_commands()
        )
    finally:
        compose.__exit__()
    assert re.search(BROKER_3_LEADS, printed), printed
