"""The lab chapter on real processes, three nodes that are broker and controller at once, with short timers: its seven pieces of evidence with both
stock Python clients, and its exercises."""
import os, subprocess

import clients
import evidence
import pytest
from clients import TOPIC, configure
from cluster import BINARY, LAB, Cluster, eventually

SESSION = LAB["broker.session.timeout.ms"] / 1000


class Processes(evidence.Lab):
    soonest, latest, request, delivery = SESSION - 2 * LAB["broker.heartbeat.interval.ms"] / 1000, SESSION * 9 / 8 + 10, 1, 3

    def __init__(self, cluster):
        self.brokers = cluster.brokers
        self.outside = self.inside = self.brokers[1].kafka

    def run(self, tool, *words, check=True):
        command = [BINARY, *words] if tool == "minikafka" else [BINARY, tool, *words]
        ran = subprocess.run(command, env={**os.environ, "MINIKAFKA_BOOTSTRAP": self.inside}, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                             stderr=subprocess.STDOUT, text=True, timeout=60)
        assert ran.returncode == 0 or not check, ran.stdout
        return ran.stdout

    def take(self, way, *brokers):
        for broker in brokers:
            {"stop": self.brokers[broker].stop, "kill": self.brokers[broker].kill, "pause": self.brokers[broker].pause}[way]()

    def back(self, way, *brokers):
        for broker in brokers:
            self.brokers[broker].go_on() if way == "pause" else self.brokers[broker].start()


@pytest.fixture
def lab():
    with Cluster("--combined", config={"min.insync.replicas": 2}, timers=LAB) as cluster:
        processes = Processes(cluster)
        processes.create()
        yield processes


def test_one_to_seven(lab):
    evidence.one_to_seven(lab)


def test_min_isr_raised_under_load(lab):
    """The exercise "active break": writes flow, the minimum is raised, one broker stops, and every new write hears 19 until it is lowered."""
    lab.whole("orders-05")
    load = clients.Writer(lab.brokers[1], "orders-05", timeout=3000)
    eventually("writes succeed", lambda: load.codes().count(0) > 10, 10)
    assert configure(lab.brokers[2], TOPIC, "orders-05", min_insync_replicas=3) == (0, None)
    before = load.codes().count(0)
    eventually("writes go on, the ISR being full", lambda: load.codes().count(0) > before + 10, 10)
    lab.both_hear("ok", "orders-05")
    lab.take("stop", 3)
    eventually("writes are refused", lambda: load.codes()[-1] == 19, lab.latest)
    lab.both_hear("19", "orders-05")
    # The chapter's first task: the same command succeeds as soon as the minimum is 2 again.
    lab.cli("configs", "--alter", "--entity-type", "topics", "--entity-name", "orders-05", "--add-config", "min.insync.replicas=2")
    eventually("writes succeed again", lambda: load.codes()[-1] == 0, 10)
    lab.both_hear("ok", "orders-05")
    load.end()
    # The write that was in flight when the third one left is in the log, and hears that it was not committed in time.
    assert {0, 19} <= set(load.codes()) <= {0, 7, 19} and load.codes().count(7) <= 1, load.codes()
    lab.back("stop", 3)
