"""Measures the web UI against its targets and prints JSON. Needs an idle machine, Playwright and Chromium."""

import argparse
import contextlib
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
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


@contextlib.contextmanager
def stream_reader(url: str) -> Iterator[None]:
    """Costs the cluster what a page does, like a browser on another machine."""
    done = threading.Event()
    with urlopen(f"{url}v1/live") as stream:

        def read() -> None:
            while not done.is_set():
                stream.readline()

        reader = threading.Thread(target=read)
        reader.start()
        try:
            yield
        finally:
            done.set()
            reader.join()


def busy_percent(seconds: int) -> float:
    """The share of all cores that this machine uses in the next seconds."""

    def idle() -> float:
        return float(Path("/proc/uptime").read_text().split()[1])

    time.sleep(IDLE_SECONDS)
    before = idle()
    time.sleep(seconds)
    return 100 - 100 * (idle() - before) / seconds / (os.cpu_count() or 1)


def throughput(bootstrap: str, seconds: int) -> float:
    time.sleep(IDLE_SECONDS)
    flags = ["--warmup", "--duration", f"{seconds}s", "--record-size", "1024", "--json"]
    [run] = json.loads(minikafka("bench", "produce", "-b", bootstrap, *flags))["runs"]
    return float(run["records"] / run["seconds"])


def losses(
    watch: Callable[[], contextlib.AbstractContextManager[None]], bootstrap: str, pairs: int, seconds: int
) -> list[float]:
    """The percentage of throughput that is lost to a viewer, in each pair of runs."""
    found = []
    for pair in range(pairs):
        rates = {}
        for watched in (False, True) if pair % 2 else (True, False):
            with watch() if watched else contextlib.nullcontext():
                rates[watched] = throughput(bootstrap, seconds)
        found.append(round(100 * (1 - rates[True] / rates[False]), 1))
    return sorted(found)


def idle_polls(nodes: list[str]) -> int:
    def count() -> int:
        time.sleep(IDLE_SECONDS + 1)
        return sum(int(json.load(urlopen(f"http://{node}/v1/watch", b"{}"))["polls"]) for node in nodes)

    before = count()
    # Reading the counter is itself a poll.
    return count() - before - len(nodes)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=5, help="runs with and without a viewer")
    parser.add_argument("--seconds", type=int, default=4)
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
            cpu = -busy_percent(15)
            with viewer(browser, url):
                cpu += busy_percent(15)
            local = losses(lambda: viewer(browser, url), bootstrap, args.pairs, args.seconds)
        remote = losses(lambda: stream_reader(url), bootstrap, args.pairs, args.seconds)
        polls = idle_polls([process["http"] for process in ready["processes"]])
    loss = max(statistics.median(local), statistics.median(remote))
    result = {"content_ms": times, "cpu_percent": round(cpu, 1), "loss_percent": loss, "pairs": local}
    print(json.dumps(result | {"pairs_without_browser": remote, "idle_polls": polls}))
    return 0 if max(map(statistics.median, times.values())) <= 1000 and loss <= 3 and polls == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
