"""One cluster at a time, shared by the tests of a file."""
import itertools, os, pathlib, sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).parent))
import cluster as lab  # noqa: E402
import ports  # noqa: E402

names = itertools.count(1)
# These files keep a core busy. They share one worker, so that together they cannot starve the timers of other clusters.
CPU_BOUND = {"test_bench", "test_chaos", "test_kafka_tools", "test_library", "test_matrix", "test_probe", "test_random_requests"}
CPU_BOUND |= {"test_web_live", "test_web_replay"}
# These files wait for minutes, so they start first.
LONGEST = {"test_check", "test_guide", "test_tool_cases", "test_upgrade"}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Under `--dist loadgroup` the tests of a file stay together and in order."""
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: (item.path.stem not in CPU_BOUND, item.path.stem not in LONGEST))
        for item in items:
            item.add_marker(pytest.mark.xdist_group("cpu" if item.path.stem in CPU_BOUND else item.path.stem))


def pytest_terminal_summary(terminalreporter):
    """Prints what tests passed to `record_property("summary", ...)`. The output of workers is not shown."""
    for report in terminalreporter.getreports("passed") + terminalreporter.getreports("failed"):
        for name, value in report.user_properties:
            if name == "summary":
                terminalreporter.write_line(value)


@pytest.fixture(scope="module", autouse=True)
def release_ports():
    earlier = set(ports.claimed)
    yield
    for base in set(ports.claimed) - earlier:
        ports.release(base)


@pytest.fixture(scope="module")
def c(request):
    """Three controllers and three brokers with the lab's timers, or with the file's CLUSTER_TIMERS."""
    with lab.Cluster(timers=getattr(request.module, "CLUSTER_TIMERS", lab.LAB)) as running:
        yield running


@pytest.fixture
def whole(c):
    """The shared cluster, whole again after the test: what was killed is started, what was paused goes on, faults are gone."""
    yield c
    heal(c)


def heal(c):
    for node in c.nodes:
        if node.alive():
            node.go_on()
            # Faults go first: one of them may keep the node from becoming ready.
            if c.config.get("minikafka.lab.faults.enable"):
                lab.eventually(f"the faults of {node} are cleared", lambda: node.post("/v1/faults", {}, "DELETE"), 30)
        else:
            node.start()
    for node in c.nodes:
        node.ready()
    # A broker that was paused believes itself ready until it hears that it was fenced.
    lab.eventually("the active controller has every broker unfenced", lambda: unfenced(c) == sorted(c.brokers), 30)
    lab.eventually("every broker lists every broker", lambda: all(len(c.metadata(at=at)["Brokers"]) == len(c.brokers) for at in c.brokers), 30)


def unfenced(c):
    states = [node.get("/v1/state").get("controller", {}) for node in c.nodes]
    active = [state for state in states if state.get("active")]
    return active and [broker["id"] for broker in active[0]["brokers"] if not broker["fenced"]]


@pytest.fixture
def topic(request):
    """A fresh topic name that tells its test."""
    return f"{request.node.name.removeprefix('test_').split('[')[0].replace('_', '-')[:60]}-{next(names)}"


def pytest_report_header():
    return f"binary: {os.path.relpath(lab.BINARY, lab.ROOT)}"
