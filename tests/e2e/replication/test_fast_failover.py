"""Fast failover fences a crashed broker, and no other. Sessions outlast the tests, so none expires."""

import subprocess

import pytest
from clients import Writer, produce_all, read_all
from cluster import Cluster, eventually
from config_support import Log, covers, restart, small_cluster, wait
from namespaces import in_namespaces

KEY = "minikafka.fast.failover.enable"
CONFIG = {KEY: "true", "broker.session.timeout.ms": 600_000, "broker.heartbeat.interval.ms": 100}
# Longer than a probe's timeout.
SILENCE_MS = 3000


@pytest.fixture
def c():
    with small_cluster(CONFIG, brokers=3, controllers=3) as cluster:
        yield cluster


def active(c):
    def find():
        states = ((n, n.get("/v1/state").get("controller", {})) for n in c.nodes if n.alive())
        return next(((node, state) for node, state in states if state.get("active")), None)

    return eventually("an active controller", find, 30)


def registration(c, broker):
    return next(it for it in active(c)[1]["brokers"] if it["id"] == broker)


def await_watched(c):
    for broker in c.brokers:
        line = f"Watching broker {broker} with broker epoch {registration(c, broker)['broker_epoch']} "
        wait(line, lambda line=line: all(line in n.log() for n in c.controllers.values() or c.nodes))


def fencings(c):
    """The brokers that were fenced early, by whichever controller was active then."""
    events = [
        event for node in c.nodes if node.role != "broker" and node.is_running() for event in c.kinds(node)
    ]
    return [e["broker"] for e in events if e["kind"] == "fencing" and e["reason"] == "connection_refused"]


def assert_survives_silence(c, broker):
    def silent():
        it = registration(c, broker)
        return it["fenced"] or CONFIG["broker.session.timeout.ms"] - it["session_left_ms"] > SILENCE_MS

    eventually("the broker has been silent", silent, 30)
    assert not registration(c, broker)["fenced"]


@pytest.mark.slow
def test_a_pause_and_a_controller_failover_fence_nobody(c):
    await_watched(c)
    c.brokers[1].pause()
    assert_survives_silence(c, 1)
    assert fencings(c) == []
    active(c)[0].kill()
    assert_survives_silence(c, 1)
    assert fencings(c) == []


@covers(KEY)
def test_each_incarnation_is_fenced_when_it_is_killed(c):
    for _ in range(2):
        await_watched(c)
        log = Log(c, replicas=(1, 2, 3))
        log.append(acks=-1, value=b"before")
        c.brokers[1].kill()
        wait("a new leader", lambda log=log: log.state(at=2)["role"] == "leader")
        assert produce_all(c.bootstrap, log.name, [b"after"]) == [(b"after", None, 1)]
        restart(c.brokers[1], {})
    assert fencings(c) == [1, 1]


def test_a_broker_that_dies_with_the_active_controller_is_fenced():
    with Cluster("--combined", config=CONFIG) as c:
        await_watched(c)
        victim = active(c)[0]
        victim.kill()
        wait("the fencing", lambda: fencings(c) == [victim.id])
        for node in c.nodes:
            if node.alive():
                node.kill()


def test_it_is_off_by_default():
    with small_cluster({key: value for key, value in CONFIG.items() if key != KEY}) as c:
        c.brokers[1].kill()
        assert_survives_silence(c, 1)


def iptables(rule):
    subprocess.run(["iptables", *rule.split()], check=True)


@pytest.mark.slow
@in_namespaces("ip", "iptables")
def test_dropped_packets_fence_nobody_and_a_false_fencing_loses_nothing(request):
    assert not subprocess.check_output(["ip", "route"]), "the host's firewall must not be changed"
    with small_cluster(CONFIG, brokers=3) as c:
        await_watched(c)
        log = Log(c, {"min.insync.replicas": 2}, replicas=(1, 2, 3))
        port = log.broker.address()[1]
        reset = "-j REJECT --reject-with tcp-reset"

        def sockets(state):
            """The local ports of the controller's connections to the leader."""
            command = ["ss", "-Htnp", "state", state, f"dport = :{port}"]
            lines = subprocess.check_output(command, text=True).splitlines()
            return {it.split()[2].split(":")[-1] for it in lines if f"pid={c.controllers[101].pid}," in it}

        writer = Writer(log.broker, log.name, pause=0.005)
        wait("a write", lambda: 0 in writer.codes())

        # The worst case of packet loss: the connection breaks at the next ping, and every probe times out.
        iptables(f"-A INPUT -p tcp --dport {port} --syn -j DROP")
        for source in sockets("established"):
            iptables(f"-A INPUT -p tcp --sport {source} {reset}")
        probes = set()

        def probes_timed_out():
            probes.update(sockets("syn-sent"))
            return len(probes) > 1

        eventually("a probe has timed out", probes_timed_out, 60)
        assert fencings(c) == []

        # A firewall that refuses new connections causes one false fencing, while the broker takes writes.
        iptables(f"-I INPUT -p tcp --dport {port} --syn {reset}")
        wait("the old leader rejects writes", lambda: 6 in writer.codes())
        wait("it is back in the ISR", lambda: log.state(at=2)["isr"] == [1, 2, 3])
        wait("it cannot be watched", lambda: "no fast failover for broker 1" in c.controllers[101].log())
        iptables("-F")
        written = {(offset, b"w%d" % n) for n, (_, code, offset, _) in enumerate(writer.end()) if code == 0}
        assert written <= set(read_all(c.bootstrap, log.name))
        assert fencings(c) == [1]
