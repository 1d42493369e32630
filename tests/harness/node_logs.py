"""A pytest plugin: a node's crash fails the test, and a failed test prints and keeps the nodes' logs and events."""

import contextlib
import os
import pathlib
import re
import shutil
import sys
import tempfile
import threading

import crashes
import pytest
from cluster import ROOT, Cluster

KEPT = pathlib.Path(os.environ.get("MINIKAFKA_TEST_FAILURES", ROOT / "target" / "test-failures"))
PRINTED_LINES = {".log": 20, ".events": 8}
PRINTED_COLUMNS = 300
SEGMENT = re.compile(r"\d{20}\.log")
CRASH_ADVICE = (
    "A test that expects an exit waits for it with `Node.gone`. "
    "The markers `expects_panic` and `expects_exit` cover the other cases."
)

# For each cluster that has ended in the current test or in a shared fixture: file name -> text.
ended = []
ended_in_fixture = {}
# Clusters in containers. Like a `Cluster`, each has a method `diagnostics`.
containers = set()
# More directories with logs that may be deleted before the test ends.
log_directories = []
# The crashes since the last phase of a test.
pending_crashes = []
reported_crashes = set()
# Whether the fixtures of a test are being torn down, and none of them has failed.
in_clean_teardown = False


class CommandLogs(threading.Thread):
    """Holds the logs of nodes that commands such as `check` start, because those delete their directories."""

    def __init__(self, *directories):
        super().__init__(daemon=True)
        self.directories = directories
        self.files = {}
        self.scanning = threading.Lock()
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.3):
            self.scan()

    def scan(self):
        with self.scanning:
            for path in self.paths():
                with contextlib.suppress(OSError):
                    # A node that was wiped has a new log under the same name.
                    identity = (path, os.stat(path).st_ino)
                    if identity not in self.files and os.path.isfile(path):
                        self.files[identity] = os.open(path, os.O_RDONLY)

    def paths(self):
        for top in self.directories:
            for directory, children, files in os.walk(top):
                is_clusters = directory in Cluster.directories
                if is_clusters or "server.log" in files:
                    children.clear()
                if not is_clusters:
                    logs = (name for name in files if name.endswith(".log") and not SEGMENT.fullmatch(name))
                    yield from (pathlib.Path(directory, name) for name in logs)

    def texts(self):
        self.scan()
        for (path, _), file in list(self.files.items()):
            yield path, os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace")

    def crashes(self):
        for path, text in self.texts():
            yield from crashes.in_log(path, text)
            if path.name in ("server.log", "up.log"):
                yield from crashes.exits_in_log(path, text)

    def clusters(self):
        found = {}
        for path, text in self.texts():
            node = path.parent if path.name == "server.log" else path.with_suffix("")
            found.setdefault(node.parent, {})[f"{node.name}.log"] = text
        return list(found.values())

    def close(self):
        self.stopping.set()
        self.join()
        while self.files:
            os.close(self.files.popitem()[1])


@pytest.fixture(autouse=True)
def command_logs(tmp_path):
    # A short path, because Chromium creates sockets there.
    temporary = tempfile.TemporaryDirectory(prefix="minikafka-test-", ignore_cleanup_errors=True)
    with temporary, pytest.MonkeyPatch.context() as patch:
        patch.setenv("TMPDIR", temporary.name)
        with contextlib.closing(CommandLogs(tmp_path, temporary.name, *log_directories)) as logs:
            logs.start()
            yield logs
            # The other fixtures have stopped their nodes by now.
            crashes.report(logs.crashes())


def keep_diagnostics(cluster):
    """Fetches the events and the state of a cluster that is about to close only if a report may need them.

    Before the teardown, the test can still fail. By then, an earlier failure has its report, with all running
    clusters. The logs are always kept, because a node can panic while it stops.
    """
    is_failing = sys.exception() is not None or bool(pending_crashes)
    ended.append(cluster.diagnostics(logs_only=in_clean_teardown and not is_failing))


def run_finalizer(finalizer):
    """Notes a failure at once. Pytest reports it only after the other fixtures have closed their clusters."""
    global in_clean_teardown
    try:
        finalizer()
    except BaseException:
        in_clean_teardown = False
        raise


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown():
    global in_clean_teardown
    in_clean_teardown = True
    try:
        return (yield)
    finally:
        in_clean_teardown = False


def pytest_configure():
    Cluster.before_close = keep_diagnostics
    crashes.report = pending_crashes.extend


def pytest_runtest_logstart():
    reported_crashes.clear()
    ended.clear()


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef, request):
    add_finalizer = request.addfinalizer
    request.addfinalizer = lambda finalizer: add_finalizer(lambda: run_finalizer(finalizer))

    # A fixture may stage a scenario and end its cluster before several tests check the results.
    earlier = len(ended)
    value = yield
    ended_in_fixture[fixturedef.argname] = ended[earlier:]
    del ended[earlier:]
    return value


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if found := unexpected_crashes(item, report):
        fail(report, found)
    if report.failed:
        clusters = [it for name in item.fixturenames for it in ended_in_fixture.get(name, [])] + ended
        clusters += [cluster.diagnostics() for cluster in Cluster.running | containers]
        if "command_logs" in (item.funcargs or {}):
            clusters += item.funcargs["command_logs"].clusters()
        keep(report, clusters)
    return report


def unexpected_crashes(item, report):
    """The new crashes up to the end of this phase of the test."""
    if report.when == "call":
        for cluster in list(Cluster.running):
            cluster.report_crashes()
        for cluster in containers:
            report_panics(cluster.diagnostics())
        crashes.report(item.funcargs["command_logs"].crashes())
    # A node without a log file writes to the test's output.
    report_panics({"the test's output": report.capstdout + report.capstderr})

    new = [crash for crash in dict.fromkeys(pending_crashes) if crash not in reported_crashes]
    reported_crashes.update(new)
    pending_crashes.clear()
    return [crash for crash in new if not item.get_closest_marker(f"expects_{crash.kind}")]


def report_panics(logs):
    for name, text in logs.items():
        crashes.report(crashes.in_log(name, text))


def fail(report, found):
    text = "\n".join(f"a node has crashed: {crash.text}" for crash in found)
    report.longrepr = f"{text}\n{report.longreprtext if report.failed else CRASH_ADVICE}"
    report.outcome = "failed"


def keep(report, clusters):
    name = re.sub(r"[^\w.-]+", "-", report.nodeid).strip("-.")[:200]
    directory = KEPT / (name if report.when == "call" else f"{name}-{report.when}")
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    (directory / "failure.txt").write_text(f"{report.longreprtext}\n{report.capstdout}{report.capstderr}")
    for number, files in enumerate(clusters, 1):
        for file, text in files.items():
            path = directory / f"cluster-{number}" / file
            path.parent.mkdir(exist_ok=True)
            path.write_text(text)
            if text and path.suffix in PRINTED_LINES:
                lines = [line[:PRINTED_COLUMNS] for line in text.splitlines()[-PRINTED_LINES[path.suffix] :]]
                report.sections.append((f"end of {path.relative_to(directory)}", "\n".join(lines)))
    report.sections.append(("kept in", str(directory)))
