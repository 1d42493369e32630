"""Nothing is deleted on default, missing or stale metadata."""

import shutil
import time

import cluster as lab
import confluent_kafka
import pytest
from clients import TOPIC, configure, produce_all, read_all
from config_support import Log
from metrics import Metrics

SMALL = ("--brokers", "1", "--controllers", "1")
EAGER = {"log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0}


def write_old(c, topic, **config):
    """Creates a topic with 100 records that are eight days old."""
    c.create(topic, [[1]], **config)
    producer = confluent_kafka.Producer({"bootstrap.servers": c.bootstrap})
    for n in range(100):
        producer.produce(topic, b"old", key=b"%d" % n, timestamp=int((time.time() - 8 * 86400) * 1000))
    assert producer.flush(30) == 0


def log_start(c, topic):
    return c.state(topic, 0, 1)["log_start_offset"]


def test_a_broker_that_starts_before_its_controller_deletes_nothing():
    with lab.Cluster(*SMALL, config=EAGER) as c:
        broker, controller = c.brokers[1], c.controllers[101]
        write_old(c, "forever", retention_ms=-1)
        write_old(c, "compacted", cleanup_policy="compact")
        write_old(c, "control", retention_ms=-1)
        broker.stop()
        controller.stop()
        broker.start()
        lab.eventually(
            "two failed registrations", lambda: any(e.get("attempt") == 2 for e in c.kinds(broker)), 30
        )
        broker.stop()
        assert (broker.data / ".kafka_cleanshutdown").exists(), "the logs are as clean as they were"
        broker.start()
        controller.start()
        broker.ready()
        configure(broker, TOPIC, "control", retention_ms=None)
        lab.eventually("retention has run", lambda: log_start(c, "control") == 100, 30)
        assert [len(read_all(c.bootstrap, topic)) for topic in ("forever", "compacted")] == [100, 100]


def test_retention_pauses_while_the_controllers_are_unreachable():
    with lab.Cluster(*SMALL, config=EAGER) as c:

        def silence():
            return Metrics(c.brokers[1])("minikafka_controller_silence_seconds")

        c.create("brief", [[1]], retention_ms=1)
        c.controllers[101].stop()
        lab.eventually("the lease has expired", lambda: silence() > 2.5, 30)
        assert produce_all(c.bootstrap, "brief", [b"a"]) == [(b"a", None, 0)]
        written = silence()
        lab.eventually("twenty retention intervals", lambda: silence() > written + 1, 30)
        assert log_start(c, "brief") == 0
        c.controllers[101].start()
        lab.eventually("retention has resumed", lambda: log_start(c, "brief") == 1, 30)


@pytest.mark.slow
def test_a_restarted_broker_refuses_a_controller_that_lost_its_data(tmp_path):
    with lab.Cluster(*SMALL) as c:
        broker, controller = c.brokers[1], c.controllers[101]
        write_old(c, "kept", retention_ms=-1)
        broker.kill()
        controller.stop()
        shutil.move(controller.data, tmp_path / "backup")
        controller.data.mkdir()
        controller.start()
        # Each attempt adds a registration, until the wrong history is longer than the right one.
        for _ in range(5):
            broker.start()
            assert broker.gone(60) != 0
        assert "the metadata went backwards" in broker.log()
        assert not list(broker.data.glob("*-stray"))
        controller.stop()
        shutil.rmtree(controller.data)
        shutil.move(tmp_path / "backup", controller.data)
        controller.start()
        broker.start()
        broker.ready()
        assert len(read_all(c.bootstrap, "kept", count=100)) == 100


def test_a_retention_check_that_waited_for_metadata_leaves_out_newer_logs():
    with lab.Cluster(*SMALL, config={"log.initial.task.delay.ms": 0}) as c:
        broker = c.brokers[1]
        write_old(c, "found")
        broker.stop()
        broker.start()
        broker.ready()
        created = Log(c)
        created.append(age=8 * 86_400_000)

        lab.eventually("the first check has run", lambda: log_start(c, "found") == 100, 30)
        broker.stop()
        assert f"{created.name}-0] Deleting segment" not in broker.log()
