"""The services that the Rust client's manual shows."""

import contextlib
import json
import re
import signal
import subprocess
import urllib.error
import urllib.request

import check_apps
import pytest
from cluster import ROOT
from confluent_kafka import ConsumerGroupTopicPartitions
from confluent_kafka.admin import AdminClient
from findings import producer, send
from ports import free_base, release
from runner import minikafka
from waiting import eventually

EXAMPLES = ROOT / "target/debug/examples"


@contextlib.contextmanager
def running(name, *words, stdout=subprocess.PIPE):
    with subprocess.Popen([EXAMPLES / name, *words], stdout=stdout, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def stop(process):
    process.send_signal(signal.SIGTERM)
    assert process.wait(60) == 0


def offsets_and_members(c, group):
    admin = AdminClient({"bootstrap.servers": c.bootstrap})
    offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(60)
    members = admin.describe_consumer_groups([group])[group].result(60).members
    return [it.offset for it in offsets.topic_partitions], len(members)


def test_the_manual_quotes_the_examples():
    pages = ["docs/using/client.md", "docs/using/tests.md", "README.md", "README.zh.md"]
    pages = "".join((ROOT / it).read_text() for it in pages)
    quotes = re.findall(r"```rust\n// (\w+\.rs)\n(.*?)```", pages, re.DOTALL)
    examples = {"acks.rs", "web.rs", "group.rs", "pipeline.rs", "workers.rs"}
    assert {name for name, _ in quotes} == {*examples, "write_errors.rs"}
    for name, code in quotes:
        directory = "client/examples" if name in examples else "testing/tests/it"
        source = " ".join((ROOT / directory / name).read_text().split())
        for paragraph in code.split("\n\n"):
            assert " ".join(paragraph.split()) in source


def test_the_first_program_writes_to_the_topic_that_it_creates(c):
    for offset in range(2):
        said = subprocess.check_output([EXAMPLES / "acks", c.bootstrap], text=True, timeout=60)
        assert said == f"at least two brokers have it: payments-0 at offset {offset}\n"


@pytest.mark.slow
def test_the_loop_leaves_after_an_error_and_a_signal_and_commits_what_it_has_printed(c):
    c.create("t", [[1]], min_insync_replicas=1)
    assert not send(producer(c.bootstrap), "t", count=3)
    with open("/dev/full", "w") as full, running("group", "t", c.bootstrap, stdout=full) as process:
        assert process.wait(60) == 1
    assert offsets_and_members(c, "example") == ([0], 0)

    with running("group", "t", c.bootstrap) as process:
        assert [process.stdout.readline()[:3] for _ in range(3)] == ["0:0", "0:1", "0:2"]
        stop(process)
    assert offsets_and_members(c, "example") == ([3], 0)


@pytest.mark.slow
def test_the_pipeline_keeps_the_order_and_commits_on_an_interrupt(c):
    for topic in ("in", "out"):
        c.create(topic, [[1]], min_insync_replicas=1)
    lines = "".join(f"r{number}\n" for number in range(12_000))
    minikafka("produce in", bootstrap=c.bootstrap, stdin=lines)

    with running("pipeline", "in", "out", c.bootstrap) as process:
        read = minikafka("consume out --from beginning --max 12000", bootstrap=c.bootstrap)
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 0
    assert read.stdout == lines.upper()
    assert offsets_and_members(c, "pipeline-in-out") == ([12_000], 0)


@pytest.mark.slow
def test_the_workers_copy_what_the_web_handler_has_stored(c, request):
    c.create("orders", [[1], [2]], min_insync_replicas=1)
    c.create("copies", [[3]], min_insync_replicas=1)
    port = free_base()
    request.addfinalizer(lambda: release(port))
    address = f"127.0.0.1:{port}"

    def call(path, body=None):
        try:
            with urllib.request.urlopen(f"http://{address}/{path}", body, timeout=60) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    with running("web", address, c.bootstrap) as web:
        eventually("it listens", lambda: call("metrics"), 60)
        assert [call("orders", b"order")[0] for _ in range(5)] == [201] * 5
        status, text = call("orders", bytes(1_500_000))
        assert status == 422 and "max.request.size" in text
        assert json.loads(call("metrics")[1])["total"]["records"] == 5
        stop(web)

    with running("workers", "orders", "copies", c.bootstrap) as workers:
        copies = minikafka("consume copies --from beginning --max 5", bootstrap=c.bootstrap)
        assert copies.stdout == "order\n" * 5
        stop(workers)
    offsets, members = offsets_and_members(c, "workers-orders-copies")
    assert (sum(offsets), members) == (5, 0)


CHECKS = {
    "workers": [*check_apps.TOPICS, "--ordered", "--", EXAMPLES / "workers", "in", "out"],
    "web": [
        *("--feed", "http://127.0.0.1:{free-port}/orders", "--output", "orders"),
        *("--", EXAMPLES / "web", "127.0.0.1:{free-port}"),
    ],
}


@pytest.mark.slow
@pytest.mark.cpu_bound
@pytest.mark.parametrize("name", CHECKS)
def test_a_service_passes_every_scenario_of_check(tmp_path, name):
    code, report = check_apps.check(tmp_path, *CHECKS[name], "{bootstrap}")
    assert (code, report["verdict"]) == (0, "held"), report
