"""The pytest fixtures `kafka_cluster` and `kafka_session_cluster`."""

import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from minikafka.cluster import Cluster

# The clusters of the running test.
_in_use: list[Cluster] = []


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("minikafka_strict", "fail a test whose request rule never hit", type="bool", default=False)


def pytest_configure(config: pytest.Config) -> None:
    arguments = "topics=None, brokers=3, controllers=1, config=None, secure=False, strict=False"
    config.addinivalue_line("markers", f"minikafka({arguments}): configures kafka_cluster")


@pytest.hookimpl(trylast=True)
def pytest_runtest_call() -> None:
    """Runs after a test's body has passed. A failure in a fixture's teardown would leave the test "passed"."""
    __tracebackhide__ = True
    for cluster in _in_use:
        if cluster.strict:
            cluster.verify()
        else:
            # Its rules may still hit while other fixtures close their clients.
            cluster._monitor.verify_nodes()


@contextlib.contextmanager
def _used_by_test(cluster: Cluster) -> Iterator[None]:
    __tracebackhide__ = True
    _in_use.append(cluster)
    try:
        yield
    finally:
        _in_use.remove(cluster)
        try:
            # Not strict, because a test that failed or was skipped had no chance to use its rules.
            cluster._monitor.verify(strict=False)
        finally:
            cluster._monitor.may_crash.clear()


def _start(request: pytest.FixtureRequest, *arguments: Any, **options: Any) -> Cluster:
    options.setdefault("strict", request.config.getini("minikafka_strict"))
    return Cluster(*arguments, **options)


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster on free ports for each test."""
    marker = request.node.get_closest_marker("minikafka")
    cluster = _start(request, *marker.args, **marker.kwargs) if marker else _start(request)
    with _used_by_test(cluster), contextlib.closing(cluster):
        yield cluster


@pytest.fixture(scope="session")
def kafka_session_options() -> dict[str, Any]:
    """The arguments of the session's `Cluster`. Override this fixture in conftest.py."""
    return {}


@pytest.fixture(scope="session")
def kafka_session_cluster(
    request: pytest.FixtureRequest, kafka_session_options: dict[str, Any]
) -> Iterator[Cluster]:
    """One cluster for all tests of a process. It is healed after each test, and keeps its topics."""
    with contextlib.closing(_start(request, **kafka_session_options)) as cluster:
        yield cluster
    cluster.verify()


@pytest.fixture(autouse=True)
def _heal_kafka_session_cluster(request: pytest.FixtureRequest) -> Iterator[None]:
    if "kafka_session_cluster" not in request.fixturenames:
        yield
        return
    if request.node.get_closest_marker("minikafka") and "kafka_cluster" not in request.fixturenames:
        pytest.fail("the marker `minikafka` cannot change a shared cluster; override kafka_session_options")
    cluster = request.getfixturevalue("kafka_session_cluster")
    with _used_by_test(cluster), cluster.borrowed():
        yield
