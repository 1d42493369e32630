"""The controllers' majority is gone: metadata stands still, writes that need an ISR change time out and never hear 19; and everything comes back."""
import time

import clients
import pytest
from cluster import LAB, Cluster, eventually, probe

SESSION = LAB["broker.session.timeout.ms"] / 1000


def test_who_knows_no_metadata_lets_nobody_in(topic):
    """A broker that starts while the controllers have no majority would tell its clients that there are no topics: it refuses them, as Kafka's does."""
    with Cluster() as c:
        c.create(topic, [[1, 2, 3]])
        for node in (c.controllers[102], c.controllers[103], c.brokers[3]):
            node.kill()
        c.brokers[3].start()
        eventually("it has found its replica", lambda: c.state(topic, 0, 3), 10)
        with pytest.raises(ConnectionRefusedError):
            probe.Conn(c.brokers[3].address(), 5)
        c.controllers[102].start()
        c.brokers[3].ready()
        assert c.partition(topic, at=3)["replicas"] == [1, 2, 3]


def test_a_leader_cut_off_keeps_its_client_but_acknowledges_nothing(topic):
    """Broker 1 is cut from controllers and peers, not from its client: no acks=all success, and its acks=1 tail is truncated on return."""
    with Cluster(config={"minikafka.lab.faults.enable": "true"}, timers=LAB) as c:
        c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
        clients.produce_all(c.bootstrap, topic, [b"kept %d" % n for n in range(20)], acks="all")
        # Cut both ways: broker 1's own outgoing traffic at broker 1, and what its followers fetch from it at the followers.
        cut = [c.brokers[1].post("/v1/faults", {"kind": kind, "peer": "*", "direction": "both", "action": "drop", "for_ms": 60000})
               for kind in ("heartbeats", "isr", "metadata", "replication")]
        assert cut
        for b in (2, 3):
            c.brokers[b].post("/v1/faults", {"kind": "replication", "peer": "1", "direction": "both", "action": "drop", "for_ms": 60000})
        writer = clients.Writer(c.brokers[1], topic, timeout=500)
        eventually("another broker leads", lambda: c.partition(topic, at=2)["leader"] == 2, SESSION * 2 + 5)
        for n in range(10):
            assert clients.Raw(c.brokers[1]).produce(topic, b"lost %d" % n, acks=1)[0] == 0, "a leader that knows no better takes acks=1"
        clients.produce_all(c.brokers[2].kafka, topic, [b"new %d" % n for n in range(20)], acks="all")
        codes = writer.end() and writer.codes()
        assert 0 not in codes[2:], "no acks=all success on the deposed leader"
        assert 7 in codes
        c.heal()
        values = [v for _, v in clients.read_all(c.bootstrap, topic)]
        assert [v for v in values if v.startswith(b"kept")] == [b"kept %d" % n for n in range(20)]
        assert [v for v in values if v.startswith(b"new")] == [b"new %d" % n for n in range(20)]
        assert not [v for v in values if v.startswith(b"lost")]
        assert any(e["kind"] == "truncation" for e in c.kinds(c.brokers[1])), "the truncation is told"


def test_an_alive_but_slow_follower(topic):
    """Fetching stopped by the fault hook: shrunk after the lag time, never fenced, expanded after healing."""
    lag = LAB["replica.lag.time.max.ms"] / 1000
    with Cluster(config={"minikafka.lab.faults.enable": "true"}, timers=LAB) as c:
        c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
        writer = clients.Writer(c.brokers[1], topic, timeout=int(lag * 4000), pause=0.02)
        eventually("writes flow", lambda: writer.codes().count(0) > 5, 10)
        stopped = time.monotonic()
        c.brokers[3].post("/v1/faults", {"kind": "fetching", "action": "stop", "for_ms": 120000})
        eventually("the slow one left the ISR", lambda: c.partition(topic, at=1)["isr"] == [1, 2], lag * 1.5 + 5)
        took = time.monotonic() - stopped
        assert lag * 1.0 - 0.6 <= took, f"shrunk after {took:.2f} s with a lag limit of {lag} s"
        assert 3 in [b["NodeId"] for b in c.metadata(at=1)["Brokers"]], "alive: never fenced"
        assert set(writer.end() and writer.codes()) == {0}, "writes waited and succeeded"
        assert "Shrinking ISR" in c.brokers[1].log()
        c.heal()
        assert "Expanding ISR" in c.brokers[1].log()


def test_kill_of_everything_and_restart(topic):
    """kill -9 of all processes, then `up` again on the same directory: every acknowledged record is read back."""
    with Cluster() as c:
        c.create(topic, [[1, 2, 3], [2, 3, 1], [3, 1, 2]], min_insync_replicas=2)
        written = {}
        for p in range(3):
            values = [b"%d-%d" % (p, n) for n in range(1000)]
            outcomes = clients.produce_all(c.bootstrap, topic, values, partition=p, acks="all", enable_idempotence=True)
            assert [o for o in outcomes if o[1]] == []
            written[p] = values
        for node in c.nodes:
            node.signal(9)
        for node in c.nodes:
            node.gone()
        c.supervisor.kill()
        c.supervisor.wait()
        c.events.clear()
        c.up()
        for p, values in written.items():
            assert [v for _, v in clients.read_all(c.bootstrap, topic, p, count=len(values))] == values
        outcomes = clients.produce_all(c.bootstrap, topic, [b"after"], acks="all")
        assert outcomes[0][1] is None
