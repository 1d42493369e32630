"""The pytest fixtures `kafka_cluster` and `kafka_session_cluster`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from minikafka.cluster import Cluster


def pytest_configure(config: pytest.Config) -> None:
    usage = "minikafka(topics=None, brokers=3, controllers=1, config=None, secure=False): configures kafka_cluster"
    config.addinivalue_line("markers", usage)


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster on free ports for each test."""
    marker = request.node.get_closest_marker("minikafka")
    with Cluster(*marker.args, **marker.kwargs) if marker else Cluster() as cluster:
        yield cluster


@pytest.fixture(scope="session")
def kafka_session_options() -> dict[str, Any]:
    """The arguments of the session's `Cluster`. Override this fixture in conftest.py."""
    return {}


@pytest.fixture(scope="session")
def kafka_session_cluster(kafka_session_options: dict[str, Any]) -> Iterator[Cluster]:
    """One cluster for all tests of a process. It is healed after each test, and keeps its topics."""
    with Cluster(**kafka_session_options) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def _heal_kafka_session_cluster(request: pytest.FixtureRequest) -> Iterator[None]:
    if "kafka_session_cluster" not in request.fixturenames:
        yield
        return
    if request.node.get_closest_marker("minikafka") and "kafka_cluster" not in request.fixturenames:
        pytest.fail("the marker `minikafka` cannot change a shared cluster; override kafka_session_options")
    with request.getfixturevalue("kafka_session_cluster").borrowed():
        yield
