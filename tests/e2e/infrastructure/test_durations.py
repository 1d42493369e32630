"""The plugin that orders the tests and splits them into shards."""

import re
import sys

import durations
import pytest
from cluster import ROOT
from runner import run_program

SECONDS = {"a": 50, "b": 40, "c": 30, "d": 20, "e[x@y]": 10}
SUITE = """
import pytest

@pytest.fixture(scope="module")
def shared(): pass

def test_new(): pass
def test_d(shared): pass
def test_a(): pass
@pytest.mark.parametrize("name", ["x@y"])
def test_e(name, shared): pass
def test_c(shared): pass
def test_b(): pass
"""
# The plugin with the durations of this suite.
CONFTEST = """
import pathlib
import durations

durations.TESTS = pathlib.Path(__file__).parent
durations.FILE = durations.TESTS / "durations.txt"
pytest_plugins = ["durations"]
"""


@pytest.fixture
def run_suite(tmp_path):
    (tmp_path / "test_suite.py").write_text(SUITE)
    (tmp_path / "conftest.py").write_text(CONFTEST)
    lines = (f"{seconds} test_suite.py::test_{name}\n" for name, seconds in SECONDS.items())
    (tmp_path / "durations.txt").write_text("".join(lines))

    def run(*flags):
        environment = {"PYTHONPATH": str(ROOT / "tests/harness"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        command = [sys.executable, "-m", "pytest", "-p", "xdist", "-q", "-rp", *flags]
        return run_program(*command, cwd=tmp_path, env=environment)

    return run


def passed(result):
    return re.findall(r"(?m)^PASSED test_suite.py::test_([a-z]+)", result.stdout)


def test_the_longest_start_first_and_a_group_keeps_its_order(run_suite):
    result = run_suite("-n1", "--dist=loadgroup", "--no-loadscope-reorder")
    assert passed(result) == ["d", "e", "c", "a", "b", "new"]


def test_each_test_is_in_one_shard_and_a_group_stays_whole(run_suite):
    shards = [passed(run_suite(f"--shard={number}/2")) for number in (1, 2)]
    assert shards == [["new", "d", "e", "c"], ["a", "b"]]


def test_recording_leaves_the_next_shard_as_it_was(run_suite, tmp_path):
    recorded = tmp_path / "recorded.txt"
    for number in (1, 2):
        run_suite(f"--shard={number}/2", f"--record-durations={recorded}")
    assert durations.load(recorded).keys() == {f"test_suite.py::test_{name}" for name in [*SECONDS, "new"]}


def test_shards_divide_the_selected_tests(run_suite):
    assert passed(run_suite("--shard=2/2", "-k", "test_a or test_b")) == ["b"]


@pytest.mark.parametrize("shard", ["0/2", "3/2", "half"])
def test_a_wrong_shard_is_refused(shard):
    with pytest.raises(pytest.UsageError, match="expected K/N"):
        durations.parse_shard(shard)


def test_storing_keeps_the_tests_that_did_not_run_and_forgets_deleted_ones(tmp_path):
    this, other = (f"e2e/infrastructure/test_durations.py::{it}" for it in ("run_suite[a b]", "passed"))
    file = tmp_path / "durations.txt"
    file.write_text(
        f"9 {this}\n7 {other}\n8 e2e/infrastructure/test_durations.py::deleted\n8 e2e/deleted.py::test\n"
    )

    durations.store(file, {this: 12})
    assert durations.load(file) == {this: 12, other: 7}
