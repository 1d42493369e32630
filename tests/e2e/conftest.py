"""The default cluster."""
import itertools, os

import pytest

import cluster as lab

names = itertools.count(1)


@pytest.fixture
def timers(request):
    """Kafka's, unless the test is marked `short_timers`."""
    return lab.LAB if request.node.get_closest_marker("short_timers") else {}


@pytest.fixture
def c(timers):
    """Three new controllers and brokers with the test's `timers`."""
    with lab.Cluster(timers=timers) as running:
        yield running


@pytest.fixture
def topic(request):
    """A fresh topic name that tells its test."""
    return f"{request.node.name.removeprefix('test_').split('[')[0].replace('_', '-')[:60]}-{next(names)}"


def pytest_report_header():
    return f"binary: {os.path.relpath(lab.BINARY, lab.ROOT)}"
