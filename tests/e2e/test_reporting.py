"""A test that skips fails in CI."""

import os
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
