"""A pytest plugin for all suites: reports the time of each file, and lets no test skip in CI."""

import collections
import os

import pytest

seconds = collections.Counter()


def fail_instead_of_skipping(report):
    if report.skipped and os.environ.get("MINIKAFKA_NO_SKIPS"):
        report.outcome = "failed"
        report.longrepr = f"{report.longrepr[-1]}. MINIKAFKA_NO_SKIPS is set: install the tool in .ci/run."
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    return fail_instead_of_skipping((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    return fail_instead_of_skipping((yield))


def pytest_runtest_logreport(report):
    seconds[report.location[0]] += report.duration


def pytest_terminal_summary(terminalreporter):
    if len(seconds) > 1:
        terminalreporter.section("seconds per file")
        for file, duration in seconds.most_common():
            terminalreporter.write_line(f"{duration:5.0f} {file}")
