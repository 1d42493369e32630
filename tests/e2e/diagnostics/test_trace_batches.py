"""Traces with several batches under one id, with refused batches, and with nodes that do not respond."""

import secrets

import pytest
from clients import ask, codec, elect
from cluster import Cluster
from config_support import now
from confluent_kafka import Producer
from lab_client import Lab
from runner import minikafka
from stalled_writes import cluster_without_expiry, move
from waiting import eventually

TRACE = "ab" * 16
ELECTION_NOT_NEEDED = 84


def parent(trace):
    return f"00-{trace}-{'cd' * 8}-01"


def write(broker, acks=1):
    producer = Producer({"bootstrap.servers": broker.kafka, "acks": acks})
    producer.produce("t", b"x", partition=0, headers={"traceparent": parent(TRACE)})
    assert producer.flush(20) == 0


def send(broker, trace, topic="t", acks=-1, transactional_id=None, value=b"v", **batch):
    """Sends one traced batch without retries, and returns the error code."""
    record = codec.record(0, value, headers=[(b"traceparent", parent(trace).encode())])
    records = codec.batch([record], **{"ts": now(), **batch})
    data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": records}]}]
    request = {"TransactionalId": transactional_id, "Acks": acks, "TimeoutMs": 20_000, "TopicData": data}
    return ask(broker, "Produce", 8, request)["Responses"][0]["PartitionResponses"][0]["ErrorCode"]


def trace_at(node, trace=TRACE):
    return node.get(f"/v1/trace?id={trace}", timeout=20)


def await_trace(node, condition, trace=TRACE):
    def check():
        found = trace_at(node, trace)
        assert condition(found), found
        return found

    return eventually("the trace", check, 30)


def is_complete(trace):
    return trace["complete"]


def test_after_a_leader_move_only_the_paused_follower_is_named():
    with cluster_without_expiry() as c:
        c.create("t", [[2, 1, 3]])
        write(c.brokers[2])
        await_trace(c.brokers[1], is_complete)
        move(c, "t", [1, 2, 3])
        eventually("broker 1 leads", lambda: elect(c.brokers[1], "t") == ELECTION_NOT_NEEDED, 30)

        c.brokers[3].pause()
        write(c.brokers[1])

        def has_only_one_lacking(trace):
            return [it["broker"] for it in trace["batches"][1]["lacking"]] == [3]

        trace = await_trace(c.brokers[1], has_only_one_lacking)
        assert [(it["offset"], it["progress"]) for it in trace["batches"]] == [
            (0, "committed"),
            (1, "uncommitted"),
        ]
        assert {"broker": 3} in trace["silent"] and not trace["complete"]
        assert {it["offset"] for it in trace["steps"] if it["step"] == "replicated"} == {0, 1}


def test_a_truncated_batch_is_not_committed_with_the_record_that_replaces_it():
    with cluster_without_expiry() as c:
        c.create("t", [[1, 2]])
        former = c.brokers[1]
        former.post("/v1/faults", {"kind": "replication", "action": "drop", "for_ms": 120_000})
        assert send(former, TRACE, acks=1) == 0

        move(c, "t", [2, 1])
        eventually("broker 2 leads", lambda: elect(former, "t") == ELECTION_NOT_NEEDED, 30)
        former.post("/v1/faults", {}, "DELETE")
        eventually("another record is stored", lambda: send(c.brokers[2], secrets.token_hex(16)) == 0, 60)
        eventually("broker 1 knows of its commit", lambda: c.state("t", 0, 1)["high_watermark"] > 0, 30)

        assert [it["progress"] for it in trace_at(former)["batches"]] == ["not_followed"]


def test_every_kind_of_refusal_is_in_the_trace():
    with cluster_without_expiry() as c:
        c.create("t", [[1, 2]], max_message_bytes=1000)
        transactional = {"transactional_id": "x", "pid": 7, "pepoch": 0, "seq": 0, "attrs": 0x10}
        refusals = [
            ("MESSAGE_TOO_LARGE", 1, {"value": b"x" * 2000}),
            ("INVALID_TIMESTAMP", 1, {"ts": now() + 10**9}),
            ("INVALID_REQUIRED_ACKS", 1, {"acks": 2}),
            ("UNKNOWN_TOPIC_OR_PARTITION", 1, {"topic": "missing"}),
            ("TRANSACTIONAL_ID_AUTHORIZATION_FAILED", 1, transactional | {"transactional_id": None}),
            # The transaction's verification fails, because there is no coordinator yet.
            ("NOT_ENOUGH_REPLICAS", 1, transactional),
            ("NOT_LEADER_OR_FOLLOWER", 2, {}),
            ("NOT_LEADER_OR_FOLLOWER", 3, {}),
        ]
        for error, broker, request in refusals:
            trace = secrets.token_hex(16)
            assert send(c.brokers[broker], trace, **request) != 0, error

            found = await_trace(c.brokers[1], is_complete, trace)
            assert [it["step"] for it in found["steps"]] == ["received", "refused"], found
            assert [(it["outcome"], it["broker"], it["error"]) for it in found["batches"]] == [
                ("refused", broker, error)
            ]

        assert send(c.brokers[1], TRACE, value=b"x" * 2000) != 0
        assert send(c.brokers[1], TRACE) == 0
        found = await_trace(c.brokers[1], is_complete)
        assert [it["outcome"] for it in found["batches"]] == ["refused", "appended"]


def test_an_injected_error_is_a_refusal():
    with Cluster("--lab", "--combined", "--brokers=1", "--controllers=1") as c:
        c.create("t", [[1]])
        environment = {"MINIKAFKA_BOOTSTRAP": c.bootstrap, "MINIKAFKA_UI": Lab.of(c).url}
        minikafka("lab fail produce --topic t --error NOT_ENOUGH_REPLICAS", env=environment)

        assert send(c.brokers[1], TRACE) != 0
        (batch,) = await_trace(c.brokers[1], is_complete)["batches"]
        assert (batch["outcome"], batch["error"]) == ("refused", "NOT_ENOUGH_REPLICAS")


@pytest.mark.slow
@pytest.mark.upgrade
def test_a_trace_crosses_releases_in_both_directions(previous):
    with Cluster("--brokers=2", "--controllers=1", binary=previous) as c:
        old, new = c.brokers[1], c.brokers[2]
        new.stop()
        new.start()
        new.ready()
        c.create("led-by-old", [[1, 2]])
        c.create("led-by-new", [[2, 1]])

        def has_both_brokers(trace):
            return {it["node"] for it in trace["steps"]} >= {"broker 1", "broker 2"}

        assert send(new, TRACE, "led-by-new") == 0
        await_trace(old, has_both_brokers)
        await_trace(new, lambda trace: has_both_brokers(trace) and trace["complete"])

        other = secrets.token_hex(16)
        assert send(old, other, "led-by-old") == 0
        await_trace(old, has_both_brokers, other)
        await_trace(new, lambda trace: has_both_brokers(trace) and trace["complete"], other)

        printed = minikafka("produce led-by-old --trace -o json", bootstrap=old.kafka, stdin="x\n").stdout
        assert '"progress":"committed"' in printed
