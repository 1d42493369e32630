"""The modes of each topic key, with the observation that shows each mode's effect."""

import random
from collections.abc import Callable
from dataclasses import dataclass, field

from config_support import DAY, HOUR, MINUTE, Log, now, wait
from error_codes import ErrorCode
from metrics import Metrics

RECOVERY_POINTS = "recovery-point-offset-checkpoint"
CODECS = ["uncompressed", "gzip", "snappy", "lz4", "zstd"]
TEXT = b" ".join(b"word%d" % n for n in random.Random(1).choices(range(300), k=5000))


# To see that a background task leaves a log alone, these wait until it has acted twice on a control log.


def await_retention(c, and_file_removal=False):
    control = Log(c, {"cleanup.policy": "delete", "retention.ms": 1, "file.delete.delay.ms": 0})
    for end in (1, 2):
        control.append(age=MINUTE)
        wait("retention has run", lambda end=end: control.state()["log_start_offset"] == end)
        if and_file_removal and end == 1:
            wait("deleted files are removed", lambda: not has_first_segment(control))
    control.delete()


def await_flush(c):
    control = Log(c, {"flush.ms": 0})
    for end in (1, 2):
        control.append()
        wait("the control log is synced", lambda end=end: control.checkpoint(RECOVERY_POINTS) == end)
    control.delete()


def has_first_segment(log):
    return any(log.directory.glob(f"{0:020}.log*"))


def segments(log):
    return Metrics(log.broker)("kafka_log_log_numlogsegments", topic=log.name)


# Each of these uses a new log and returns what it observed.


def stored_codecs(log):
    for number in range(len(CODECS)):
        log.append(codec=number)
    return [CODECS[batch["attributes"] & 7] for batch in log.batches()]


def compression_against_default_level(log):
    name = "gzip" if stored_codecs(log)[0] == "gzip" else "zstd"
    levels = {"compression.gzip.level": -1, "compression.zstd.level": 3}
    control = Log(log.cluster, {"compression.type": name, **levels})

    def stored_size(log):
        file = log.directory / f"{0:020}.log"
        before = file.stat().st_size
        log.append(value=TEXT)
        return file.stat().st_size - before

    difference = stored_size(log) - stored_size(control)
    control.delete()
    return "larger" if difference > 0 else "smaller" if difference < 0 else "same"


def deleted_segments(log):
    """Of five segments of about 1070 bytes each."""
    for age in (10 * DAY, 2 * HOUR, 5 * MINUTE, 1000, -30 * MINUTE):
        log.append(age=age, value=b"x" * 1000)
    await_retention(log.cluster)
    return log.state()["log_start_offset"]


def cleanup(log):
    return deleted_segments(log), log.produce(key=None)


def keeps_deleted_files(log):
    assert deleted_segments(log) == 1
    await_retention(log.cluster, and_file_removal=True)
    return has_first_segment(log)


def synced_of_three(log):
    log.append(records=3)
    await_flush(log.cluster)
    return log.checkpoint(RECOVERY_POINTS)


def index_entries(log):
    for _ in range(6):
        log.append(age=10 * DAY, value=b"x" * 100)
    log.append()  # Rolls the log, which trims the index.
    return (log.directory / f"{0:020}.index").stat().st_size // 8


def size_errors(log):
    return [log.produce(value=b"x" * size) for size in (10, 1000)]


def compressed_size_errors(log):
    return [log.produce(value=b"x" * size, codec=1) for size in (10, 1000)]


def timestamp_errors(*ages):
    return lambda log: [log.produce(age=age) for age in ages]


def keeps_timestamp(log):
    sent = now() - HOUR
    log.append(ts=sent)
    return log.batches()[0]["maxTs"] == sent


def reserves_space(log):
    log.append(age=10 * DAY)
    log.append()  # Rolls the log: the setting applies to new segments.
    return (log.directory / f"{1:020}.log").stat().st_blocks * 512 >= 1 << 20


def segments_after_1200_kb(log):
    for _ in range(3):
        log.append(codec=1, value=b"x" * 400_000)
    return segments(log)


def rolls_at(*times):
    def rolls(log):
        start = now() - DAY
        for time in (0, *times):
            log.append(ts=start + time)
        return segments(log) > 1

    return rolls


@dataclass
class Case:
    key: str
    broker_key: str
    observe: Callable
    default: object
    # The observation for each value. The first differs from the default.
    modes: dict
    # Other topic settings that the observation needs.
    needs: dict = field(default_factory=dict)
    # Static broker settings in other units, each with its observation.
    synonyms: list = field(default_factory=list)

    def check(self, log, expected, setting):
        observed = self.observe(log)
        assert observed == expected, f"{setting}: observed {observed!r}, expected {expected!r}"
        log.delete()


ROLL_ALWAYS, KEEP = {"segment.ms": 1}, {"retention.ms": -1}
# fmt: off
CASES = [
    Case("cleanup.policy", "log.cleanup.policy", cleanup, (1, 0),
         {"compact": (0, ErrorCode.INVALID_RECORD), " compact , delete": (1, ErrorCode.INVALID_RECORD),
          "delete": (1, 0), "": (0, 0)}, ROLL_ALWAYS, [({"log.cleanup.policy": ""}, (0, 0))]),
    Case("compression.type", "compression.type", stored_codecs, CODECS,
         {name: [name.strip()] * 5 for name in [*CODECS, " gzip "]} | {"producer": CODECS}),
    Case("compression.gzip.level", "compression.gzip.level", compression_against_default_level, "same",
         {1: "larger", -1: "same"}, {"compression.type": "gzip"}),
    Case("compression.zstd.level", "compression.zstd.level", compression_against_default_level, "same",
         {-131072: "larger", 16: "smaller", 0: "same"}, {"compression.type": "zstd"}),
    Case("file.delete.delay.ms", "log.segment.delete.delay.ms", keeps_deleted_files, True,
         {0: False}, ROLL_ALWAYS),
    Case("flush.messages", "log.flush.interval.messages", synced_of_three, 0, {3: 3, 4: 0}),
    Case("flush.ms", "log.flush.interval.ms", synced_of_three, 0, {0: 3, DAY: 0}),
    Case("index.interval.bytes", "log.index.interval.bytes", index_entries, 0, {0: 5, 300: 2}, KEEP),
    Case("max.decompressed.message.bytes", "max.decompressed.message.bytes", compressed_size_errors, [0, 0],
         {500: [0, ErrorCode.INVALID_RECORD], 1: [ErrorCode.INVALID_RECORD] * 2}),
    Case("max.message.bytes", "message.max.bytes", size_errors, [0, 0],
         {" +500 ": [0, ErrorCode.MESSAGE_TOO_LARGE], 0: [ErrorCode.MESSAGE_TOO_LARGE] * 2}),
    Case("message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms",
         timestamp_errors(-10 * MINUTE, -2 * HOUR), [0, ErrorCode.INVALID_TIMESTAMP],
         {0: [ErrorCode.INVALID_TIMESTAMP] * 2, DAY: [0, 0]}),
    Case("message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms",
         timestamp_errors(MINUTE, 2 * HOUR), [0, 0],
         {0: [ErrorCode.INVALID_TIMESTAMP] * 2, HOUR: [0, ErrorCode.INVALID_TIMESTAMP]}),
    Case("message.timestamp.type", "log.message.timestamp.type", keeps_timestamp, True,
         {"LogAppendTime": False, " LogAppendTime ": False, "CreateTime": True}),
    Case("preallocate", "log.preallocate", reserves_space, False,
         {" TRUE": True, "true": True, "false": False}, KEEP | {"segment.bytes": 1 << 20}),
    Case("retention.bytes", "log.retention.bytes", deleted_segments, 0,
         {2000: 3, 0: 5, -1: 0}, KEEP | ROLL_ALWAYS),
    Case("retention.ms", "log.retention.ms", deleted_segments, 1, {-1: 0, HOUR: 2, 0: 4}, ROLL_ALWAYS,
         [({"log.retention.hours": 1}, 2),
          ({"log.retention.hours": -1}, 0),
          ({"log.retention.hours": 1, "log.retention.minutes": 2}, 3),
          ({"log.retention.minutes": -1, "log.retention.ms": HOUR}, 2)]),
    Case("segment.bytes", "log.segment.bytes", segments_after_1200_kb, 1,
         {1 << 20: 2}, {"compression.type": "uncompressed"}),
    Case("segment.index.bytes", "log.index.size.max.bytes", rolls_at(1, 2, 3, 4), False,
         {24: True, 4: True, 1000: False}, {"index.interval.bytes": 0}),
    Case("segment.jitter.ms", "log.roll.jitter.ms", rolls_at(20 * HOUR), False,
         {20 * HOUR: True, 0: False}, {"segment.ms": 20 * HOUR}, [({"log.roll.jitter.hours": 20}, True)]),
    Case("segment.ms", "log.roll.ms", rolls_at(2 * HOUR), False, {HOUR: True, 3 * HOUR: False}, {},
         [({"log.roll.hours": 1}, True), ({"log.roll.hours": 3, "log.roll.ms": -1}, False)]),
]
# fmt: on
