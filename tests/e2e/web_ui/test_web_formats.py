"""Decoded records in a browser, and the exchange of records with Confluent's serializers."""

import importlib
import json
import re
import struct
from collections.abc import Iterator
from typing import Any

import pytest
import web
from cluster import Cluster
from confluent_kafka.serialization import MessageField, SerializationContext
from lab_client import Lab
from record_commands import SMALL, framed, objects, run, stored
from web import button, expect
from web_console import REJECTED, TIMERS, column, go, row, write

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    with web.chromium() as running:
        yield running


@pytest.mark.parametrize("registry", ["recorded", "json_reference"])
def test_records_are_exchanged_with_confluents_serializers(browser: Any, registry: str) -> None:
    # Only the step with the slow tests installs what the serializers need.
    serializers = importlib.import_module("confluent_formats")
    with (
        getattr(serializers, registry)() as (url, cases),
        Cluster("--lab", *SMALL, "--schema-registry", url, timers=TIMERS) as c,
        web.visit(browser, Lab.of(c).url, tolerate=REJECTED) as page,
    ):
        for topic, case in cases.items():
            context = SerializationContext(topic, MessageField.VALUE)
            value = case.serialize(case.native, context)
            write(c, c.create(topic, [[1]]), [{"value": value}, {"value": "other"}])
            first = objects(c, topic, "--schema-registry", url)[0]
            assert first.get("value_decoded") == case.shown, first.get("value_error")

            go(page, f"/topics/{topic}/records")
            expect(column(page, 4)).to_have_text(["other", re.compile(rf"{topic} · schema \d+")])
            page.get_by_label("Value contains").fill(str(case.shown["id"]))
            page.keyboard.press("Enter")
            expect(column(page, 4)).to_have_text([re.compile("北京")])
            row(page, 0, 0).locator("button").first.click()
            assert json.loads(page.locator("[data-part=value] pre").inner_text()) == case.shown

            button(page, "Produce record").click()
            dialog = page.locator("dialog")
            dialog.get_by_label("Value format").select_option("subject")
            dialog.get_by_label("Value subject").fill(f"{topic}-value{case.message}")
            dialog.locator("[name=value]").fill(json.dumps(case.shown))
            button(dialog, "Produce").click()
            expect(row(page, 0, 2)).to_contain_text("北京")
            flags = ["--schema-registry", url, f"--value-format=subject{case.message}"]
            run(c, "produce", topic, *flags, stdin=json.dumps(case.shown))
            ours = [stored(it) for it in objects(c, topic)[2:]]
            assert [case.deserialize(it, context) for it in ours] == 2 * [case.native]
            assert topic == "json" or ours == 2 * [value]


def test_records_are_readable_without_schemas_and_are_sent_again(browser: Any, topic: str) -> None:
    with (
        Cluster("--lab", *SMALL, timers=TIMERS) as c,
        web.visit(browser, Lab.of(c).url, tolerate=REJECTED) as page,
    ):
        large = json.dumps([{"city": "北京", "n": n} for n in range(5000)])
        records = [
            {"key": struct.pack(">q", 1234), "value": large},
            {"key": b"\1\2", "value": framed(9, b"\2")},
        ]
        write(c, c.create(topic, [[1]]), records)
        headers = [{"key_base64": "/w==", "value": None}, *5 * [{"key": "a", "value_base64": "/g=="}]]
        run(c, "produce", topic, "--input=json", stdin=json.dumps({"key": "", "headers": headers}))
        go(page, f"/topics/{topic}/records")
        expect(column(page, 3)).to_have_text(["empty", "hex01 02", "long1234"])
        page.get_by_label("Read keys as").select_option("short")
        expect(row(page, 0, 1)).to_contain_text("short258schema 9hex")
        row(page, 0, 1).locator("button").first.click()
        expect(row(page, 0, 1)).to_contain_text("Not decoded: schema 9 is unknown")
        web.assert_accessible(page)
        for offset in 0, 2:
            row(page, 0, offset).locator("button").first.click()
        assert page.locator("pre.json").inner_text().startswith('[\n  {\n    "city": "北京",\n')
        for offset in range(3):
            row(page, 0, offset).get_by_text("Send again").click()
            button(page.locator("dialog"), "Produce").click()
            expect(row(page, 0, offset + 3)).to_be_visible()
        found = [it | {"offset": 0, "timestamp": 0} for it in objects(c, topic)]
        assert found[:3] == found[3:]
