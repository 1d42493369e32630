"""A disk error at a segment roll stops the broker in an orderly way, even between pipelined writes."""

from clients import codec
from config_support import now
from stalled_writes import Pipeline, cluster_without_expiry

SEGMENT_MS = 60_000


def write(topic, acks, timestamp):
    data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": codec.batch(1, ts=timestamp)}]}]
    return {"TransactionalId": None, "Acks": acks, "TimeoutMs": 30_000, "TopicData": data}


def test_a_failed_roll_behind_a_waiting_write_causes_no_panic():
    with cluster_without_expiry(brokers=2) as c, Pipeline(c) as pipeline:
        c.create("t", [[1, 2]], segment_ms=SEGMENT_MS)
        c.create("healthy", [[1]])
        leader = c.brokers[1]
        # A directory has the name of the second segment.
        (leader.data / "t-0" / f"{1:020}.log").mkdir()

        # Behind a backlog, the last two writes are appended under one hold of the replica's lock.
        backlog = [write("healthy", 1, now())] * 40
        waiting = write("t", -1, now())
        rolling = write("t", -1, now() + 2 * SEGMENT_MS)
        frames = []
        pipeline.connection.raw = frames.append
        for request in [*backlog, waiting, rolling]:
            pipeline.connection.send("Produce", 8, request)
        pipeline.connection.s.sendall(b"".join(frames))

        leader.gone(30)
        log = leader.log()
        assert "panic" not in log
        assert "the log directory is offline and the broker has no other" in log
