"""A pytest plugin that keeps tests from depending on each other, on the machine and on the developer."""

import contextlib
import gc
import os
import pathlib
import signal
import sys

import own_network
import ports
import prerequisites
import pytest
from cluster import Cluster, children

# The variables that configure the tests. Others with the prefixes below may name a developer's cluster.
SETTINGS = ("MINIKAFKA_BIN", "MINIKAFKA_NO_SKIPS", "MINIKAFKA_SEEDS", "MINIKAFKA_MATRIX_", "MINIKAFKA_TEST_")
FOREIGN = ("MINIKAFKA_", "KAFKA", "CLUSTER_ID", "COMPOSE_", "RUST_LOG", "KCAT_")
COMPILERS = {"cargo", "go", "javac", "mvn", "npm"}
SLOW_RUNTIMES = {"java", "node"}
# About five times the usual weight.
CPU_BOUND_NICE = -7

current_test = None


def require(*tools):
    """Skips the test without these tools. A test that itself starts one need not call this."""
    for tool in tools:
        assert tool in prerequisites.TOOLS, f"list {tool} in prerequisites.py"
        if not prerequisites.has(tool):
            pytest.skip(f"needs {tool}")


def require_own_network():
    """Skips a test whose commands try the default addresses, unless no other cluster can be there."""
    if not os.environ.get(own_network.VARIABLE):
        pytest.skip("needs namespaces, and to be started by tests/run")


def check_program(event, arguments):
    """Sees each program that a test starts."""
    if event != "subprocess.Popen" or current_test is None:
        return
    program = os.fspath(arguments[0])
    if program in SLOW_RUNTIMES and not current_test.get_closest_marker("slow"):
        pytest.fail(f"a test that starts {program} must be marked `slow`")
    if program in prerequisites.TOOLS:
        require(program)
    if program in COMPILERS:
        pytest.fail(f"{program} would delay the timers of other tests: run `tests/run programs` first")


def pytest_load_initial_conftests():
    for name in list(os.environ):
        if (name.startswith(FOREIGN) and not name.startswith(SETTINGS)) or name.lower().endswith("_proxy"):
            del os.environ[name]
    # Fixtures stop their nodes after any of these. A background job of a script would otherwise ignore SIGINT,
    # and so would the commands to which tests send it.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if number == signal.SIGINT or signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    sys.addaudithook(check_program)


class InterruptWorkers:
    """The terminal's Ctrl-C does not reach the sessions of the workers."""

    def pytest_keyboard_interrupt(self):
        for worker in children(os.getpid()):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(worker, signal.SIGINT)


def pytest_configure(config):
    # Linux shares the CPU between sessions first, and each cluster has its own. In one session, the clients and
    # commands of all workers would together get no more than one cluster does.
    if hasattr(config, "workerinput"):
        os.setsid()
    elif config.getoption("numprocesses", None):
        config.pluginmanager.register(InterruptWorkers())


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    global current_test
    current_test = item
    try:
        return (yield)
    finally:
        current_test = None


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef):
    """Marks the clusters that outlive a test, which then refuse faults."""
    earlier = set(Cluster.running)
    value = yield
    if fixturedef.scope != "function":
        for cluster in Cluster.running - earlier:
            cluster.shared_by = fixturedef.argname
            if "--lab" in cluster.flags:
                cluster.allow_fault()
    return value


@pytest.fixture(scope="session", autouse=True)
def empty_working_directory(tmp_path_factory):
    """Commands use the cluster in ./minikafka-data, which in a clone may be the developer's."""
    before = pathlib.Path.cwd()
    os.chdir(tmp_path_factory.mktemp("cwd"))
    yield
    os.chdir(before)


def pytest_collection_finish():
    """Keeps the garbage collection after each test cheap."""
    gc.freeze()


@pytest.fixture(autouse=True)
def cpu_share(request):
    """A `cpu_bound` test runs its nodes and its load in the worker's session, which needs several shares."""
    if hasattr(request.config, "workerinput"):
        nice = CPU_BOUND_NICE if request.node.get_closest_marker("cpu_bound") else 0
        # Only root may raise a share, and not every kernel has them.
        with contextlib.suppress(OSError):
            pathlib.Path("/proc/self/autogroup").write_text(str(nice))


@pytest.fixture(autouse=True)
def release_ports():
    earlier = set(ports.claimed)
    yield
    # A librdkafka client reconnects until it is collected, and the next cluster on its ports is another test's.
    gc.collect()
    for base in set(ports.claimed) - earlier - {cluster.base for cluster in Cluster.running}:
        ports.release(base)
