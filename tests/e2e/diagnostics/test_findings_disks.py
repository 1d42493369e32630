"""`explain` and the metrics show what a broker's disk is behind with, and what lies on it unused."""

import shutil
import signal
import time

import pytest
from clients import Raw, ask
from cluster import Cluster, eventually
from disk_faults import failing_calls, segment
from findings import await_listed, await_no_problem, explain, one_node
from metrics import Metrics
from runner import minikafka


def stray_metrics(node):
    metrics = Metrics(node)
    return metrics("minikafka_log_stray_directories"), metrics("minikafka_log_stray_bytes")


def stray_findings(c):
    return [it for it in explain(c.bootstrap)["findings"] if it["code"] == "stray_directories"]


@pytest.mark.slow
def test_a_stray_directory_is_shown_until_the_operator_removes_it(topic):
    with Cluster("--brokers=2", "--controllers=1") as c:
        broker = c.brokers[2]
        c.create(topic, [[2]])
        eventually("a record is written", lambda: Raw(broker).produce(topic, b"x" * 5000)[0] == 0, 30)
        eventually("there is no stray", lambda: stray_metrics(broker) == (0, 0), 30)

        broker.stop()
        minikafka(f"topic delete {topic}", bootstrap=c.brokers[1].kafka)
        broker.start()
        broker.ready()
        [stray] = eventually("the log is set aside", lambda: list(broker.data.glob("*-stray")), 30)
        size = sum(file.stat().st_size for file in stray.iterdir())
        assert size > 5000
        eventually("the stray is counted", lambda: stray_metrics(broker) == (1, size), 30)

        broker.stop()
        broker.start()
        broker.ready()
        eventually("an earlier stray is counted", lambda: stray_metrics(broker) == (1, size), 30)
        await_no_problem(c.bootstrap)
        [finding] = stray_findings(c)
        assert finding["severity"] == "note"
        assert finding["seen"] == f"Broker 2 keeps 1 stray directory with {size} bytes: {stray}."
        assert str(stray) in minikafka("explain", bootstrap=c.bootstrap).stdout
        minikafka("health", bootstrap=c.bootstrap)
        # A drain waits until this lists nothing.
        assert ask(broker, "DescribeLogDirs", 5, {"Topics": None})["Results"][0]["Topics"] == []

        with failing_calls(broker, broker.data, "getdents64", "delay_enter=3600s") as calls:
            eventually("a listing hangs", lambda: "getdents64" in calls.read_text(), 30)
            assert stray_metrics(broker) == (1, size) and stray_findings(c) == [finding]

        shutil.rmtree(stray)
        eventually("the stray is gone", lambda: stray_metrics(broker) == (0, 0), 30)
        assert not stray_findings(c)


@pytest.mark.slow
def test_a_background_sync_that_does_not_end_is_a_backlog(topic):
    with one_node() as c:
        broker = c.brokers[1]
        c.create(topic, [[1]], segment_bytes=1 << 20)
        raw = Raw(broker)
        eventually("a record is written", lambda: raw.produce(topic, bytes(600_000))[0] == 0, 30)
        await_no_problem(c.bootstrap, topic)

        with failing_calls(broker, segment(broker, topic), "fsync,fdatasync", "delay_enter=3600s"):
            assert raw.produce(topic, bytes(600_000))[0] == 0
            eventually(
                "a sync waits", lambda: Metrics(broker)("minikafka_log_sync_backlog_partitions") == 1, 30
            )
            for subject in (topic, ""):
                await_listed(c.bootstrap, subject, "sync_backlog", "Broker 1", "1 partition", "power loss")
            assert Metrics(broker)("minikafka_log_sync_backlog_seconds") >= 30

            # A sleeping laptop's virtual machine looks like this. The disk has had no time meanwhile.
            broker.signal(signal.SIGSTOP)
            time.sleep(6)
            broker.signal(signal.SIGCONT)
            assert Metrics(broker)("minikafka_log_sync_backlog_seconds") < 30

        eventually("the sync ends", lambda: Metrics(broker)("minikafka_log_sync_backlog_partitions") == 0, 30)
        await_no_problem(c.bootstrap, topic)
