#!/usr/bin/env python3
"""Takes the screenshots of the docs: some records, and a real cluster that has changed leader and has a stalled follower."""

import argparse
import contextlib
import json
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from playwright.sync_api import Page, expect, sync_playwright

ROOT = pathlib.Path(__file__).resolve().parents[2]


@contextlib.contextmanager
def cluster(binary: str, flags: list[str]) -> Iterator[str]:
    """Runs a temporary cluster and yields the address of its UI."""
    with tempfile.TemporaryDirectory() as directory:
        command = [binary, "up", "--lab", "--json", "--data-dir", f"{directory}/data", *flags]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as up:
            try:
                events = map(json.loads, up.stdout or [])
                ready = next((event for event in events if event["event"] == "ready"), None)
                if ready is None:
                    sys.exit("minikafka up exited before the cluster was ready")
                yield ready["ui"]
            finally:
                up.send_signal(signal.SIGINT)
                up.communicate()


def act(page: Page, broker: str | None, action: str) -> None:
    page.locator(f'[data-node="{broker}"] button').click()
    page.get_by_role("radio", name=action, exact=True).check()
    page.locator("dialog [type=submit]").click()
    expect(page.locator("dialog")).to_be_hidden()


def stage(page: Page) -> None:
    page.get_by_label("Topic", exact=True).fill("orders")
    page.get_by_label("Timeout (ms)").fill("30000")
    page.keyboard.press("Enter")
    expect(page.locator(".latency .ok").nth(60)).to_be_attached()
    leader = page.locator(".lane:has(.leader)").get_attribute("data-broker")
    act(page, leader, "Restart")
    expect(page.locator(f'[data-broker="{leader}"] .epoch-1').nth(4)).to_be_attached()
    expect(page.locator("#health")).to_contain_text("healthy")
    act(page, leader, "Pause")
    expect(page.locator(f'[data-broker="{leader}"] .status')).to_contain_text(
        re.compile(r"(?<!\d)[5-9] behind")
    )


def stage_records(page: Page, binary: str) -> None:
    bootstrap = page.inner_text("#bootstrap code")
    items = ("tea", "rice", "soap", "lamp", "rope")
    orders = [
        {"id": 1000 + n, "item": items[n % 5], "quantity": n % 4 + 1, "paid": n % 3 > 0} for n in range(40)
    ]
    lines = "".join(f"customer-{n * 7 % 23}\t{json.dumps(order)}\n" for n, order in enumerate(orders))
    for command in (
        ["topic", "create", "sales", "--partitions", "3", "--replication-factor", "3"],
        ["produce", "sales", "--key-separator", "\t"],
    ):
        subprocess.run([binary, *command, "-b", bootstrap], input=lines, text=True, check=True)
    page.evaluate("void (location.hash = '/topics/sales')")
    page.locator(".record button").nth(2).click()
    expect(page.locator("pre.json")).to_be_visible()
    expect(page.locator(".figures")).to_contain_text("40")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Other flags are passed to minikafka up.")
    parser.add_argument("--binary", default=str(ROOT / "target/release/minikafka"))
    parser.add_argument("--output", default=str(ROOT / "docs/using/web-ui.png"))
    arguments, flags = parser.parse_known_args()
    chromium = shutil.which("chromium") or parser.error("chromium is not on PATH")
    if not shutil.which(arguments.binary):
        parser.error(f"{arguments.binary} is missing; run `cargo build --release` or pass --binary")
    expect.set_options(timeout=60_000)
    with cluster(arguments.binary, flags) as address, sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=chromium, args=["--disable-gpu", "--disable-quic"]
        )
        page = browser.new_page(
            viewport={"width": 1440, "height": 860}, device_scale_factor=1.5, color_scheme="dark", locale="en"
        )
        page.goto(address)
        stage_records(page, arguments.binary)
        page.screenshot(path=arguments.output.replace(".png", "-records.png"))
        page.get_by_role("link", name="Replication").click()
        stage(page)
        page.screenshot(path=arguments.output)
    print(arguments.output)


if __name__ == "__main__":
    main()
