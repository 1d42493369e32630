"""Runs the guide's drill, under `up` or in Compose."""

import re

from cluster import ROOT
from manual_pages import commands, shows

PAGE = ROOT / "docs" / "guide" / "drill.md"
# The page opens with three lines for `up`, and five for Compose.
UP_LINES = slice(0, 3)
COMPOSE_LINES = slice(3, 8)


def run_drill(setup_lines, run):
    """Runs each command through `run`, which takes a shell script and returns its exit code and output."""
    steps = commands(PAGE)
    assert not any(re.search(r"\bsleep\b", command) for command, _ in steps)

    definitions = ""
    for command, shown in steps[setup_lines] + steps[COMPOSE_LINES.stop :]:
        if re.match(r"export |\w+\(\) ", command):
            definitions += f"{command}\n"
            continue
        code, printed = run(definitions + command)
        # `shows` ignores numbers, which are the point of a wait.
        if command.startswith("minikafka wait") and "..." not in shown:
            assert printed == shown, f"$ {command}\n{printed}"
        assert shows(shown, printed) if shown else code == 0, f"$ {command}\n{printed}"
