"""The commands of Kafka's tutorials, and the cases in tests/oracle/cli that need at most one node."""

import dataclasses
import json
import re
import shlex
import signal
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from cluster import BINARY, Cluster
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from crashes import node_process
from kafka.record import MemoryRecords
from ports import free_base
from runner import minikafka
from tool_cases import CASES, Place, all_cases, difference

RECORDED = {case.number: case for case in all_cases(one_node=True).values()}
ACCEPTED = json.loads((CASES.parent / "accepted-cli.json").read_text())
SERIALIZATION = "org.apache.kafka.common.serialization"
CONFIG = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
}
MASKS = [
    r"\b\d{13}\b",
    r'(?<="topicId":")[-\w]{22}|(?<=directory.id=)[-\w]{22}|\A\w[-\w]{21}$',
    # docs/reference/differences.md lists these two.
    r"Bootstrap metadata: .*\n",
    r'(\{"type":"|Unknown record type )1[2-5]\b.*',
]
VALUES: dict[str, list[bytes | None]] = {
    "longs": [struct.pack(">q", 3), struct.pack(">q", -(2**63)), None, b"abc", struct.pack(">q", 4)],
    "ints": [struct.pack(">i", -7), None, b"abc"],
    "shorts": [struct.pack(">h", -2), b"abc"],
    "doubles": [
        *(struct.pack(">d", float(it)) for it in ["2.5", "3", "1e7", "1e-4", "-0", "nan", "-inf"]),
        b"abc",
    ],
    "floats": [*(struct.pack(">f", float(it)) for it in ["0.1", "3", "1e10", "inf"]), b"abc"],
    "booleans": [b"\1", b"\0", b"\2"],
    "uuids": [b"123E4567-E89B-12D3-A456-426614174000", b"abc"],
    "bytes": [b"a \\~\x7f\0\xff", None],
    "lists": [struct.pack(">b5i", 0, 1, 1, 3, 7, 8), struct.pack(">b4i", 1, 2, 4, 9, -1), b"\1\0"],
    "stamped": [b"a"],
    "jobs": [b"a", b"b", b"c", b"d"],
}


def seed(bootstrap: str) -> None:
    """Creates the records, the commit and the transaction that the recorded node had."""
    config = {"bootstrap.servers": bootstrap}
    admin = AdminClient({**config})
    configs = {"stamped": {"message.timestamp.type": "LogAppendTime"}}
    topics = [NewTopic(name, 1, 1, config=configs.get(name, {})) for name in [*VALUES, "perf", "keyed"]]
    for created in admin.create_topics(topics).values():
        created.result()
    producer = Producer({**config, "enable.idempotence": True})
    for topic, values in VALUES.items():
        for value in values:
            producer.produce(topic, value, b"word", headers=[("n", struct.pack(">i", 5)), ("none", None)])
    assert producer.flush(60) == 0
    consumer = Consumer({**config, "group.id": "billing"})
    # This waits for the coordinator to load. A commit would give up after two retries.
    consumer.committed([TopicPartition("longs", 0)], 60)
    consumer.commit(offsets=[TopicPartition("longs", 0, 2)], asynchronous=False)
    consumer.close()
    producer = Producer({**config, "transactional.id": "payer"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("perf", b"paid")
    producer.commit_transaction(60)


def copy_recorded_topics(bootstrap: str) -> None:
    """Writes the records of Kafka's internal topics to `copy__consumer_offsets` and `copy__transaction_state`."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    for path in CASES.glob("logs/*/*.log"):
        batches = MemoryRecords(path.read_bytes())
        while batches.has_next():
            for record in batches.next_batch():
                producer.produce("copy" + path.parent.name.removesuffix("-0"), record.value, record.key, 0)
    assert producer.flush(60) == 0


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Place]:
    with Cluster("--combined", "--brokers", "1", config=CONFIG) as cluster:
        yield Place(tmp_path, cluster)


def play(place: Place, *numbers: int, on_copy: bool = False) -> None:
    """Runs cases in order. Exactly the accepted ones may differ from Kafka."""

    def masked(text: str) -> str:
        return re.sub("|".join(MASKS), "", text.replace(f"{place.folder}/", ""))

    unexpected = {}
    for case in (RECORDED[number] for number in numbers if number in RECORDED):
        words = [re.sub("^__", "copy__", word) if on_copy else word for word in case.words]
        ours = place.run(dataclasses.replace(case, words=words))
        ours |= {stream: masked(ours[stream]) for stream in ("stdout", "stderr")}
        wrong = difference(dataclasses.replace(case, stdout=masked(case.stdout)), ours)
        if bool(wrong) != (case.name in ACCEPTED):
            unexpected[case.name] = wrong
    assert not unexpected, json.dumps(unexpected, indent=1)


def run(place: Place, line: str, code: int = 0) -> str:
    """Returns the standard output of a tool, or its standard error if it must fail."""
    ran = minikafka(*shlex.split(line), bootstrap=place.bootstrap, cwd=place.folder, code=code)
    return ran.stderr if code else ran.stdout


def test_the_cases_without_a_cluster(tmp_path: Path) -> None:
    (tmp_path / "logs").symlink_to(CASES / "logs")
    play(Place(tmp_path), *range(901, 912), 962, 963)
    assert "--standalone" in run(Place(tmp_path), "kafka-storage.sh format -h")


def test_the_cases_of_one_node(place: Place) -> None:
    seed(place.bootstrap)
    copy_recorded_topics(place.bootstrap)
    play(place, *range(912, 930), 931, 932, *range(934, 962))
    play(place, 930, 933, on_copy=True)
    for topic, decoder in [("consumer_offsets", "offsets"), ("transaction_state", "transaction-log")]:
        log = next(place.cluster.data.rglob(f"__{topic}-0/*.log"))
        dump = run(Place(place.folder), f"kafka-dump-log.sh --files {log} --{decoder}-decoder")
        assert 'payload: {"version"' in dump and "skipping" not in dump


@pytest.mark.slow
def test_the_cases_of_the_performance_tools(place: Place) -> None:
    play(place, 781, *range(783, 800), *range(820, 840))
    for group in re.findall(r"(?m)^[a-z]\S+", RECORDED[900].stdout):
        line = run(
            place, f"kafka-consumer-perf-test.sh --topic perf --messages 1024 --hide-header --group {group}"
        )
        assert line.split(", ")[2:5:2] == ["1.0000", "1024"]
    play(place, 900, *range(800, 808))
    detailed = "--num-records 3 --show-detailed-stats --reporting-interval 0 --hide-header"
    lines = run(place, f"kafka-consumer-perf-test.sh --topic perf {detailed}").splitlines()
    assert [line.split(", ")[4] for line in lines] == ["1", "2", "3"]


@pytest.mark.slow
def test_the_cases_that_wait(place: Place) -> None:
    play(place, 755, 782, 808)


def test_members_of_groups_format_records_too(place: Place) -> None:
    seed(place.bootstrap)
    play(place, 934)
    share = "kafka-console-share-consumer.sh --group workers"
    for tool in (share, "kafka-console-consumer.sh --group g --from-beginning"):
        line = run(
            place, f"{tool} --topic stamped --max-messages 1 --formatter-property print.timestamp=true"
        )
        assert line.startswith("LogAppendTime:")
    longs = f"{share} --topic longs --value-deserializer {SERIALIZATION}.LongDeserializer --max-messages 3"
    assert "offset 2 of longs-0 has a null value" in run(place, longs, code=1)
    assert run(place, f"{longs} --reject-message-on-error") == "4\n"


def test_the_producers_store_what_they_report(place: Place) -> None:
    flags = "--payload-monotonic --warmup-records 2 --transaction-duration-ms 1 --reporting-interval 10"
    report = run(place, f"kafka-producer-perf-test.sh --topic t --num-records 9 --throughput 20 {flags}")
    assert " max latency.\n" in report
    read = "kafka-console-consumer.sh --topic t --from-beginning --isolation-level read_committed"
    assert run(place, f"{read} --max-messages 9").split() == list("012345678")

    words = [
        str(BINARY),
        "kafka-verifiable-producer.sh",
        "--topic",
        "v",
        "--bootstrap-server",
        place.bootstrap,
    ]
    with subprocess.Popen([*words, "--throughput", "1000"], stdout=subprocess.PIPE) as producer:
        assert producer.stdout
        lines = [producer.stdout.readline() for _ in range(3)]
        producer.send_signal(signal.SIGTERM)
        *events, totals = map(json.loads, [*lines, *producer.stdout])
    assert producer.returncode == 143
    assert totals["sent"] == sum("value" in event for event in events)
    assert run(place, "kafka-get-offsets.sh --topic v") == f"v:0:{totals['acked']}\n"


@pytest.mark.parametrize("tool", ["kafka-console-consumer.sh", "kafka-console-share-consumer.sh"])
def test_an_unknown_class_is_refused_with_the_reason(tmp_path: Path, tool: str) -> None:
    for flags in (
        "--formatter my.Own",
        "--value-deserializer my.Own",
        "--property print.key=true --key-deserializer my.Own",
        "--property print.headers=true --property headers.deserializer=my.Own",
    ):
        error = run(Place(tmp_path, dead="127.0.0.1:1"), f"{tool} --topic t {flags}", code=1)
        assert "my.Own" in error and "cannot load Java classes" in error


def test_the_quick_start_formats_a_directory_that_a_node_starts_from(tmp_path: Path) -> None:
    base = free_base()
    config = RECORDED[904].files["server.properties"].replace("=data", "=new/data")
    config = re.sub("21([45])00", lambda port: str(base + int(port[1])), config)
    (tmp_path / "server.properties").write_text(config)
    offline = Place(tmp_path)
    cluster_id = run(offline, "kafka-storage.sh random-uuid").strip()
    command = f"kafka-storage.sh format -t {cluster_id} -c server.properties"
    for flags, remedy in {
        "-s --add-scram SCRAM-SHA-256=[name=a,password=b]": "minikafka.initial.scram.credentials",
        f"--initial-controllers 1@localhost:9093:{cluster_id}": "controller.quorum.voters",
        "--no-initial-controllers": "a quorum of its own",
        "-s -t 'a b'": "random-uuid",
    }.items():
        assert remedy in run(offline, f"{command} {flags}", code=1)
    segment = tmp_path / "new/data/t-0/00000000000000000000.log"
    segment.parent.mkdir(parents=True)
    segment.touch()
    assert "holds logs" in run(offline, f"{command} --standalone", code=1)
    (tmp_path / "new").rename(tmp_path / "moved")
    run(offline, f"{command} --standalone")
    with node_process([BINARY.resolve(), "node", "--config", "server.properties"], cwd=tmp_path):
        found = run(offline, f"kafka-cluster.sh cluster-id --bootstrap-server 127.0.0.1:{base + 4}")
    assert found == f"Cluster ID: {cluster_id}\n"
