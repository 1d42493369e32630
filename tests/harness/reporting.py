"""A pytest plugin for all suites: reports the time of each file, and lets no test skip in CI."""

import collections
import os

import pytest

seconds = collections.Counter()
cpu_seconds = collections.Counter()
# tests/run ends with the lines of this file. A pytest that a test starts must not add to it.
SKIPS = os.environ.pop("MINIKAFKA_TEST_SKIPS", os.devnull)
CPU_AT_START = pytest.StashKey[float]()


def fail_instead_of_skipping(report):
    if report.skipped and os.environ.get("MINIKAFKA_NO_SKIPS"):
        report.outcome = "failed"
        report.longrepr = f"{report.longrepr[-1]}. MINIKAFKA_NO_SKIPS is set: install the tool in .ci/run."
    return report


def cpu_time():
    """The CPU seconds of this process and of its descendants that have exited."""
    return sum(os.times()[:4])


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item):
    item.stash[CPU_AT_START] = cpu_time()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    if call.when == "teardown":
        item.user_properties.append(("cpu", cpu_time() - item.stash[CPU_AT_START]))
    return fail_instead_of_skipping((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return fail_instead_of_skipping((yield))


def pytest_runtest_logreport(report):
    seconds[report.location[0]] += report.duration
    cpu_seconds[report.location[0]] += dict(report.user_properties).get("cpu", 0)


def pytest_terminal_summary(terminalreporter):
    reasons = collections.Counter(it.longrepr[-1] for it in terminalreporter.getreports("skipped"))
    with open(SKIPS, "a") as file:
        for reason, count in reasons.most_common():
            print(f"{count} skipped: {reason.removeprefix('Skipped: ')}", file=file)
    if len(seconds) > 1:
        terminalreporter.section("seconds and CPU seconds per file")
        for file, duration in seconds.most_common():
            terminalreporter.write_line(f"{duration:5.0f} {cpu_seconds[file]:4.0f} {file}")
    # The output of workers is not shown, so a test passes a result line to `record_property("summary", ...)`.
    for report in terminalreporter.getreports("passed") + terminalreporter.getreports("failed"):
        for name, value in report.user_properties:
            if name == "summary":
                terminalreporter.write_line(value)
