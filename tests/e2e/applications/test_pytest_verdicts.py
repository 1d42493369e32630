"""The pytest plugin reports a rule that never hit and a node that crashed, and leaves other tests alone."""

import os
import re
import shutil
import subprocess
import sys

import pytest
from cluster import BINARY, ROOT
from minikafka import Cluster

PACKAGE = ROOT / "testing" / "python"
# Prints each outcome and warning, with the name of its test.
REPORTER = """
def pytest_runtest_logreport(report):
    if report.when == "call" or report.failed:
        print(f"\\n{report.nodeid} => {report.when} {report.outcome} {report.longreprtext!r}")

def pytest_warning_recorded(warning_message, nodeid):
    print(f"\\n{nodeid} => warning {warning_message.message} at {warning_message.filename}")
"""
VERDICTS = {
    "passes": "call passed ''",
    "unused": "call passed ''\nwarning rule .* never hit .* at .*/test_cases.py",
    "doubted": "call passed ''\nwarning rule .* has no known hit, but .*",
    "skipped": "call skipped .*\nwarning rule .* never hit .*",
    "crashed": "call failed .*node 1 crashed.*panicked.*",
}


def check_cases(directory, verdicts, count, *flags):
    shutil.copy(PACKAGE / "tests/verdict_cases.py", directory / "test_cases.py")
    (directory / "conftest.py").write_text(REPORTER)
    words = [sys.executable, "-m", "pytest", "-p", "minikafka.pytest_plugin", "-qs", "--tb=short", *flags]
    variables = os.environ | {"MINIKAFKA_BIN": str(BINARY), "PYTHONPATH": str(PACKAGE)}
    done = subprocess.run(words, cwd=directory, env=variables, capture_output=True, text=True, check=False)

    reports = {}
    for name, line in re.findall(r"::test_(.*?) => (.*)", done.stdout):
        reports.setdefault(name, []).append(line)
    wrong = [it for it in reports if not re.fullmatch(verdicts[it.split("_")[0]], "\n".join(reports[it]))]
    assert not wrong and len(reports) == count, f"wrong verdicts: {wrong}\n{done.stdout}{done.stderr}"


@pytest.mark.slow
@pytest.mark.expects_panic
def test_an_unused_rule_warns_and_a_crash_fails(tmp_path):
    check_cases(tmp_path, VERDICTS, 18)


@pytest.mark.slow
def test_the_strict_option_fails_only_a_rule_that_certainly_never_hit(tmp_path):
    verdicts = VERDICTS | {"unused": "call failed .*rule .* never hit .*"}
    selection = "misspelled or optional or skipped or cleared"
    check_cases(tmp_path, verdicts, 5, "-ominikafka_strict=true", "-k", selection)


def test_a_strict_cluster_verifies_itself_outside_the_fixtures(monkeypatch):
    monkeypatch.setenv("MINIKAFKA_BIN", str(BINARY))
    with pytest.raises(AssertionError, match="never hit"), Cluster(brokers=1, strict=True) as cluster:
        cluster.fail("produce", disconnect=True)
    assert not cluster.data_dir.exists()
