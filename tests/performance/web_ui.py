"""Measures the web UI against its targets and prints JSON. Needs an idle machine, Playwright and Chromium."""

import argparse
import contextlib
import itertools
import json
import math
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.request import urlopen

from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient
from playwright.sync_api import Browser, sync_playwright

BINARY = os.environ.get("MINIKAFKA_BIN", str(Path(__file__).parents[2] / "target/release/minikafka"))
# Longer than the server keeps polling after its last viewer.
IDLE_SECONDS = 4
TICKS = os.sysconf("SC_CLK_TCK")
# Each page with an element of its content.
PAGES = {
    "": ".lane",
    "topics": "#topics td",
    "topics/orders": ".record",
    "topics/orders/configs": "#configs td",
    "groups": "#group-list td",
    "groups/group-0": "#assignments td",
    "clients?internal=true": ".client",
}


def minikafka(*words: str) -> str:
    return subprocess.run([BINARY, *words], check=True, stdout=subprocess.PIPE, text=True).stdout


def populate(bootstrap: str, topics: int, groups: int, records: int) -> None:
    """Creates topics of 100 partitions, groups with offsets in one of them each, and the topic `orders`."""
    for index in range(topics):
        sizes = ["--partitions", "100", "--replication-factor", "1"]
        minikafka("topic", "create", f"topic-{index}", *sizes, "-b", bootstrap)
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for index in range(groups):
        offsets = [TopicPartition(f"topic-{index % topics}", partition, 0) for partition in range(100)]
        request = ConsumerGroupTopicPartitions(f"group-{index}", offsets)
        admin.alter_consumer_group_offsets([request])[f"group-{index}"].result()
    flags = ["--num-records", str(records), "--record-size", "100", "--replication-factor", "1", "--keep"]
    minikafka("bench", "produce", "orders", *flags, "-b", bootstrap)


def content_ms(browser: Browser, url: str, selector: str) -> list[int]:
    """Three times from navigation to content on screen, each with an idle server and no cache."""
    times = []
    for _ in range(3):
        with browser.new_context() as context:
            page = context.new_page()
            time.sleep(IDLE_SECONDS)
            page.goto(url, wait_until="commit")
            drawn = page.wait_for_function(
                "it => document.querySelector(it) && performance.now()", arg=selector
            )
            times.append(round(drawn.json_value()))
    return sorted(times)


@contextlib.contextmanager
def viewer(browser: Browser, url: str) -> Iterator[None]:
    with browser.new_context() as context:
        page = context.new_page()
        page.goto(url)
        page.wait_for_selector(".lane")
        yield


def cpu_seconds(nodes: list[int]) -> tuple[float, float]:
    """The CPU time of the whole machine, and of all that serves a page: this script with its browser, the UI
    server and the nodes' HTTP threads."""
    stats = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            stats[int(process.name)] = (process / "stat").read_text().rsplit(")", 1)[1].split()
    family = {os.getpid()}
    while children := {pid for pid, fields in stats.items() if int(fields[1]) in family} - family:
        family |= children
    up = int(stats[nodes[0]][1])
    servers = {pid for pid, fields in stats.items() if int(fields[1]) == up} - set(nodes)
    viewing = [stats[pid] for pid in family | servers | {up}]
    for thread in (it for pid in nodes for it in Path(f"/proc/{pid}/task").iterdir()):
        with contextlib.suppress(OSError):
            name, fields = (thread / "stat").read_text().rsplit(")", 1)
            viewing += [fields.split()] if name.endswith("(http") else []
    user, nice, system, _, _, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    ticks = sum(int(fields[11]) + int(fields[12]) for fields in viewing)
    return (user + nice + system + irq + softirq) / TICKS, ticks / TICKS


def throughput(bootstrap: str, *flags: str) -> float:
    words = ["bench", "produce", "load", "-b", bootstrap, "--keep", "--record-size", "1024", "--json"]
    [run] = json.loads(minikafka(*words, *flags))["runs"]
    return float(run["records"] / run["seconds"])


def cost(
    watch: Callable[[], contextlib.AbstractContextManager[None]],
    bootstrap: str,
    nodes: list[int],
    pairs: int,
    seconds: int,
) -> dict[str, float]:
    """The percentages of throughput and of the busy CPU time that an open page takes.

    The runs go without, with, with, without and so on. The mean of the pairs counts, because a median would
    hide the work that only some runs contain.
    """
    rates: dict[bool, list[float]] = {False: [], True: []}
    busy = viewing = 0.0
    throughput(bootstrap, "--warmup", "--duration", "1s")
    for watched, runs in itertools.groupby(index % 4 in (1, 2) for index in range(2 * pairs)):
        with watch() if watched else contextlib.nullcontext():
            time.sleep(IDLE_SECONDS)
            # The first run after a pause is slower.
            throughput(bootstrap, "--duration", "500ms")
            before = cpu_seconds(nodes)
            rates[watched] += [throughput(bootstrap, "--duration", f"{seconds}s") for _ in runs]
            if watched:
                after = cpu_seconds(nodes)
                busy, viewing = busy + after[0] - before[0], viewing + after[1] - before[1]
    losses = [100 * math.log(alone / watched) for alone, watched in zip(*rates.values(), strict=True)]
    figures = {
        "loss_percent": statistics.mean(losses),
        "standard_error": statistics.stdev(losses) / math.sqrt(pairs),
        "median": statistics.median(losses),
        "min": min(losses),
        "max": max(losses),
        "cpu_percent": 100 * viewing / busy,
    }
    return {name: round(value, 1) for name, value in figures.items()}


def idle_polls(nodes: list[str]) -> int:
    def count() -> int:
        time.sleep(IDLE_SECONDS + 1)
        return sum(int(json.load(urlopen(f"http://{node}/v1/watch", b"{}"))["polls"]) for node in nodes)

    before = count()
    # Reading the counter is itself a poll.
    return count() - before - len(nodes)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=30, help="runs with and without a viewer")
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--topics", type=int, default=100, help="of 100 partitions each")
    parser.add_argument("--groups", type=int, default=1000)
    parser.add_argument("--records", type=int, default=10_000_000)
    parser.add_argument("--base-port", default="8092")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as data, contextlib.ExitStack() as cleanup:
        flags = ["--base-port", args.base_port, "--data-dir", data]
        flags += ["-X", "log.retention.check.interval.ms=200", "-X", "log.initial.task.delay.ms=0"]
        ready = json.loads(minikafka("up", "--detach", "--json", *flags).splitlines()[-1])
        cleanup.callback(minikafka, "down", "--data-dir", data)
        url, bootstrap = ready["ui"], ready["bootstrap"]
        populate(bootstrap, args.topics, args.groups, args.records)
        with sync_playwright() as playwright:
            browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
            times = {page: content_ms(browser, f"{url}#/{page}", it) for page, it in PAGES.items()}
            nodes = [process["pid"] for process in ready["processes"]]
            costs = cost(lambda: viewer(browser, url), bootstrap, nodes, args.pairs, args.seconds)
        polls = idle_polls([process["http"] for process in ready["processes"]])
    print(json.dumps({"content_ms": times, **costs, "idle_polls": polls}))
    is_cheap = max(costs["loss_percent"], costs["cpu_percent"]) <= 3 and polls == 0
    return 0 if is_cheap and max(map(statistics.median, times.values())) <= 1000 else 1


if __name__ == "__main__":
    sys.exit(main())
