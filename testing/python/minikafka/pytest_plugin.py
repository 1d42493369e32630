"""The pytest fixture `kafka_cluster`, and the marker `minikafka` that configures it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from minikafka.cluster import Cluster


def pytest_configure(config: pytest.Config) -> None:
    usage = (
        "minikafka(topics=None, brokers=3, controllers=1, config=None): configures the fixture kafka_cluster"
    )
    config.addinivalue_line("markers", usage)


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster on free ports for each test."""
    marker = request.node.get_closest_marker("minikafka")
    with Cluster(*marker.args, **marker.kwargs) if marker else Cluster() as cluster:
        yield cluster
