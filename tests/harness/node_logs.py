"""A pytest plugin: a failed test prints the end of each node's log and events, and keeps all of them."""

import contextlib
import os
import pathlib
import re
import shutil
import tempfile
import threading

import pytest
from cluster import ROOT, Cluster

KEPT = pathlib.Path(os.environ.get("MINIKAFKA_TEST_FAILURES", ROOT / "target" / "test-failures"))
PRINTED_LINES = {".log": 20, ".events": 8}
PRINTED_COLUMNS = 300

# For each cluster that has ended in the current test or in a shared fixture: file name -> text.
ended = []
ended_in_fixture = {}
# Clusters in containers. Like a `Cluster`, each has a method `diagnostics`.
containers = set()


class CommandLogs(threading.Thread):
    """Holds the logs of nodes that commands such as `check` start, because those delete their directories."""

    def __init__(self, *directories):
        super().__init__(daemon=True)
        self.directories = directories
        self.files = {}
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(0.3):
            self.scan()

    def scan(self):
        known = {str(cluster.data) for cluster in list(Cluster.running)}
        for top in self.directories:
            for directory, children, files in os.walk(top):
                if directory in known or "server.log" in files:
                    children.clear()
                if "server.log" in files and directory not in self.files:
                    with contextlib.suppress(FileNotFoundError):
                        self.files[directory] = os.open(f"{directory}/server.log", os.O_RDONLY)

    def clusters(self):
        self.scan()
        found = {}
        for directory, file in list(self.files.items()):
            cluster, node = os.path.split(directory)
            text = os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace")
            found.setdefault(cluster, {})[f"{node}.log"] = text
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
        with contextlib.closing(CommandLogs(tmp_path, temporary.name)) as logs:
            logs.start()
            yield logs


def pytest_configure():
    Cluster.before_close = lambda cluster: ended.append(cluster.diagnostics())


def pytest_runtest_logstart():
    ended.clear()


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef):
    """A fixture may stage a scenario and end its cluster before several tests check the results."""
    earlier = len(ended)
    value = yield
    ended_in_fixture[fixturedef.argname] = ended[earlier:]
    del ended[earlier:]
    return value


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        clusters = [it for name in item.fixturenames for it in ended_in_fixture.get(name, [])] + ended
        clusters += [cluster.diagnostics() for cluster in Cluster.running | containers]
        if "command_logs" in (item.funcargs or {}):
            clusters += item.funcargs["command_logs"].clusters()
        keep(report, clusters)
    return report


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
