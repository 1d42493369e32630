import sys
from pathlib import Path


def test_a_rejected_write_is_not_lost(kafka_cluster):
    kafka_cluster.create_topics("in", "out")
    kafka_cluster.spawn([sys.executable, Path(__file__).with_name("app.py")])
    kafka_cluster.wait_stable("billing")
    rule = kafka_cluster.fail("produce", topic="out", error="INVALID_RECORD", count=1)
    kafka_cluster.produce("in", ["a", "b", "c"])
    rule.wait()
    kafka_cluster.wait_no_lag("billing")
    assert {record.value for record in kafka_cluster.consume("out")} == {"a", "b", "c"}
