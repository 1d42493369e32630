"""A pytest plugin that finds the tests which a stall of the machine would fail.

With MINIKAFKA_TEST_FREEZE=SEED, one random node of each cluster is frozen once, early in a test. Clusters with
short timers are spared, because their tests have asked for a stall to count as a failure.
"""

import contextlib
import os
import pathlib
import random
import re
import signal
import threading
import weakref

import pytest
from cluster import Cluster

SEED = os.environ.get("MINIKAFKA_TEST_FREEZE")
FREEZE_SECONDS = 3
MEAN_DELAY_SECONDS = 1
KAFKA_TIMERS = {"broker.session.timeout.ms": 9000, "replica.lag.time.max.ms": 30_000}

already_frozen = weakref.WeakSet()


def has_short_timers(cluster):
    return "--fast" in cluster.flags or any(
        int(cluster.config.get(key, default)) < default for key, default in KAFKA_TIMERS.items()
    )


def has_pending_stop(pid):
    """Whether the test or the lab has paused the process while it was frozen."""
    pending = re.search(r"ShdPnd:\s*(\w+)", pathlib.Path(f"/proc/{pid}/status").read_text())
    return int(pending[1], 16) & 1 << (signal.SIGSTOP - 1)


class Freezer(threading.Thread):
    def __init__(self, test):
        super().__init__(daemon=True)
        self.random = random.Random(f"{SEED} {test}")
        self.test_ended = threading.Event()
        self.frozen = []

    def run(self):
        while not self.test_ended.wait(self.random.expovariate(1 / MEAN_DELAY_SECONDS)):
            clusters = [it for it in list(Cluster.running) if it not in already_frozen]
            nodes = [node for it in clusters if not has_short_timers(it) for node in it.nodes]
            if running := [node for node in nodes if node.is_running()]:
                with contextlib.suppress(ProcessLookupError, FileNotFoundError):
                    self.freeze(self.random.choice(running))

    def freeze(self, node):
        already_frozen.add(node.cluster)
        pid = node.frozen_pid = node.pid
        os.kill(pid, signal.SIGSTOP)
        self.frozen.append(node)
        print(f"{node} is frozen for {FREEZE_SECONDS} s")

        self.test_ended.wait(FREEZE_SECONDS)
        if not has_pending_stop(pid) and node.frozen_pid:
            os.kill(pid, signal.SIGCONT)
        node.frozen_pid = None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    if not SEED or item.get_closest_marker("no_stall"):
        return (yield)

    freezer = Freezer(item.nodeid)
    freezer.start()
    try:
        return (yield)
    finally:
        freezer.test_ended.set()
        freezer.join()
        item.user_properties.append(("freezes", len(freezer.frozen)))


def pytest_terminal_summary(terminalreporter):
    if SEED:
        reports = terminalreporter.getreports("passed") + terminalreporter.getreports("failed")
        count = sum(dict(report.user_properties).get("freezes", 0) for report in reports)
        terminalreporter.write_line(f"{count} nodes were frozen")
