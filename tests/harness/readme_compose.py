"""Reads and runs the README's Compose commands."""

import re

from cluster import ROOT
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
