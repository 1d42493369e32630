"""The test runners report every failure, and a test that skips fails in CI."""

import os
import shutil
import subprocess
import sys

import pytest
from cluster import ROOT

SKIPS = {
    "mark": "@pytest.mark.skipif(True, reason='no kcat')\ndef test(): pass",
    "call": "def test(): pytest.skip('no kcat')",
    "module": "pytest.skip('no kcat', allow_module_level=True)",
}


@pytest.mark.parametrize("how", SKIPS)
def test_a_skip_fails_where_every_tool_is_required(tmp_path, how):
    (tmp_path / "test_skip.py").write_text(f"import pytest\n{SKIPS[how]}")
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-c", ROOT / "tests/pytest.ini"]
    for required, outcome in [("", "1 skipped"), ("1", "no kcat. MINIKAFKA_NO_SKIPS is set")]:
        environment = {**os.environ, "MINIKAFKA_NO_SKIPS": required}
        done = subprocess.run(
            [*command, tmp_path], env=environment, capture_output=True, text=True, check=False
        )
        assert outcome in done.stdout
        assert (done.returncode in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)) != bool(required)


@pytest.mark.parametrize(
    ("cargo", "last_line"),
    [
        ("true", "all steps passed"),
        ('[ "$1" != fmt ]', "FAILED: format"),
        ('[ "$1" != build ]', "FAILED: build"),
        ('[ "$1" != clippy ]', "FAILED: lints, docs or seeded-bugs"),
        ('[ "$1" != clippy ] || kill -9 $PPID', "FAILED: lints, docs or seeded-bugs"),
    ],
)
def test_the_runner_ends_with_what_failed(tmp_path, cargo, last_line):
    stubs = {"bin/cargo": cargo, "bin/npm": "true"}
    stubs |= {f"target/e2e-venv/{name}": "true" for name in ("bin/pytest", "bin/python", "stamp")}
    for name, script in stubs.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "tests").mkdir()
    command = [shutil.copy(ROOT / "tests/run", tmp_path / "tests"), "format", "end-to-end", "lints"]
    environment = {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.stdout.splitlines()[-1].startswith(last_line)
    assert done.returncode == int(last_line.startswith("FAILED"))
