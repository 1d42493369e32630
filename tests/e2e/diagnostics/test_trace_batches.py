"""Several batches of one partition under one trace id."""

from confluent_kafka import Producer
from stalled_writes import cluster_without_expiry
from waiting import eventually

TRACE = "ab" * 16


def test_a_follower_that_acknowledged_the_first_batch_is_named_for_the_second():
    with cluster_without_expiry() as c:
        c.create("t", [[1, 2, 3]])
        leader = c.brokers[1]
        producer = Producer({"bootstrap.servers": leader.kafka, "acks": 1})

        def write():
            producer.produce("t", b"x", partition=0, headers={"traceparent": f"00-{TRACE}-{'cd' * 8}-01"})
            assert producer.flush(20) == 0

        def trace():
            return leader.get(f"/v1/trace?id={TRACE}", timeout=10)

        write()
        eventually("the first batch is complete", lambda: trace()["complete"], 20)
        c.brokers[3].pause()
        write()

        first, second = trace()["end"]
        assert first == "t-0 offset 0 is committed."
        assert second.startswith("t-0 offset 1 is not committed") and "broker 3" in second
