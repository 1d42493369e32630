"""Browser support for the web UI tests: Playwright with the Chromium on PATH."""

import contextlib
import importlib
import shutil
import urllib.parse

import isolation
import pytest
from cluster import ROOT

ASSETS = ROOT / "tools/ui/web"
AXE = ROOT / "tools/ui/node_modules/axe-core/axe.min.js"
TIMEOUT_MS = 60_000


def sync_api():
    """Only the steps with browser tests install Playwright."""
    return importlib.import_module("playwright.sync_api")


def expect(actual):
    return sync_api().expect(actual)


@contextlib.contextmanager
def chromium():
    marks = {mark.name for mark in isolation.current_test.iter_markers()}
    assert marks & {"slow", "browser"}, "a test with a browser must be marked `slow`"
    isolation.require("chromium")
    path = shutil.which("chromium")
    sync_api().expect.set_options(timeout=TIMEOUT_MS)
    with sync_api().sync_playwright() as playwright:
        # Playwright itself turns off background networking, component updates and sync.
        yield playwright.chromium.launch(executable_path=path, args=["--disable-gpu", "--disable-quic"])


@contextlib.contextmanager
def visit(browser, address, tolerate=None, **options):
    """Yields a page. Fails on an exception, a console error (CSP violations too) or a foreign request."""
    problems = []
    host = urllib.parse.urlsplit(address).netloc

    def on_console(message):
        if message.type == "error" and not (tolerate and tolerate in message.text):
            problems.append(message.text)

    def on_request(request):
        if urllib.parse.urlsplit(request.url.removeprefix("blob:")).netloc != host:
            problems.append(request.url)

    options = {"viewport": {"width": 1440, "height": 900}, "locale": "en", **options}
    with browser.new_context(**options) as context:
        page = context.new_page()
        page.set_default_timeout(TIMEOUT_MS)
        page.on("console", on_console)
        page.on("request", on_request)
        page.on("pageerror", lambda error: problems.append(error.stack))
        page.goto(address)
        yield page
        assert problems == []


def button(scope, name):
    return scope.get_by_role("button", name=name, exact=True)


def lane(page, broker):
    return page.locator(f'.lane[data-broker="{broker}"]')


def assert_accessible(page):
    if not AXE.exists():
        pytest.skip("axe-core is missing; run `npm ci`")
    if not page.evaluate("'axe' in window"):
        page.evaluate(AXE.read_text())
    violations = page.evaluate("axe.run({preload: false, resultTypes: ['violations']})")["violations"]
    found = [(node["html"], node["failureSummary"]) for rule in violations for node in rule["nodes"]]
    assert not found, found
