"""The console's figures for topics and groups, and how it empties a topic and deletes a group."""

import contextlib
import json
from collections.abc import Iterator
from typing import Any

import pytest
import web
from clients import produce_all
from cluster import Cluster, eventually
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from group_support import Group
from lab_client import Lab
from runner import minikafka
from web import button, expect
from web_console import finding_codes, stall

TIMERS = {
    "offsets.topic.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 100,
}
TEXTS = {
    "en": ("Empty topic", "Delete group", "seems to be stuck", "compacted"),
    "zh": ("清空主题", "删除消费者组", "似乎卡住了", "日志压实"),
}


@pytest.fixture
def c() -> Iterator[Cluster]:
    with Cluster("--lab", "--combined", "--brokers", "1", timers=TIMERS) as running:
        yield running


@contextlib.contextmanager
def reader(c: Cluster) -> Iterator[Consumer]:
    """A member of the group `g` that has read from the topic `t` without committing."""
    settings = {"group.id": "g", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with contextlib.closing(Consumer({"bootstrap.servers": c.bootstrap, **settings})) as consumer:
        consumer.subscribe(["t"])
        eventually("it reads", lambda: consumer.poll(0.1) is not None, 60)
        yield consumer


def refusal(lab: Lab, path: str) -> str:
    with lab.open("DELETE", path) as response:
        return f"{response.status} {json.load(response)['error']}"


def topic_row(lab: Lab, name: str) -> dict[str, Any]:
    return dict(lab.call("GET", f"/v1/topic?name={name}")["topic"])


def compact(c: Cluster) -> None:
    """Leaves six records in the 1,001 offsets of the topic `table`."""
    c.create("table", [[1]], cleanup_policy="compact", segment_ms=3_600_000, min_cleanable_dirty_ratio=0)
    producer = Producer({"bootstrap.servers": c.bootstrap})
    for index in range(1000):
        producer.produce("table", b"x", key=str(index % 5), timestamp=1)
    assert producer.flush(60) == 0
    producer.produce("table", b"closes the segment", key="last")
    assert producer.flush(60) == 0
    expected = {"compacted": True, "records": 6, "offsets": 1001}
    eventually("it is compacted", lambda: expected.items() <= topic_row(Lab.of(c), "table").items(), 60, 0.2)


def test_a_topic_is_emptied_and_a_group_is_deleted_unless_that_is_unsafe(c: Cluster) -> None:
    lab = Lab.of(c)
    c.create("t", [[1]])
    produce_all(c.bootstrap, "t", [b"x"] * 10)
    with reader(c) as consumer:
        eventually("the group is listed", lambda: lab.call("GET", "/v1/groups?topic=t")["rows"], 20, 0.2)
        assert refusal(lab, "/v1/group?name=g") == '409 group "g" has members; stop its consumers first'
        consumer.commit(asynchronous=False)
    lab.call("DELETE", "/v1/topic/records?name=t")
    assert c.state("t", 0, 1)["log_start_offset"] == 10
    assert "records_deleted_unread" in finding_codes(lab, "/v1/group?name=g")
    lab.call("DELETE", "/v1/group?name=g")
    assert refusal(lab, "/v1/group?name=g").startswith("404")
    assert refusal(lab, "/v1/topic/records?name=missing").startswith("404")
    assert "coordinators" in refusal(lab, "/v1/topic/records?name=__consumer_offsets")
    compact(c)
    assert "compact,delete, empty the topic and set it back" in refusal(lab, "/v1/topic/records?name=table")
    lab.act("kill", 1)
    assert "nothing was deleted" in refusal(lab, "/v1/topic/records?name=t")


def test_the_topics_of_the_coordinators_cannot_be_changed(c: Cluster) -> None:
    lab = Lab.of(c)
    c.create("t", [[1]])
    produce_all(c.bootstrap, "t", [b"x"])
    with reader(c) as consumer:
        consumer.commit(asynchronous=False)

    for name in ("__consumer_offsets", "__transaction_state"):
        for method, path, body in [
            ("POST", "/v1/topics", {"name": name}),
            ("PATCH", f"/v1/topic?name={name}", {"configs": {"cleanup.policy": "delete"}}),
            ("PATCH", f"/v1/topic?name={name}", {"partitions": 100}),
            ("POST", f"/v1/topic/records?name={name}", {"value": "eA=="}),
            ("DELETE", f"/v1/topic/records?name={name}", {}),
            ("DELETE", f"/v1/topic?name={name}", {}),
        ]:
            with lab.open(method, path, body) as response:
                assert response.status == 409, (method, path, body)
                assert "coordinators" in json.load(response)["error"]


@pytest.mark.slow
def test_the_recording_keeps_the_partitions_with_the_most_lag(c: Cluster) -> None:
    c.create("t", [[1]] * 50)
    producer = Producer({"bootstrap.servers": c.bootstrap})
    producer.produce("t", b"x", partition=49)
    assert producer.flush(60) == 0
    admin = AdminClient({"bootstrap.servers": c.bootstrap})
    offsets = [TopicPartition("t", index, 0) for index in range(50)]
    for name in map(str, range(100)):
        Group(c, name)  # waits for its coordinator to load
        admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(name, offsets)])[name].result()
    for group in Lab.of(c).until("all are listed", lambda it: len(it["groups"]) == 100)["groups"].values():
        assert (len(group["partitions"]), group["omitted_partitions"], group["lag"]) == (20, 30, 1)
        assert group["partitions"][-1]["partition"] == 49


@pytest.mark.slow
@pytest.mark.parametrize("locale", TEXTS)
def test_the_pages(c: Cluster, locale: str) -> None:
    empty, delete, stuck, compacted = TEXTS[locale]
    c.create("t", [[1]])
    produce_all(c.bootstrap, "t", [b"x"] * 10)
    compact(c)
    with web.chromium() as browser, web.visit(browser, Lab.of(c).url, "404", locale=locale) as page:

        def go(route: str) -> None:
            page.evaluate("route => void (location.hash = route)", route)

        def confirm(action: str, name: str) -> None:
            button(page, action).click()
            dialog = page.locator("dialog")
            expect(button(dialog, action)).to_be_disabled()
            dialog.locator("[name=name]").fill(name)
            button(dialog, action).click()

        go("/topics")
        expect(page.locator("#topics")).to_contain_text(f"≤ 1,001 {compacted}")
        go("/topics/table")
        expect(page.locator(".figures")).to_contain_text(f"6 {compacted}")
        go("/topics/t/groups")
        with reader(c) as consumer:
            expect(page.locator("#group-list td a").first).to_have_text("g")
            stall(consumer, "t")
            expect(page.locator("#group-list .badge.bad")).to_contain_text(stuck)
        go("/topics/t/records")
        expect(page.locator(".record")).to_have_count(10)
        confirm(empty, "t")
        expect(page.locator(".record")).to_have_count(0)
        go("/groups/g")
        confirm(delete, "g")
        expect(page.locator("#group-list")).to_be_visible()
        expect(page.locator("#group-list td")).to_have_count(0)


@pytest.mark.slow
def test_a_lagging_replica_neither_stops_nor_hides_a_deletion(tmp_path):
    with Cluster("--lab", "--brokers=2", "--controllers=1", timers=TIMERS) as c:
        c.create("t", [[1, 2]] * 70)
        producer = Producer({"bootstrap.servers": c.bootstrap})
        for partition in range(70):
            producer.produce("t", b"x", partition=partition)
        assert producer.flush(60) == 0
        lab = Lab.of(c)
        lab.act("stop_fetching", 2)
        assert "the leaders have deleted the records" in refusal(lab, "/v1/topic/records?name=t")
        assert {c.state("t", partition, 1)["log_start_offset"] for partition in range(70)} == {1}
        (tmp_path / "offsets").write_text('{"partitions": [{"topic": "t", "partition": 0, "offset": 1}]}')
        (tmp_path / "config").write_text("request.timeout.ms=1000\ndefault.api.timeout.ms=4000")
        flags = ["--bootstrap-server", c.bootstrap, "--offset-json-file=offsets", "--command-config=config"]
        printed = minikafka("kafka-delete-records.sh", *flags, cwd=tmp_path).stdout
        assert "deleteRecords(api=DELETE_RECORDS)" in printed
