"""The default cluster, and the marker `mostly_slow`."""
import itertools, os

import pytest

import cluster as lab
from previous_release import PREVIOUS

names = itertools.count(1)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    in_the_gate = set()
    for item in items:
        if item.get_closest_marker("mostly_slow") and not item.get_closest_marker("slow"):
            if item.function in in_the_gate:
                item.add_marker(pytest.mark.slow)
            in_the_gate.add(item.function)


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
def previous(request):
    """The binary of the previous release."""
    # The gate and the shards do not build it, so there a test would pass only where an earlier run has left it.
    marks = {mark.name for mark in request.node.iter_markers()}
    assert {"slow", "upgrade"} <= marks, "mark a test that runs the previous release as `slow` and `upgrade`"
    if not PREVIOUS.binary.exists():
        pytest.skip(PREVIOUS.why_missing)
    return PREVIOUS.binary


@pytest.fixture
def topic(request):
    """A fresh topic name that tells its test."""
    return f"{request.node.name.removeprefix('test_').split('[')[0].replace('_', '-')[:60]}-{next(names)}"


def pytest_report_header():
    return f"binary: {os.path.relpath(lab.BINARY, lab.ROOT)}"
