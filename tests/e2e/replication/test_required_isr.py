"""A running producer with `require.min.insync.replicas=2` gets no single copy acknowledged."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import BINARY, Cluster, eventually
from runner import minikafka
from stalled_writes import log_end

pytestmark = pytest.mark.short_timers

TIMERS = {"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 300}
LAYOUT = ("--brokers=2", "--controllers=1")


def start_producer(c, *flags):
    """Returns a producer that has looked the topic up, and whose first record is acknowledged."""
    c.create("t", [[1, 2]], min_insync_replicas=2)
    command = [BINARY, "produce", "t", "-v", "-b", c.brokers[1].kafka, "-X", "require.min.insync.replicas=2"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    producer = subprocess.Popen([*command, *flags], text=True, bufsize=1, **pipes)
    producer.stdin.write("first\n")
    assert "offset 0" in producer.stdout.readline()
    return producer


def lower_minimum(c):
    minikafka("configs set t min.insync.replicas=1", bootstrap=c.brokers[1].kafka)
    eventually(
        "the leader accepts single copies",
        lambda: minikafka("produce t -X retries=0", stdin="other\n", bootstrap=c.brokers[1].kafka),
        30,
    )


@pytest.mark.parametrize("retries", [0, 1000])
def test_a_write_after_the_minimum_was_lowered_is_refused(retries):
    with Cluster(*LAYOUT, timers=TIMERS) as c:
        producer = start_producer(c, "-X", f"retries={retries}")
        c.brokers[2].stop()
        lower_minimum(c)

        printed, _ = producer.communicate("second\n", timeout=60)
        # The leader refuses the record, unless the producer has already seen the smaller ISR and does so itself.
        assert "1 record delivered" in printed and producer.returncode != 0, printed
        assert "require.min.insync.replicas=2" in printed, printed
        assert log_end(c, "t") == 2


def test_a_waiting_write_that_a_lower_minimum_commits_may_be_stored():
    with Cluster(*LAYOUT, timers=TIMERS) as c, ThreadPoolExecutor() as pool:
        producer = start_producer(c, "-X", "retries=0", "--timeout", "2m", "-X", "request.timeout.ms=100000")
        c.brokers[2].kill()
        result = pool.submit(producer.communicate, "second\n", timeout=150)
        eventually("the write is appended", lambda: log_end(c, "t") == 2, 30)
        minikafka("wait isr t 1", bootstrap=c.brokers[1].kafka)
        lower_minimum(c)

        printed, _ = result.result()
        assert "NOT_ENOUGH_REPLICAS_AFTER_APPEND" in printed and "may be stored" in printed, printed


@pytest.mark.slow
@pytest.mark.upgrade
def test_the_previous_release_accepts_the_requirement(previous):
    with Cluster(*LAYOUT, timers=TIMERS, binary=previous) as c:
        printed, _ = start_producer(c).communicate("second\n", timeout=60)
        assert "2 records delivered" in printed, printed
