"""kill -9, SIGTERM, a cut link, a slow follower: who leads, what a write answers, and that no acknowledged record is lost."""
import signal, threading, time

import clients
import pytest
from cluster import LAB, Cluster, eventually, probe

SESSION = LAB["broker.session.timeout.ms"] / 1000
LAG = LAB["replica.lag.time.max.ms"] / 1000


@pytest.mark.smoke
@pytest.mark.short_timers
def test_idempotent_records_through_kill_of_the_leader(c, topic):
    """20,000 idempotent acks=all records while the leader dies by kill -9: none lost, doubled or reordered."""
    c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
    values = [b"%d" % n for n in range(20_000)]
    half = threading.Event()

    def feed():
        for n, value in enumerate(values):
            if n == 8000:
                half.set()
            yield value

    outcomes = []
    writer = threading.Thread(target=lambda: outcomes.extend(clients.produce_all(c.bootstrap, topic, feed(), acks="all", enable_idempotence=True,
                                                                                 queue_buffering_max_messages=2000, linger_ms=1)))
    writer.start()
    assert half.wait(60)
    before = c.partition(topic)
    c.brokers[before["leader"]].kill()
    writer.join(120)
    assert not writer.is_alive()
    assert [o for o in outcomes if o[1]] == [] and len(outcomes) == len(values)
    after = eventually("the new leader is known", lambda: (p := c.partition(topic))["leader"] != before["leader"] and p, 20)
    assert after["leader"] != before["leader"] and after["epoch"] > before["epoch"]
    records = clients.read_all(c.bootstrap, topic, within=60, count=len(values))
    assert [v for _, v in records] == values
    assert dict((v, o) for o, v in records) == dict((v, o) for v, _, o in outcomes), "each record stands at the offset it was acknowledged with"


@pytest.mark.smoke
@pytest.mark.short_timers
def test_a_deposed_leader_comes_back_as_a_follower_with_the_same_log(c, topic):
    c.create(topic, [[2, 3, 1]], min_insync_replicas=2)
    clients.produce_all(c.bootstrap, topic, [b"%d" % n for n in range(100)], acks="all")
    c.brokers[2].kill()
    eventually("broker 3 leads", lambda: c.partition(topic, at=3)["leader"] == 3, SESSION * 2 + 5)
    clients.produce_all(c.bootstrap, topic, [b"%d" % n for n in range(100, 200)], acks="all")
    c.brokers[2].start()
    eventually("broker 2 is back in the ISR", lambda: c.partition(topic, at=3)["isr"] == [1, 2, 3], SESSION + 15)
    assert c.partition(topic, at=3)["leader"] == 3, "leadership is not given back by itself"
    epochs = eventually("all replicas agree", lambda: same([c.state(topic, 0, at) for at in (1, 2, 3)]), 20)
    assert epochs["log_end_offset"] == 200
    clients.produce_all(c.bootstrap, topic, [b"last"], acks="all")
    files = eventually("the epoch checkpoints agree", lambda: agree([(c.brokers[b].data / f"{topic}-0" / "leader-epoch-checkpoint") for b in (1, 2, 3)]), 20)
    assert files.splitlines()[0] == "0" and len(files.splitlines()) == 4, files


def same(states):
    keys = ("log_end_offset", "high_watermark", "leader_epoch", "partition_epoch")
    return states[0] if all(s and {k: s[k] for k in keys} == {k: states[0][k] for k in keys} for s in states) else None


def agree(paths):
    texts = {p.read_text() for p in paths}
    return texts.pop() if len(texts) == 1 else None


@pytest.mark.smoke
@pytest.mark.short_timers
def test_min_isr_three_with_one_broker_killed(c, topic):
    """Writes wait until the dead member is fenced, then hear 19 at once with who is missing; a min ISR 2 topic goes on."""
    strict, loose = c.create(topic + "-strict", [[1, 2, 3]], min_insync_replicas=3), c.create(topic + "-loose", [[1, 2, 3]], min_insync_replicas=2)
    assert clients.Raw(c.brokers[1]).produce(strict, b"a")[0] == 0
    # A write that waits is not judged again when the ISR shrinks: short ones, one after the other, show the moment.
    strict_writer = clients.Writer(c.brokers[1], strict, timeout=200)
    c.brokers[3].kill()
    eventually("19 is answered", lambda: 19 in strict_writer.codes(), SESSION * 9 / 8 + 5)
    seen = strict_writer.end()
    first = next(i for i, s in enumerate(seen) if s[1] == 19)
    assert set(s[1] for s in seen[:first]) <= {0, 7}, seen[:first]
    assert set(s[1] for s in seen[first:]) == {19}
    text = seen[-1][3]
    assert "[1, 2]" in text and "min.insync.replicas" in text and "3" in text, text
    end = c.state(strict, 0, 1)["log_end_offset"]
    assert clients.Raw(c.brokers[1]).produce(strict, b"refused")[:2] == (19, -1)
    assert c.state(strict, 0, 1)["log_end_offset"] == end, "19 wrote nothing"
    assert clients.Raw(c.brokers[1]).produce(loose, b"a")[0] == 0
    assert clients.Raw(c.brokers[1]).produce(strict, b"a", acks=1)[0] == 0, "acks=1 is not gated by min ISR"


def test_sigterm_moves_leadership_before_the_process_ends(c, topic):
    c.create(topic, [[3, 1, 2]], min_insync_replicas=2)
    sent, outcomes, stopped = [], [], threading.Event()

    def load():
        """Lasts through the whole shutdown, and ends with a record that only the new leader can take."""
        for value in slow(1_000_000, 400):
            is_last = stopped.is_set()
            sent.append(value)
            yield value
            if is_last:
                return
    writer = threading.Thread(target=lambda: outcomes.extend(clients.produce_all(c.bootstrap, topic, load(), acks="all", enable_idempotence=True)))
    writer.start()
    try:
        eventually("the leader has committed a write", lambda: c.state(topic, 0, 3)["high_watermark"] > 0, 30)
        c.brokers[3].stop()
    finally:
        stopped.set()
    facts = c.partition(topic, at=1)
    assert facts["leader"] == 1 and 3 not in facts["isr"]
    writer.join(60)
    assert [o for o in outcomes if o[1]] == [] and len(outcomes) == len(sent)
    assert [v for _, v in clients.read_all(c.brokers[1].kafka, topic)] == sent
    assert (c.brokers[3].data / ".kafka_cleanshutdown").exists()
    assert "Controlled shutdown request returned successfully" in c.brokers[3].log(), "granted, not timed out"


def slow(count, rate):
    begun = time.monotonic()
    for n in range(count):
        ahead = n / rate - (time.monotonic() - begun)
        if ahead > 0:
            time.sleep(ahead)  # the rate of the load
        yield b"%d" % n


@pytest.mark.short_timers
def test_pause_of_a_leader_beyond_its_session(c, topic):
    """SIGSTOP: fenced like a dead one; on SIGCONT it steps down and truncates nothing that was acknowledged."""
    c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
    clients.produce_all(c.bootstrap, topic, [b"%d" % n for n in range(50)], acks="all")
    c.brokers[1].pause()
    eventually("another leads", lambda: c.partition(topic, at=2)["leader"] == 2, SESSION * 2 + 5)
    clients.produce_all(c.brokers[2].kafka, topic, [b"%d" % n for n in range(50, 100)], acks="all")
    c.brokers[1].go_on()
    eventually("the ISR is whole", lambda: c.partition(topic, at=2)["isr"] == [1, 2, 3], SESSION * 2 + 10)
    assert [v for _, v in clients.read_all(c.bootstrap, topic, count=100)] == [b"%d" % n for n in range(100)]


@pytest.mark.no_stall  # The response does not wait for a stalled broker.
def test_what_was_created_is_known_everywhere(c, topic):
    """A client that hears "created" asks any broker next, and must not hear that there is no such topic."""
    connection = probe.Conn(c.brokers[1].address(), 30)
    for n in range(30):
        answer = connection.call("CreateTopics", 7, {"Topics": [{"Name": f"{topic}-{n}", "NumPartitions": 1, "ReplicationFactor": 3, "Assignments": [], "Configs": []}],
                                                     "timeoutMs": 10000})
        assert not answer["Topics"][0]["ErrorCode"], answer
        seen = {b: c.partition(f"{topic}-{n}", at=b)["leader"] for b in c.brokers}
        assert len(set(seen.values())) == 1 and seen[1] >= 0, seen


@pytest.mark.short_timers
def test_followers_of_an_idle_partition_return(c, topic):
    """Nobody writes: a paused follower and two that were stopped come back into the ISR all the same."""
    c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
    c.brokers[3].pause()
    eventually("it is fenced", lambda: c.partition(topic, at=1)["isr"] == [1, 2], SESSION * 2 + 5)
    c.brokers[3].go_on()
    eventually("the ISR is whole after the pause", lambda: c.partition(topic, at=1)["isr"] == [1, 2, 3], SESSION * 2 + 5)
    for b in (2, 3):
        c.brokers[b].stop()
    eventually("the leader is alone", lambda: c.partition(topic, at=1)["isr"] == [1], SESSION * 2 + 5)
    for b in (2, 3):
        c.brokers[b].start()
    eventually("the ISR is whole after two stops", lambda: c.partition(topic, at=1)["isr"] == [1, 2, 3], SESSION * 2 + 10)


def test_kill_of_the_active_controller_leaves_writes_alone(c, topic):
    c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
    raft = next(iter(c.controllers.values())).get("/v1/state")["raft"]
    active = c.controllers[raft["leader"]]
    writer = clients.Writer(c.brokers[1], topic, timeout=15000, pause=0.02)
    active.kill()
    others = [n for n in c.controllers.values() if n is not active]

    def new_leader():
        state = others[0].get("/v1/state")["raft"]
        return state["leader"] not in (None, active.id) and state
    state = eventually("a new active controller", new_leader, 20)
    assert state["term"] > raft["term"]
    c.create(topic + "-second", [[1, 2, 3]])
    assert set(writer.end() and writer.codes()) == {0}


@pytest.mark.smoke
def test_sigstop_of_the_active_controller(c, topic):
    raft = next(iter(c.controllers.values())).get("/v1/state")["raft"]
    active = c.controllers[raft["leader"]]
    others = [n for n in c.controllers.values() if n is not active]
    active.pause()
    eventually("a new active controller", lambda: others[0].get("/v1/state")["raft"]["leader"] in [n.id for n in others], 20)
    c.create(topic, [[1, 2, 3]])
    active.go_on()
    eventually("the old one follows", lambda: active.get("/v1/state")["raft"]["role"] == "follower", 20)
