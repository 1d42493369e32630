"""The differences from Kafka are as documented, and do not harm stock clients. See tests/oracle/departures."""

import contextlib
import json
import re

import departure_cases
import pytest
from clients import TOPIC, Confluent, KafkaPython, ask, read_all
from cluster import ROOT, Cluster, eventually
from config_support import Log, create_topic, small_cluster
from confluent_kafka.admin import AdminClient, NewTopic
from standalone import Standalone

# Our results where they are not Kafka's.
DIFFERENCES = {
    "null_records": "INVALID_RECORD",
    "partition_twice": ["INVALID_RECORD", []],
    "inner_offsets": ["INVALID_RECORD", []],
    "limit_inside_a_batch": 70,
    "long_config_value": "INVALID_CONFIG",
    "offsets_topic_grows": "INVALID_PARTITIONS",
    "named_twice": [1, 1, 1],
    "init_with_an_old_epoch": ["PRODUCER_FENCED", "NONE"],
    "restart": {
        "InitProducerId": "NONE",
        "batches": ["NONE", "NONE"],
        "writes without the directory": False,
        "serves damage": False,
    },
    "limit_below_a_stored_record": ["INVALID_RECORD", "NONE", "NONE"],
}
LONG_SESSION = {"broker.session.timeout.ms": 600_000, "broker.heartbeat.interval.ms": 50}


def test_one_node_differs_from_kafka_only_as_listed(tmp_path):
    kafka = json.loads(departure_cases.RECORDED.read_text())
    ours = departure_cases.run(departure_cases.minikafka, tmp_path)
    assert {case: ours[case] for case in kafka if ours[case] != kafka[case]} == DIFFERENCES


def test_the_first_client_of_a_starting_broker_can_create_a_topic(tmp_path):
    with Standalone(tmp_path) as c:
        controller, broker = c.add("controller"), c.add("broker")
        broker.stop()
        # Lengthens the time between the opening of the port and the unfencing.
        controller.post(
            "/v1/faults", {"kind": "heartbeats", "action": "delay", "delay_ms": 200, "for_ms": 600_000}
        )
        broker.start()
        metadata = eventually("the port is open", c.metadata, 60, every=0.001)
        assert [it["NodeId"] for it in metadata["Brokers"]] == [broker.id]
        assert create_topic(broker, "first", {})["ErrorCode"] == 0


def test_admin_clients_get_past_a_dead_broker_that_is_not_yet_fenced():
    def is_served():
        admin = AdminClient({"bootstrap.servers": c.brokers[2].kafka, "log_level": 0})
        [created] = admin.create_topics([NewTopic("t", 1)], validate_only=True, request_timeout=1).values()
        return not created.exception()

    with Cluster("--controllers=1", timers=LONG_SESSION) as c:
        c.brokers[1].kill()
        eventually("an admin request succeeds", is_served, 30)


@pytest.mark.parametrize(("client", "failures"), [(Confluent, 0), (KafkaPython, 1)])
def test_a_producer_goes_on_after_giving_up_its_refused_first_batch(client, failures):
    """It fares as after giving up a later batch, where Kafka's rule applies. kafka-python leaves a gap in its
    sequence, and starts afresh only after the error for that."""
    with small_cluster(brokers=2) as c:
        log, acknowledged = Log(c, replicas=(1, 2)), []
        c.brokers[2].stop()
        eventually("the ISR shrinks", lambda: log.state()["isr"] == [1], 30)
        producer = client(log.broker.kafka, log.name, 0, 20, 30, enable_idempotence=True, retries=1)
        with contextlib.closing(producer) as write:
            for values in ([b"a", b"b"], [b"c", b"d"]):
                log.alter(TOPIC, log.name, {"min.insync.replicas": 2})
                assert "19" in write(b"given up")
                log.alter(TOPIC, log.name, {"min.insync.replicas": 1})
                assert [it for it in values if write(it) == "ok"] == values[failures:]
                acknowledged += values[failures:]
        assert read_all(log.broker.kafka, log.name) == list(enumerate(acknowledged))


def test_a_fetch_with_a_followers_id_commits_nothing():
    with Cluster("--controllers=1", "--brokers=2", timers=LONG_SESSION) as c:
        log = Log(c, {"min.insync.replicas": 2}, replicas=(1, 2))
        c.brokers[2].kill()
        log.append()
        topics = [{"Topic": log.name, "Partitions": [{"FetchOffset": 1, "PartitionMaxBytes": 1000}]}]
        response = ask(log.broker, "Fetch", 12, {"ReplicaId": 2, "SessionEpoch": -1, "Topics": topics})
        assert response["Responses"][0]["Partitions"][0]["ErrorCode"] == 0
        assert log.state()["high_watermark"] == 0


def test_the_first_producer_gets_an_id_without_a_controller() -> None:
    with Cluster("--controllers=1", "--brokers=1", timers=LONG_SESSION) as c:
        # The broker asked for its ids when it registered, so they precede this topic in the metadata log.
        log = Log(c)
        c.controllers[101].kill()
        request = {"TransactionalId": None, "ProducerId": -1, "ProducerEpoch": -1}
        assert ask(log.broker, "InitProducerId", 4, request)["ErrorCode"] == 0


def rows(file, start, end):
    """The cells of the tables between two headings, without their header rows."""
    text = (ROOT / file).read_text().split(start, 1)[1].split(end)[0]
    return [row.split(" | ") for row in re.findall(r"^\| (.*) \|\n(?!\|-)", text, re.MULTILINE)]


def test_every_difference_has_evidence_and_its_tests_exist():
    listed = rows("docs/reference/differences.md", "## Requests", "## Quotas")
    evidence = rows("tests/oracle/departures/README.md", "## Differences", "\n## ")
    assert [row[0] for row in evidence] == [row[0] for row in listed]
    for row in evidence:
        for file, test in re.findall(r"`([\w/-]+\.(?:py|rs|txt))(?:::(\w+))?`", row[2]):
            (path,) = ROOT.glob(file if "/" in file else f"tests/e2e/**/{file}")
            assert test in path.read_text(), row
