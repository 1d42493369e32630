"""librdkafka's settings in the Rust client, and in the commands that pass settings to it."""

import os
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import pytest
from cluster import ROOT, Cluster
from runner import FAILURE, minikafka

CONFIG = {"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}
KEYS = [*(f"customer-{n}" for n in range(100)), "a", "ab", "größe", "订单", "x" * 300]
# Prints librdkafka's own table of its settings.
PROPERTIES = """
import ctypes, confluent_kafka.cimpl
library = ctypes.CDLL(confluent_kafka.cimpl.__file__)
library.rd_kafka_conf_properties_show(ctypes.c_void_p.in_dll(ctypes.CDLL(None), "stdout"))
"""


@pytest.fixture(scope="module")
def bootstrap() -> Iterator[str]:
    with Cluster("--brokers", "1", "--controllers", "1", timers={}, config=CONFIG) as cluster:
        yield cluster.bootstrap


@pytest.mark.parametrize(
    "name",
    [None, "random", "consistent", "consistent_random", "murmur2", "murmur2_random", "fnv1a", "fnv1a_random"],
)
def test_keys_go_where_librdkafka_sends_them(bootstrap: str, topic: str, name: str | None) -> None:
    # With a power of two, most bits of a hash would not matter.
    minikafka(f"topic create {topic} --partitions 7", bootstrap=bootstrap)
    keys = [None, "", "repeated"] * 20 + (KEYS if name != "random" else [])
    lines = "".join("ours\n" if key is None else f"{key}:ours\n" for key in keys)
    setting = f"-X partitioner={name}" if name else ""
    result = minikafka(f"produce {topic} -K : -X batch.size=0 {setting}", bootstrap=bootstrap, stdin=lines)
    assert "WARN" not in result.stderr, result
    config = {"bootstrap.servers": bootstrap}
    producer = confluent_kafka.Producer(
        config | {"partitioner": name or "murmur2_random", "sticky.partitioning.linger.ms": "0"}
    )
    for key in keys:
        producer.produce(topic, "theirs", key)
    assert producer.flush(30) == 0

    consumer = confluent_kafka.Consumer(
        config | {"group.id": topic, "enable.auto.commit": "false", "fetch.wait.max.ms": "10"}
    )
    consumer.assign([confluent_kafka.TopicPartition(topic, partition, 0) for partition in range(7)])
    records = consumer.consume(2 * len(keys), 30)
    consumer.close()
    assert len(records) == 2 * len(keys)

    def placement(writer: bytes) -> dict[object, object]:
        found: dict[object, set[int | None]] = defaultdict(set)
        for record in records:
            if record.value() == writer:
                found[record.key()].add(record.partition())
        assert {None, b""} < found.keys()
        return {key: partitions if len(partitions) == 1 else "spread" for key, partitions in found.items()}

    assert placement(b"ours") == placement(b"theirs")


def test_every_producer_and_consumer_setting_of_librdkafka_is_known(bootstrap: str) -> None:
    table = subprocess.check_output([sys.executable, "-c", PROPERTIES], text=True)
    rows = [[cell.strip() for cell in line.split("|")] for line in table.splitlines() if "|" in line]
    defaults = {key: default for key, role, _, default, *_ in rows if role in ("C", "P") and default}
    assert len(defaults) > 40
    settings = " ".join(f"-X {key}={value}" for key, value in defaults.items())
    warnings = minikafka(f"topic list {settings}", bootstrap=bootstrap).stderr
    assert "unknown key" not in warnings
    assert warnings.count("queue.buffering.max.messages has no effect here") == 1


def test_a_program_without_a_subscriber_gets_warnings_and_works(bootstrap: str) -> None:
    variables = {
        "HELLO_ENABLE_GAPLESS_GUARANTEE": "true",
        "HELLO_COMPRESSION_CODEC": "inherit",
        "HELLO_PORT": "1",
    }
    words = [str(ROOT / "target" / "debug" / "examples" / "hello"), bootstrap]
    done = subprocess.run(
        words, env=os.environ | variables, capture_output=True, text=True, timeout=60, check=True
    )
    assert [line.split(": ")[2] for line in done.stderr.splitlines()] == [
        "enable.gapless.guarantee has no effect here",
        "compression.codec is ignored",
    ]


def test_message_timeout_ms_replaces_the_default_of_produce(bootstrap: str, topic: str) -> None:
    minikafka(f"topic create {topic}", bootstrap=bootstrap)
    line = f"produce {topic} -X message.timeout.ms=20000"
    assert "WARN" not in minikafka(line, bootstrap=bootstrap, stdin="a\n").stderr
    result = minikafka(f"{line} --timeout 25s", bootstrap=bootstrap, stdin="a\n")
    assert "message.timeout.ms is ignored" in result.stderr, result


def test_the_command_line_overrides_a_file_under_either_name(
    bootstrap: str, topic: str, tmp_path: Path
) -> None:
    minikafka(f"topic create {topic}", bootstrap=bootstrap)
    file = tmp_path / "client.properties"
    line = f"produce {topic} --command-config {file}"
    names = ["message.max.bytes", "max.request.size"]
    for in_file, argument in (names, names[::-1]):
        file.write_text(f"{in_file}=1000\n")
        result = minikafka(line, bootstrap=bootstrap, stdin="x" * 2000, code=FAILURE)
        assert "max.request.size (1000 bytes)" in result.stderr, result
        result = minikafka(f"{line} -X {argument}=9000", bootstrap=bootstrap, stdin="x" * 2000)
        assert "WARN" not in result.stderr, result


def test_commands_work_with_the_file_of_an_application(bootstrap: str, topic: str, tmp_path: Path) -> None:
    file = tmp_path / "client.properties"
    file.write_text("enable.auto.offset.store=false\nauto.offset.reset=smallest\nmessage.max.bytes=1000\n")
    config = f"--command-config {file}"
    result = minikafka(f"topic create {topic} --partitions 1 {config}", bootstrap=bootstrap)
    assert "WARN" not in result.stderr, result
    # Kafka's producer does not know the limit.
    lines = "a\nb\nc\n" + "x" * 2000
    result = minikafka(f"kafka-console-producer --topic {topic} {config}", bootstrap=bootstrap, stdin=lines)
    assert not result.stderr, result

    consume = f"consume {topic} -g {topic} -c 1 {config}"
    first = minikafka(consume, bootstrap=bootstrap)
    assert first.stdout == "a\n" and "enable.auto.offset.store=false is ignored" in first.stderr
    second = minikafka(
        f"kafka-console-consumer --topic {topic} --group {topic} --max-messages 1 {config}",
        bootstrap=bootstrap,
    )
    assert second.stdout == "b\n" and "offset.store" not in second.stderr
    assert minikafka(consume, bootstrap=bootstrap).stdout == "c\n"
