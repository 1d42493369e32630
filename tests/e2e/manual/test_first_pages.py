"""The commands of the README and the start page work in order, and print what the pages show."""

import os
import re
import subprocess
import sys

import pytest
from cluster import BINARY, ROOT
from manual_pages import commands
from namespaces import in_namespaces

# No test compiles or downloads, so these use what tests/run has built and installed.
PREPARED = {
    "cargo run --release -- up --lab": "minikafka up --lab --detach",
    "cargo install --locked --path cli": "minikafka --version",
    "python3 -m venv .venv && .venv/bin/pip install -q confluent-kafka": f"ln -s '{sys.prefix}' .venv",
}
# The first runs this test, and tests/compose/test_readme.py runs the others.
ELSEWHERE = ("tests/run", "docker compose ")


def stable(text):
    """Leaves out line breaks, keys, times and other numbers."""
    return " ".join(re.sub(r"[0-9a-f]{32}|[\d.]+ m?s\b|\d+", "N", text).split())


def shows(shown, printed):
    parts = (re.escape(stable(part)) for part in re.split(r"(?m)^ *\.\.\.$", shown))
    return re.fullmatch(".*".join(parts), stable(printed))


@pytest.mark.parametrize(
    "page", ["docs/start.md", pytest.param("README.md", marks=[pytest.mark.slow, pytest.mark.cpu_bound])]
)
@in_namespaces()
def test_the_commands_work_in_order(request, tmp_path, page):
    (tmp_path / "minikafka").symlink_to(BINARY.resolve())
    (tmp_path / "examples").symlink_to(ROOT / "examples")
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}

    def run(command):
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.run(
            ["bash", "-c", command], cwd=tmp_path, env=environment, text=True, check=False, **streams
        )

    steps = [step for step in commands(ROOT / page) if not step[0].startswith(ELSEWHERE)]
    assert any(shown for _, shown in steps)
    try:
        for command, shown in steps:
            result = run(PREPARED.get(command, command))
            assert shows(shown, result.stdout) if shown else result.returncode == 0, (
                f"$ {command}\n{result.stdout}"
            )
    finally:
        run("minikafka down")


def test_both_readmes_have_the_same_commands_and_output():
    assert commands(ROOT / "README.zh.md") == commands(ROOT / "README.md")
