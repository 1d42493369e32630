"""The commands that make a cluster work below a directory of any name."""

import json
import os
import shutil
import sys

import pytest
from check_apps import APP, TOPICS, check
from cluster import BINARY
from minikafka import Cluster
from runner import FAILURE, minikafka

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


def assert_up_keeps_records(directory, *flags):
    try:
        minikafka("up", "--detach", "--base-port=0", *SMALL, *flags, cwd=directory)
        minikafka("produce orders", cwd=directory, stdin="first\n")
        assert minikafka("consume orders", "--from=beginning", "--max=1", cwd=directory).stdout == "first\n"
    finally:
        minikafka("down", cwd=directory, code=None)
    assert (directory / "minikafka-data" / "broker-1" / "orders-0").is_dir()


def test_a_secured_cluster_runs_below_an_odd_name(odd):
    assert_up_keeps_records(odd, "--secure")


@pytest.mark.parametrize("name", ["line\nbreak", os.fsdecode(b"caf\xe9")], ids=["line break", "Latin-1"])
def test_a_cluster_runs_below_a_name_that_is_no_line_of_text(tmp_path, name):
    (tmp_path / name).mkdir()
    assert_up_keeps_records(tmp_path / name)
    assert [it.name for it in tmp_path.iterdir()] == [name]


def test_a_data_directory_that_settings_cannot_name_is_refused(tmp_path):
    result = minikafka(
        "up --until-eof --data-dir", os.fsdecode(b"caf\xe9"), cwd=tmp_path, stdin="", code=FAILURE
    )
    assert b"is not UTF-8" in result.stderr_bytes and not list(tmp_path.iterdir())


def test_the_lab_restarts_a_broker_in_an_odd_data_directory(odd):
    data = ("--data-dir", odd / ODD)
    try:
        ready = minikafka(
            "up", "--detach", "--json", "--lab", "--base-port=0", *SMALL, *data, cwd=odd
        ).stdout.splitlines()[-1]
        minikafka("lab kill 1", *data, cwd=odd)
        minikafka("lab start 1", *data, cwd=odd)
        minikafka("wait healthy", "--timeout=60s", bootstrap=json.loads(ready)["bootstrap"], cwd=odd)
    finally:
        minikafka("down", *data, code=None)


def test_run_works_in_an_odd_temporary_directory(odd):
    assert minikafka("run", "--secure", *SMALL, "--", BINARY, "topic", "create", "orders", cwd=odd).stdout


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
