"""The commands that make a cluster work below a directory of any name."""

import json
import os
import shutil
import subprocess
import sys

import pytest
from check_apps import APP, TOPICS, check
from cluster import BINARY
from minikafka import Cluster

# Each part means something in a properties file, a list, a placeholder, a shell or the options of a JVM.
ODD = " Example, Inc \\,\\u0041 a=b:c #!${env:HOME} ${file:/x,y:z} {dir} $x \"'`é日本\t, "
SMALL = ("--brokers=1", "--controllers=1")


@pytest.fixture
def odd(tmp_path, monkeypatch):
    """An odd directory, which also holds the temporary files."""
    directory = tmp_path / ODD
    directory.mkdir(parents=True)
    monkeypatch.setenv("TMPDIR", str(directory))
    return directory


def run(directory, *words, stdin=""):
    result = subprocess.run(
        [BINARY, *words], cwd=directory, input=stdin, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result
    return result.stdout


def assert_up_keeps_records(directory, *flags):
    try:
        run(directory, "up", "--detach", "--base-port=0", *SMALL, *flags)
        run(directory, "produce", "orders", stdin="first\n")
        assert run(directory, "consume", "orders", "--from=beginning", "--max=1") == "first\n"
    finally:
        subprocess.run([BINARY, "down"], cwd=directory, check=False)
    assert (directory / "minikafka-data" / "broker-1" / "orders-0").is_dir()


def test_a_secured_cluster_runs_below_an_odd_name(odd):
    assert_up_keeps_records(odd, "--secure")


@pytest.mark.parametrize("name", ["line\nbreak", os.fsdecode(b"caf\xe9")], ids=["line break", "Latin-1"])
def test_a_cluster_runs_below_a_name_that_is_no_line_of_text(tmp_path, name):
    (tmp_path / name).mkdir()
    assert_up_keeps_records(tmp_path / name)
    assert [it.name for it in tmp_path.iterdir()] == [name]


def test_a_data_directory_that_settings_cannot_name_is_refused(tmp_path):
    up = [BINARY, "up", "--until-eof", "--data-dir", b"caf\xe9"]
    result = subprocess.run(up, cwd=tmp_path, input=b"", capture_output=True, check=False)
    assert result.returncode and b"is not UTF-8" in result.stderr and not list(tmp_path.iterdir())


def test_the_lab_restarts_a_broker_in_an_odd_data_directory(odd):
    data = ("--data-dir", odd / ODD)
    try:
        ready = run(odd, "up", "--detach", "--json", "--lab", "--base-port=0", *SMALL, *data).splitlines()[-1]
        run(odd, "lab", "kill", "1", *data)
        run(odd, "lab", "start", "1", *data)
        run(odd, "wait", "healthy", "--timeout=60s", "-b", json.loads(ready)["bootstrap"])
    finally:
        subprocess.run([BINARY, "down", *data], check=False)


def test_run_works_in_an_odd_temporary_directory(odd):
    assert run(odd, "run", "--secure", *SMALL, "--", BINARY, "topic", "create", "orders")


def test_the_python_package_works_in_an_odd_temporary_directory(odd, monkeypatch):
    monkeypatch.setenv("MINIKAFKA_BIN", str(BINARY))
    monkeypatch.setattr("tempfile.tempdir", str(odd))
    with Cluster(brokers=1, controllers=1, topics={"orders": 1}) as cluster:
        assert cluster.data_dir.is_relative_to(odd)
        cluster.produce("orders", ["first"])


@pytest.mark.slow
def test_check_works_in_an_odd_temporary_directory(odd):
    if not shutil.which("java"):
        pytest.skip("needs Java")
    # The application starts only if a JVM gets its temporary directory intact.
    script = 'java -XshowSettings:properties -version 2>&1 | grep -F "java.io.tmpdir = $TMPDIR" && exec "$@"'
    application = ["sh", "-c", script, "sh", sys.executable, APP]
    code, report = check(odd, *TOPICS, "--only=write-rejected", "--", *application)
    assert (code, report["verdict"]) == (0, "held"), report
