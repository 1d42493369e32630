"""Stop, kill and pause, with the controllers apart from the brokers (isolated) and in the same processes (combined): what the wire, two stock clients,
a consumer and the metadata say when two of three brokers go, when one goes and all three are needed, and when everything or the last replica is killed.

The expected words are those that Apache Kafka 4.4.0 gave when the same was done to it. Two things are ours on purpose (docs/reference/differences.md): answers 19
and 7 carry a message, and several writes that wait on one connection each hear their own 7. Campaigns: MINIKAFKA_MATRIX_RUNS=3 plays each cell three times."""
import os, re

import clients
import pytest
from cells import HEARTBEAT, REPLICAS, SESSION, SLACK, TIMERS, TOPICS, Cell
from clients import described
from cluster import Cluster, eventually

RUNS = int(os.environ.get("MINIKAFKA_MATRIX_RUNS", "1"))
WAYS = ["stop", "kill", "pause"]


# Everything, and the last one ----------------------------------------------------------------------------------------------


def test_every_process_killed_at_once(topic):
    """kill -9 of all six: each registration is unclean, every partition comes back by an unclean election of its last leader, and no
    acknowledged record is lost, for the machine has kept what was written."""
    with Cluster(timers=TIMERS) as c:
        c.create(topic, REPLICAS, min_insync_replicas=2)
        values = [b"%d" % n for n in range(500)]
        for partition in range(3):
            clients.produce_all(c.bootstrap, topic, values, partition=partition, acks="all")
        for node in c.nodes:
            node.signal(9)
        for node in c.nodes:
            node.gone()
        for node in c.nodes:
            node.start()
        for node in c.brokers.values():
            node.ready(SESSION * 9 / 8 + 30)
        whole = {"isr": [1, 2, 3], "elr": [], "last": []}
        eventually("every ISR is full", lambda: all(described(c.brokers[1], topic, p).items() >= whole.items() for p in range(3)), 30)
        for partition in range(3):
            assert [v for _, v in clients.read_all(c.bootstrap, topic, partition, count=len(values))] == values
        elections = [e for n in c.controllers.values() for e in c.kinds(n) if e.get("kind") == "election" and e.get("topic") == topic and e.get("unclean")]
        assert {e["partition"] for e in elections} == {0, 1, 2}, elections
        told = [e for n in c.brokers.values() for e in c.kinds(n) if e.get("kind") == "election" and e.get("unclean")]
        assert told and all(e["epoch_start"] >= 500 for e in told), "leaders say from which offset on something may be lost"


def test_the_last_of_an_isr_killed(topic):
    """KIP-966 with three replicas: where two are needed, who left last in order leads again and the killed one is not trusted, though its log is the
    longest; where one suffices, the killed one comes back as the last known leader."""
    with Cluster(timers=TIMERS) as c:
        one, two, three = (c.brokers[n] for n in (1, 2, 3))
        alone = c.create(topic + "-one", [[1, 2, 3]], min_insync_replicas=1)
        c.create(topic, [[1, 2, 3]], min_insync_replicas=2)

        def state(name, at=one):
            it = described(at, name)
            return it["leader"], it["isr"], it["elr"], it["last"]

        assert clients.Raw(one).produce(topic, b"by all")[0] == 0
        three.stop()
        eventually("two are enough", lambda: state(topic) == (1, [1, 2], [], []), SLACK)
        two.stop()
        eventually("broker 2 may still lead", lambda: state(topic) == (1, [1], [2], []), SLACK)
        eventually("one is enough there", lambda: state(alone) == (1, [1], [], []), SLACK)
        raw = clients.Raw(one)
        assert raw.produce(topic, b"refused")[0] == 19
        assert raw.produce(topic, b"only here", acks=1)[0] == 0
        assert raw.produce(alone, b"by all there are")[0] == 0
        one.kill()
        one.start()
        one.ready(SESSION * 9 / 8 + SLACK)
        eventually("the last known leader leads", lambda: state(alone) == (1, [1], [], []), SLACK)
        eventually("broker 1 was killed: nobody knows what it kept", lambda: state(topic) == (-1, [], [2], [1]), SLACK)
        three.start()
        eventually("broker 3 follows", lambda: state(alone) == (1, [1, 3], [], []), SLACK)
        assert state(topic) == (-1, [], [2], [1]), "broker 3 left too early"
        two.start()
        eventually("broker 2 leads, whole again", lambda: state(topic) == (2, [1, 2, 3], [], []), SLACK)
        assert [v for _, v in clients.read_all(c.bootstrap, topic, count=1)] == [b"by all"], "what only broker 1 had is gone; it was never committed"
        assert [v for _, v in clients.read_all(c.bootstrap, alone, count=1)] == [b"by all there are"]


# What is heard -------------------------------------------------------------------------------------------------------------


def fits(act, name, expected):
    """`7 | (6) 19 | 0`: 7 was heard while the brokers went, 19 and perhaps 6 while they were gone, 0 in the end. `a/b` is either of two; in the first phase
    success is no surprise, and neither is what the second will say; in the last, what the second said. Nor is a client's own timer, on a busy machine."""
    phases = act.heard(name)
    words = [re.findall(r"[\w/]+", phase) for phase in expected.split("|")]
    allowed = [{word for words in phase for word in words.split("/")} | {"late", "expired"} for phase in words]
    allowed[0] |= allowed[1] | {"0", "ok"}
    allowed[2] |= allowed[1] | {"0", "ok"}
    told = f"{act.cell.layout} {act.cell.way}, {name}: {' | '.join(' '.join(phase) for phase in phases)}; expected {expected}"
    for heard, may, phase in zip(phases, allowed, expected.split("|")):
        assert set(heard) <= may, told
        for must in re.sub(r"\(.*?\)", "", phase).split():
            assert set(must.split("/")) & set(heard), told


# Two of three ----------------------------------------------------------------------------------------------------------

# What each writer hears: `while they go | while they are gone | in the end`, see fits(). Nobody can change anything once two of three combined nodes
# are killed or paused, for the controllers have lost their majority with them.
# Columns: stopped, killed, paused; killed and paused with the majority of the controllers.
HEARS = {
    # A 7 where brokers are stopped is a write that was in flight when the ISR shrank to one.
    "wire": ["(7) | 19 | 0", "7 | 19 | 0", "7 | 19 | 0", "(7) | 7 | (19) 0", "(7) | 7 | (19) 0"],
    "wire, acks=1": ["(0) | 0 | 0"] * 5,
    # A 6 comes from a leader that has not heard of it yet.
    "wire, leader lost": ["(6 7 refused) | (6) 19 | 0", "refused | (6) 19 | 0", "silent | (6) 19 | 0", "(refused) | refused | (6 7 19) 0", "(silent) | silent | (7 19) 0"],
    "wire, leader lost, acks=1": ["(6 refused) | (6) 0 | 0", "refused | (6) 0 | 0", "silent | (6) 0 | 0", "(refused) | refused | (6) 0", "(silent) | silent | 0"],
    "kafka-python": ["(7) | 19 | ok", "7/late | 19 | ok", "7/late | 19 | ok", "(7) | 7/late | (19) ok", "(7) | 7/late | (19) ok"],
    "confluent": ["(7) | 19 | ok", "7 | 19 | ok", "7 | 19 | ok", "(7) | 7 | (19) ok", "(7) | 7 | (19) ok"],
    "kafka-python, leader lost": ["(6 7 cut) | (6) 19 | ok", "cut/expired | (6) 19 | ok", "late/expired | (6 19) | ok", "(cut) | (cut) expired | (6 7 19) ok", "(late) | expired | (7 19) ok"],
    "confluent, leader lost": ["(7 cut) | 19 | ok", "cut/expired | 19 | ok", "expired | (19) | ok", "(cut) | (cut) expired | (7 19) ok", "(expired) | expired | (7 19) ok"],
    # Who tries again runs out of time; now and then kafka-python gives the last error instead.
    "kafka-python tries again": ["(7 19) | expired/19 | ok"] * 3 + ["(7) | expired/7/late | (19) ok"] * 2,
    "confluent tries again": ["(expired) | expired | ok"] * 5,
}


def check_what_writers_hear_when_two_go(cell):
    case = ("stop", "kill", "pause").index(cell.way)
    for name, expected in HEARS.items():
        fits(cell.two, name, expected[case + 2 if cell.frozen(cell.two.lost) else case])
    assert {word for phase in cell.two.heard("confluent has time") for word in phase} == {"ok"}, "who tries again for long enough hears of nothing"


def check_isr_elr_and_leaders_when_two_go(cell):
    """Who is in the ISR and the ELR, who leads in which epoch, and in which order it changes."""
    two = cell.two
    whole = {"isr": [1, 2, 3], "elr": [], "last": []}
    assert two.before == {(topic, p): {"leader": p + 1, "epoch": 0, **whole} for topic in TOPICS for p in range(3)}
    kept, moved = two.then["t", 0], two.then["t", 1]
    if cell.frozen(two.lost):
        assert two.then == two.at_last == two.before, "nothing changes without a majority"
        # Both have lagged since about the same moment; the leader may have looked in between.
        assert cell.isrs[0] in (("shrink_confirmed", [1]), ("shrink_confirmed", [1, 2])), "and then the leader's own wish comes first"
        if cell.way == "kill" and cell.isrs[0][1] == [1]:
            assert "19" in two.heard("wire")[2], "so 7 becomes 19 before the dead are fenced"
    else:
        assert two.then == two.at_last
        assert (kept["leader"], kept["epoch"], kept["isr"]) == (1, 0, [1])
        assert moved["leader"] == 1 and moved["epoch"] in ((1,) if cell.way == "stop" else (1, 2)), "2 when broker 3 led for a moment"
        assert all(reason == "by_controller" for reason, isr in cell.isrs[:cell.isrs.index(("by_controller", [1])) + 1]), cell.isrs
        assert two.then["strict", 0]["elr"] == [2, 3], "whoever leaves while three are needed may lead again"
        # Who leaves while two are left is not needed any more.
        assert kept["elr"] == [2] if cell.way == "stop" else kept["elr"] in ([2], [3])
    if cell.way == "stop":
        # A broker has left every ISR before its process ends.
        after = {broker: {topic: (state["isr"], state["elr"]) for (topic, p), state in states.items() if p == 0} for broker, states in two.left.items()}
        assert after == {3: {"t": ([1, 2], []), "strict": ([1, 2], [3])}, 2: {"t": ([1], [2]), "strict": ([1], [2, 3])}}
    elif not cell.frozen(two.lost):
        assert two.gone - two.begun > SESSION - HEARTBEAT * 2, "nobody is missed before the session ends"
    assert two.whole["t", 0] == {"leader": 1, "epoch": 0, **whole}


def check_what_a_consumer_sees_when_two_go(cell):
    """Nothing while too few are in sync, although acks=1 writes go on; and then everything, with the writes that had timed out."""
    two, seen = cell.two, cell.reader.seen
    assert two.log_then["high_watermark"] == two.log_at_last["high_watermark"], "the high watermark stands still"
    assert two.log_at_last["log_end_offset"] > two.log_then["log_end_offset"], "and the log goes on"
    assert all(offset < two.log_then["high_watermark"] for at, offset, _ in seen if at < two.back)
    assert [offset for _, offset, _ in seen] == list(range(len(seen))) and len(seen) > two.log_at_last["log_end_offset"], "no record of the gap is missing"
    kept = two.taken("wire", "wire, acks=1", "kafka-python", "kafka-python tries again", "confluent", "confluent tries again", "confluent has time")
    assert kept <= {value for _, _, value in seen}, "what was acknowledged is there: its leader never went"
    moved = two.taken("wire, leader lost", "kafka-python, leader lost", "confluent, leader lost")
    assert len(moved) > 5 and moved <= {value for _, value in cell.records}, "no record is lost that all in sync had acknowledged"


def check_one_goes_and_three_are_needed(cell):
    """Two of three controllers are a majority, so both layouts do the same."""
    one, stopped = cell.one, cell.way == "stop"
    assert cell.elected["ErrorCode"] == 0
    fits(one, "strict", "(7) | 19 | 0" if stopped else "7 | 19 | 0")
    fits(one, "strict, acks=1", "0 | 0 | 0")
    fits(one, "strict, leader lost", {"stop": "(6 7 refused) | (6) 19 | 0", "kill": "refused | (6) 19 | 0", "pause": "silent | (6) 19 | 0"}[cell.way])
    # A minimum of two waits for the missing one until it is struck off: too long for a short patience, no error for a long one.
    fits(one, "two suffice", "0 | 0 | 0" if stopped else "7 | 0 | 0")
    fits(one, "two suffice, with time", "0 | 0 | 0")
    before, then = one.before, one.then
    assert {state["leader"] for state in then.values()} == {1, 2} and {tuple(state["isr"]) for state in then.values()} == {(1, 2)}
    assert {(topic, *state["elr"]) for (topic, _), state in then.items()} == {("t",), ("strict", 3)}, "only where three are needed is the third one missed"
    assert (then["strict", 2]["leader"], then["strict", 2]["epoch"]) == (1, before["strict", 2]["epoch"] + 1), "the first of the ISR in the order of replicas"
    assert then["strict", 0]["epoch"] == before["strict", 0]["epoch"], "who keeps its leader keeps its epoch"
    assert stopped or one.gone - one.begun > SESSION - HEARTBEAT * 2


@pytest.mark.slow
@pytest.mark.parametrize("run", range(RUNS))
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("layout", ["isolated", "combined"])
@pytest.mark.cpu_bound  # eleven writers at once, each with a deadline of 0.7 s
def test_brokers_go_and_return(layout, way, run):
    cell = Cell(layout, way).play()
    check_what_writers_hear_when_two_go(cell)
    check_isr_elr_and_leaders_when_two_go(cell)
    check_what_a_consumer_sees_when_two_go(cell)
    check_one_goes_and_three_are_needed(cell)
