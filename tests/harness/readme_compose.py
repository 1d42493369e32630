"""Reads and runs the README's Compose commands."""

import re

from cluster import ROOT
from manual_pages import commands, shows


def readme_commands():
    """Each command with `docker compose`, and the output that the README shows for it."""
    return [step for step in commands(ROOT / "README.md") if "docker compose " in step[0]]


def run_readmes_block(compose, steps, within=180):
    """Returns what the commands have printed, and the log of a broker."""

    def run(command, shown):
        code, printed = compose.run("bash", "-c", command, within=within)
        assert shows(shown, printed) if shown else code == 0, f"$ {command}\n{printed[-4000:]}"
        return printed

    first, *others = steps
    try:
        printed = run(*first)
        processes = compose("top")
        log = compose("logs", "kafka1")
        printed += "".join(run(*step) for step in others)
    finally:
        compose.__exit__()

    nodes = sorted(re.findall(r"/usr/bin/(minikafka.*?) --config", processes))
    assert nodes == ["minikafka-broker"] * 3 + ["minikafka-controller"] * 3, processes
    return printed, log
