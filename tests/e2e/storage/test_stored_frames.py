"""Producers may not send lz4 frames that Kafka refuses, but a log that already holds one keeps working."""

import pytest
from clients import TOPIC, codec, read_all, reassign
from compressed_cases import LZ4, VALUE, lz4_cases
from config_support import Log, small_cluster, wait
from damaged_logs import contents, segments, start

UNKNOWN_SERVER_ERROR = -1
# The records of the frames must be old enough to be compacted.
AGE_MS = 10_000


@pytest.mark.mostly_slow
@pytest.mark.parametrize("variant", ["linked blocks", "no end mark", "the legacy format"])
def test_a_refused_frame_that_is_stored_opens_replicates_and_compacts(variant):
    with small_cluster({"log.cleaner.backoff.ms": 20}, brokers=2) as c:
        log = Log(c)
        frame = {"records": 2, "codec": LZ4, "payload": lz4_cases()[variant]}
        assert log.produce(**frame) == UNKNOWN_SERVER_ERROR

        # Puts the frame in the place of two accepted records, as a release up to 0.7.0 would have stored it.
        log.append(records=2, age=AGE_MS)
        [accepted] = log.batches()
        stored = codec.batch(epoch=accepted["leaderEpoch"], ts=accepted["baseTs"], **frame)
        log.broker.stop()
        [segment] = segments(log.directory)
        segment.write_bytes(stored)
        (log.broker.data / ".kafka_cleanshutdown").unlink()
        start(log.broker)

        wait("the replica is added", lambda: reassign(log.broker, log.name, [1, 2]) == 0)
        wait("it is in sync", lambda: c.partition(log.name)["isr"] == [1, 2])
        directories = [node.data / log.directory.name for node in c.brokers.values()]
        assert [contents(it) for it in directories] == [stored, stored]

        log.alter(TOPIC, log.name, {"cleanup.policy": "compact", "max.compaction.lag.ms": 1})
        log.append(acks=-1, key=b"a", value=b"new", age=AGE_MS // 2)
        wait(
            "both have rewritten the batch",
            lambda: all(frame["payload"] not in contents(it) for it in directories),
        )
        assert read_all(c.bootstrap, log.name) == [(1, VALUE), (2, b"new")]
