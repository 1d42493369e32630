"""The default cluster, and the order in which workers take the tests."""
import itertools, os

import pytest

import cluster as lab

names = itertools.count(1)
# These files wait longest, so they start first.
LONGEST = {"test_check", "test_guide", "test_lab_scenarios", "test_matrix", "test_probe", "test_full_disk", "test_tool_cases", "test_upgrade"}


def group(item):
    """Tests of one group run on one worker, in order. A test without a group runs on any."""
    if item.get_closest_marker("cpu_bound"):
        return "cpu"
    scopes = {definitions[-1].scope for definitions in item._fixtureinfo.name2fixturedefs.values()}
    return item.path.stem if scopes & {"module", "class"} else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: (group(item) != "cpu", item.path.stem not in LONGEST, group(item) is None))
        for item in items:
            if group(item):
                item.add_marker(pytest.mark.xdist_group(group(item)))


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
