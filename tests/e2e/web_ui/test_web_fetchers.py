"""The panel of fetcher threads shows what they wait for, and changes their number."""

import pytest
import web
import web_lab
from cluster import Cluster
from lab_client import TIMERS, Lab
from web import button, expect

pytestmark = pytest.mark.slow


@pytest.fixture
def c():
    with Cluster("--lab", timers=TIMERS | {"replica.lag.time.max.ms": 15_000}) as running:
        yield running


@pytest.fixture
def page(c):
    with web.chromium() as browser, web.visit(browser, web_lab.address(c)) as opened:
        opened.set_viewport_size({"width": 1280, "height": 720})
        yield opened


def test_the_long_link_is_seen_beside_the_logs_and_apply_cancels_its_scenario(page):
    button(page, "Scenarios").click()
    page.click("[data-scenario=long-link]")
    panel = page.locator("#fetchers")
    expect(panel.locator(".bottleneck")).to_contain_text("more threads would help", timeout=60_000)
    row = panel.locator("tbody tr").first
    expect(row).to_contain_text("1 → 3")
    expect(row.locator(".time-caption")).to_contain_text("Round trip")
    expect(row.locator(".time-bar")).to_be_in_viewport()
    expect(page.locator("#logs")).to_be_in_viewport()

    web_lab.start_producer(page, per_second=3)
    expect(page.locator("#scenario [data-status=cancelled]")).to_be_visible()


def test_the_panel_changes_the_thread_count(c, page):
    c.create("t", [[1, 3]] * 6)
    rows = page.locator("#fetchers tbody tr", has_text="1 → 3")
    expect(rows).to_have_count(1)
    page.select_option("#fetchers [name=broker]", "3")
    page.fill("#fetchers [name=threads]", "6")
    button(page.locator("#fetchers"), "Set").click()
    expect(rows).to_have_count(6)

    lab = Lab.of(c)
    assert lab.open("PUT", "/v1/lab/fetchers", {"broker": 3, "threads": 0}).status == 400
    assert lab.open("PUT", "/v1/lab/fetchers", {"broker": 9, "threads": 2}).status == 404
