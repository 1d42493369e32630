"""Each mode of each topic key changes what the broker does, at every level at which it can be set."""

import pytest
from clients import BROKER, TOPIC, read_all
from config_support import HOUR, Log, covers, restart, small_cluster, wait
from error_codes import ErrorCode
from topic_config_cases import CASES, CODECS, RECOVERY_POINTS, TEXT, segments

QUICK_TASKS = {"log.retention.check.interval.ms": 20, "log.flush.offset.checkpoint.interval.ms": 30}
QUICK_FLUSH = {"log.flush.scheduler.interval.ms": 20, "log.flush.interval.ms": HOUR}


@pytest.fixture(scope="module")
def c():
    with small_cluster(QUICK_TASKS | QUICK_FLUSH) as running:
        yield running


each_case = pytest.mark.parametrize("case", CASES, ids=lambda case: case.key)


@covers(*(case.key for case in CASES))
@each_case
def test_set_at_creation(c, case):
    for value, expected in case.modes.items():
        case.check(Log(c, case.needs | {case.key: value}), expected, value)


@each_case
@pytest.mark.parametrize("level", ["topic", "broker", "cluster"])
def test_set_and_deleted_on_an_open_log(c, case, level):
    def alter(log, value):
        if level == "topic":
            log.alter(TOPIC, log.name, {case.key: value})
        else:
            log.alter(BROKER, "1" if level == "broker" else "", {case.broker_key: value})

    value, expected = next(iter(case.modes.items()))
    assert expected != case.default
    changed, reverted = Log(c, case.needs), Log(c, case.needs)
    try:
        alter(changed, value)
        alter(reverted, value)
        case.check(changed, expected, value)
    finally:
        alter(reverted, None)
    case.check(reverted, case.default, "deleted")


@pytest.fixture
def restartable():
    with small_cluster(QUICK_TASKS) as running:
        yield running


@covers(
    *(case.broker_key for case in CASES),
    *(key for case in CASES for config, _ in case.synonyms for key in config),
)
@each_case
def test_static_broker_default(restartable, case):
    value, observation = next(iter(case.modes.items()))
    for config, expected in [({case.broker_key: value}, observation), *case.synonyms]:
        restart(restartable.brokers[1], QUICK_FLUSH | config)
        case.check(Log(restartable, case.needs), expected, config)


def test_each_level_overrides_the_next(restartable):
    restart(restartable.brokers[1], {"compression.type": "gzip"})
    log = Log(restartable)
    levels = [(BROKER, ""), (BROKER, "1"), (TOPIC, log.name)]
    for level, value in zip(levels + levels[::-1], ["snappy", "lz4", "producer", None, None, None]):
        log.alter(*level, {"compression.type": value})
        log.append(codec=CODECS.index("zstd"))
    stored = [CODECS[batch["attributes"] & 7] for batch in log.batches()]
    assert stored == ["snappy", "lz4", "zstd", "lz4", "snappy", "gzip"]


@covers("log.flush.scheduler.interval.ms")
@pytest.mark.parametrize(
    ("broker", "topic_config"), [({}, {"flush.ms": 1}), ({"log.flush.scheduler.interval.ms": 20}, {})]
)
def test_either_flush_interval_works_alone(restartable, broker, topic_config):
    restart(restartable.brokers[1], broker)
    log = Log(restartable, topic_config)
    log.append()
    wait("the log is synced", lambda: log.checkpoint(RECOVERY_POINTS) == 1)


def test_internal_segment_bytes_overrides_segment_bytes(c):
    log = Log(c, {"internal.segment.bytes": 100, "segment.bytes": 1 << 20})
    log.append()
    log.append()
    assert segments(log) == 2


@pytest.mark.parametrize("target", CODECS)
def test_librdkafka_reads_recompressed_batches(c, target):
    log = Log(c, {"compression.type": target})
    # The last value spans several lz4 and snappy blocks.
    sent = [*((number, TEXT) for number in range(len(CODECS))), (0, TEXT * 8)]
    for number, value in sent:
        log.append(codec=number, value=value)
    assert [value for _, value in read_all(c.bootstrap, log.name)] == [value for _, value in sent]


def test_stored_records_above_the_decompression_limit_are_copied_recovered_and_compacted():
    with small_cluster({"log.cleaner.backoff.ms": 20}, brokers=2) as c:
        log = Log(c, {"internal.segment.bytes": 150, "min.insync.replicas": 1}, replicas=(1, 2))
        c.brokers[2].stop()
        for value in (b"a", b"b", b"c"):
            log.append(value=value * 2000, codec=1)
        compact = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}
        log.alter(TOPIC, log.name, {"max.decompressed.message.bytes": 100} | compact)
        assert log.produce(value=bytes(2000), codec=1) == ErrorCode.INVALID_RECORD

        log.broker.kill()
        c.heal()
        wait("the first record is compacted away", lambda: read_all(c.bootstrap, log.name)[0][0] > 0)
        assert read_all(c.bootstrap, log.name)[-1] == (2, b"c" * 2000)
