"""The commands of the README and the start page work in order, and print what the pages show."""

import sys

import pytest
from cluster import BINARY, ROOT
from manual_pages import commands, run_in, shows
from namespaces import in_namespaces

# No test compiles or downloads, so these use what tests/run has built and installed.
PREPARED = {
    "cargo build --workspace && target/debug/minikafka up --lab": "minikafka up --lab --detach",
    "cargo build": "minikafka --version",
    "python3 -m venv .venv && .venv/bin/pip install -q confluent-kafka": f"ln -s '{sys.prefix}' .venv",
}
RELEASE_BUILD = "cargo run --release --"
SHORT_BENCHMARK = " --volume 400 --repeat 1"
# The first is the tests. tests/compose/test_readme.py runs the others.
ELSEWHERE = ("cargo test --workspace", "docker compose ")


@pytest.mark.parametrize(
    "page", ["docs/start.md", pytest.param("README.md", marks=[pytest.mark.slow, pytest.mark.cpu_bound])]
)
@in_namespaces()
def test_the_commands_work_in_order(request, tmp_path, page):
    (tmp_path / "minikafka").symlink_to(BINARY.resolve())
    (tmp_path / "examples").symlink_to(ROOT / "examples")

    steps = [step for step in commands(ROOT / page) if not any(it in step[0] for it in ELSEWHERE)]
    assert any(shown for _, shown in steps)
    try:
        for command, shown in steps:
            line = PREPARED.get(command, command)
            if RELEASE_BUILD in line:
                line = line.replace(RELEASE_BUILD, "minikafka") + SHORT_BENCHMARK
            result = run_in(tmp_path, line)
            # Beside other tests the benchmark may rightly refuse to advise.
            if "which would distort the advice" in result.stdout:
                shown = "...\nerror: other programs use 50 % of this machine's CPU\n..."
            assert shows(shown, result.stdout) if shown else result.returncode == 0, (
                f"$ {command}\n{result.stdout}"
            )
    finally:
        run_in(tmp_path, "minikafka down")


@pytest.mark.parametrize("page", ["README", "docs/start"])
def test_both_languages_have_the_same_commands_and_output(page):
    assert commands(ROOT / f"{page}.zh.md") == commands(ROOT / f"{page}.md")
