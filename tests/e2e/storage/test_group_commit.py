"""With flush.messages=1, writes share syncs and are acknowledged only after one has succeeded."""

import contextlib
import time

import pytest
from clients import Raw, produce_all
from config_support import Log, small_cluster
from disk_faults import failing_calls
from error_codes import ErrorCode


@pytest.fixture
def log():
    with small_cluster() as c:
        yield Log(c, {"flush.messages": 1})


def syncs_with(log, fault):
    return failing_calls(log.broker, log.directory / f"{0:020}.log", "fdatasync", fault)


@pytest.mark.parametrize("acks", [1, -1])
def test_concurrent_writes_share_a_sync(log, acks):
    with syncs_with(log, "delay_exit=300000") as trace:
        started = time.monotonic()
        log.append(acks=acks)
        assert time.monotonic() - started >= 0.3
        written = produce_all(log.cluster.bootstrap, log.name, [b"v"] * 100, acks=acks, batch_num_messages=1)
    assert [offset for _, _, offset in written] == list(range(1, 101))
    assert 2 <= trace.read_text().count("fdatasync(") <= 25


def test_a_failed_sync_acknowledges_nothing(log):
    with syncs_with(log, "error=EIO"), contextlib.closing(Raw(log.broker)) as raw:
        response = raw.produce(log.name, b"v", acks=1)
        assert response == "closed" or response[0] == ErrorCode.KAFKA_STORAGE_ERROR
        log.broker.gone()


def test_a_write_that_times_out_in_its_sync_says_so(log):
    with syncs_with(log, "delay_enter=3600s"), contextlib.closing(Raw(log.broker)) as raw:
        code, _, message = raw.produce(log.name, b"v", timeout=200)
    assert code == ErrorCode.REQUEST_TIMED_OUT
    assert "the leader's sync (flush.messages)" in message
