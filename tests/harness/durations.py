"""A pytest plugin that orders the process tests by their stored durations, and splits them into shards.

A run only records what it measures. If it changed the stored durations, the next shard would be dealt differently,
and some tests would run in none. `durations.py FILE` stores the recorded ones.
"""

import collections
import pathlib
import sys
from collections.abc import Iterator, Sequence

import pytest

TESTS = pathlib.Path(__file__).resolve().parents[1]
# One line for each test: its seconds, a space and its id.
FILE = TESTS / "e2e" / "durations.txt"
# The file leaves out shorter tests, and any test that it lacks counts as this long.
SHORT_SECONDS = 2
CPU_GROUP = "cpu"

measured: dict[str, float] = collections.defaultdict(float)
skipped: set[str] = set()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--shard", metavar="K/N", help="run the Kth of N shares that take about equally long")
    parser.addoption("--record-durations", metavar="FILE", help="append the durations of this run")


def load(file: pathlib.Path) -> dict[str, int]:
    lines = (line.split(" ", 1) for line in file.read_text().splitlines())
    return {test: int(seconds) for seconds, test in lines}


def is_defined(test: str) -> bool:
    path, *_, name = test.partition("[")[0].split("::")
    return (TESTS / path).exists() and f"def {name}(" in (TESTS / path).read_text()


def store(file: pathlib.Path, new: dict[str, int]) -> None:
    """Replaces the durations of the tests that have run, and forgets those of deleted tests."""
    durations = load(file) | new
    kept = sorted(test for test, seconds in durations.items() if seconds > SHORT_SECONDS and is_defined(test))
    file.write_text("".join(f"{durations[test]} {test}\n" for test in kept))


def group(item: pytest.Item) -> str | None:
    """Tests of one group run on one worker, in order. A test without a group runs on any."""
    if item.get_closest_marker("cpu_bound"):
        return CPU_GROUP
    fixtures = item._fixtureinfo.name2fixturedefs if isinstance(item, pytest.Function) else {}
    scopes = {definitions[-1].scope for definitions in fixtures.values()}
    return item.path.stem if scopes & {"module", "class"} else None


def parse_shard(text: str) -> tuple[int, int]:
    number, _, count = text.partition("/")
    if not (number.isdecimal() and count.isdecimal() and 1 <= int(number) <= int(count)):
        raise pytest.UsageError(f"--shard {text}: expected K/N with K from 1 to N, such as 1/3")
    return int(number), int(count)


def deal(durations: Sequence[int], count: int) -> Iterator[int]:
    """Yields a shard's number for each duration: that of the shard which has the least so far."""
    totals = dict.fromkeys(range(1, min(count, len(durations)) + 1), 0)
    for seconds in durations:
        emptiest = min(totals, key=totals.__getitem__)
        totals[emptiest] += seconds
        yield emptiest


class Schedule:
    """Arranges the tests that `-m` and `-k` have left."""

    def __init__(self, durations: dict[str, int], shard: tuple[int, int]) -> None:
        self.durations = durations
        self.shard, self.shard_count = shard

    def seconds(self, tests: list[pytest.Item]) -> int:
        return sum(self.durations.get(plain_id(test.nodeid), SHORT_SECONDS) for test in tests)

    def longest_first(self, items: list[pytest.Item], split_cpu_group: bool) -> list[list[pytest.Item]]:
        """Returns the units of work: each group, and each test that has none."""
        units = collections.defaultdict(list)
        for item in items:
            name = group(item)
            is_alone = name is None or (name == CPU_GROUP and split_cpu_group)
            units[item.nodeid if is_alone else name].append(item)
        return sorted(units.values(), key=self.seconds, reverse=True)

    def own_share(self, items: list[pytest.Item]) -> set[pytest.Item]:
        # Shards run on different machines or in turn, so each can take some of the CPU-bound tests.
        units = self.longest_first(items, split_cpu_group=True)
        shards = deal([self.seconds(unit) for unit in units], self.shard_count)
        return {item for unit, shard in zip(units, shards) if shard == self.shard for item in unit}

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_modifyitems(
        self, config: pytest.Config, items: list[pytest.Item]
    ) -> Iterator[None]:
        is_worker = hasattr(config, "workerinput")
        for item in items:
            if is_worker and (name := group(item)):
                item.add_marker(pytest.mark.xdist_group(name))
        yield

        share = self.own_share(items)
        config.hook.pytest_deselected(items=[item for item in items if item not in share])
        items[:] = [item for item in items if item in share]
        # A long test that starts last would leave the other workers idle.
        if is_worker:
            items[:] = [item for unit in self.longest_first(items, split_cpu_group=False) for item in unit]


def plain_id(nodeid: str) -> str:
    """Removes the `@group` that pytest-xdist appends. A parameter may contain that sign too."""
    return nodeid.rpartition("@")[0] if nodeid.rfind("@") > nodeid.rfind("]") else nodeid


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(Schedule(load(FILE), parse_shard(config.getoption("shard") or "1/1")))


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    measured[plain_id(report.nodeid)] += report.duration
    if report.skipped:
        skipped.add(plain_id(report.nodeid))


def pytest_sessionfinish(session: pytest.Session) -> None:
    path = session.config.getoption("record_durations")
    if path and not hasattr(session.config, "workerinput"):
        with open(path, "a") as file:
            file.writelines(f"{round(measured[test])} {test}\n" for test in measured.keys() - skipped)


if __name__ == "__main__":
    recorded = pathlib.Path(sys.argv[1])
    if not recorded.exists():
        sys.exit(f"{recorded} does not exist: run some process tests with tests/run first")
    store(FILE, load(recorded))
