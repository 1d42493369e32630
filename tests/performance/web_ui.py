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
from collections.abc import Iterator
from pathlib import Path
from urllib.request import urlopen

from playwright.sync_api import sync_playwright

BINARY = os.environ.get("MINIKAFKA_BIN", str(Path(__file__).parents[2] / "target/release/minikafka"))
# Longer than the server keeps polling after its last viewer.
IDLE_SECONDS = 4


def minikafka(*words: str) -> str:
    return subprocess.run([BINARY, *words], check=True, stdout=subprocess.PIPE, text=True).stdout


def first_picture_ms(url: str) -> float:
    """The median time from navigation to the first replica on screen, with an idle server and no cache."""
    times: list[float] = []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        for _ in range(3):
            with browser.new_context() as context:
                page = context.new_page()
                time.sleep(IDLE_SECONDS)
                page.goto(url, wait_until="commit")
                drawn = page.wait_for_function("() => document.querySelector('.lane') && performance.now()")
                times.append(drawn.json_value())
    return statistics.median(times)


@contextlib.contextmanager
def viewer(url: str) -> Iterator[None]:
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


def throughput(bootstrap: str, seconds: int) -> float:
    time.sleep(IDLE_SECONDS)
    flags = ["--warmup", "--duration", f"{seconds}s", "--record-size", "1024", "--json"]
    [run] = json.loads(minikafka("bench", "produce", "-b", bootstrap, *flags))["runs"]
    return float(run["records"] / run["seconds"])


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
    parser.add_argument("--base-port", default="8092")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as data, contextlib.ExitStack() as cleanup:
        flags = ["--base-port", args.base_port, "--data-dir", data]
        flags += ["-X", "log.retention.check.interval.ms=200", "-X", "log.initial.task.delay.ms=0"]
        ready = json.loads(minikafka("up", "--detach", "--json", *flags).splitlines()[-1])
        cleanup.callback(minikafka, "down", "--data-dir", data)
        url, bootstrap = ready["ui"], ready["bootstrap"]
        minikafka(
            "topic", "create", "orders", "--partitions", "3", "--replication-factor", "3", "-b", bootstrap
        )
        picture = first_picture_ms(url)
        losses = []
        for pair in range(args.pairs):
            rates = {}
            for watched in (False, True) if pair % 2 else (True, False):
                with viewer(url) if watched else contextlib.nullcontext():
                    rates[watched] = throughput(bootstrap, args.seconds)
            losses.append(round(100 * (1 - rates[True] / rates[False]), 1))
        polls = idle_polls([process["http"] for process in ready["processes"]])
    loss = statistics.median(losses)
    print(
        json.dumps(
            {"first_picture_ms": round(picture), "loss_percent": loss, "pairs": losses, "idle_polls": polls}
        )
    )
    return 0 if picture <= 1000 and loss <= 3 and polls == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
