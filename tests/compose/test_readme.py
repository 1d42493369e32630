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


def run_readmes_block(compose, commands, within=180):
    """Returns what the commands have printed, and the log of a broker."""
    first, *others = commands
    try:
        printed = compose(*first, within=within)
        processes = compose("top")
        log = compose("logs", "kafka1")
        printed += "".join(compose(*words) for words in others)
    finally:
        compose.__exit__()

    nodes = sorted(re.findall(r"/usr/bin/(minikafka.*?) --config", processes))
    assert nodes == ["minikafka-broker"] * 3 + ["minikafka-controller"] * 3, processes
    assert re.search(BROKER_3_LEADS, printed), printed[-4000:]
    return printed, log


def test_each_role_runs_its_binary_and_the_next_replica_takes_over():
    # tests/compose/run has built the image.
    commands = [[word for word in words if word != "--build"] for words in readme_commands()]
    printed, _ = run_readmes_block(Compose("separate"), commands)
    assert "Created topic orders." in printed
