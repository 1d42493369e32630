"""Every ISR change, election, fencing, truncation, refused or timed-out write says why: one word for programs, one sentence with the numbers."""
import re

import clients
from cluster import LAB, eventually

SESSION = LAB["broker.session.timeout.ms"] / 1000
LAG = LAB["replica.lag.time.max.ms"] / 1000
TOLD = {"isr_shrink", "isr_expand", "isr_committed", "isr_refused", "election", "fencing", "truncation", "refusal", "timeout", "write_refused", "fetch_error"}


def about(c, topic, kind, nodes):
    """Events of this kind about the topic, from these nodes."""
    return [e for n in nodes if n.alive() for e in c.kinds(n) if e["kind"] == kind and e.get("topic") == topic]


def test_a_dead_follower_in_events_and_messages(whole, topic):
    c = whole
    c.create(topic, [[1, 2, 3]], min_insync_replicas=3)
    raw = clients.Raw(c.brokers[1])
    assert raw.produce(topic, b"a")[0] == 0
    c.brokers[3].kill()
    code, _, message = raw.produce(topic, b"b", timeout=300)
    assert code == 7 and "broker 3 (log end offset 1, last caught up" in message and "offset 1 is not committed" in message, message
    late = eventually("the time-out is told", lambda: about(c, topic, "timeout", [c.brokers[1]]), 20)[0]
    assert late["reason"] == "members_lack_it" and [b["broker"] for b in late["lacking"]] == [3] and late["needed"] == 3, late
    eventually("19 is answered", lambda: raw.produce(topic, b"c", timeout=300)[0] == 19, SESSION * 2 + 5)
    code, _, message = raw.produce(topic, b"d", timeout=300)
    assert code == 19 and "[1, 2]" in message and "Missing: broker 3" in message, message
    refusal = about(c, topic, "refusal", [c.brokers[1]])[0]
    assert (refusal["reason"], refusal["isr"], refusal["needed"], refusal["missing"][0]["broker"]) == ("isr_too_small", [1, 2], 3, 3), refusal
    controllers = c.controllers.values()
    fencing = [e for n in controllers for e in c.kinds(n) if e["kind"] == "fencing" and e["broker"] == 3][-1]
    assert fencing["reason"] == "session_timed_out" and fencing["silent_ms"] >= SESSION * 1000 * 0.9, fencing
    shrink = about(c, topic, "isr_shrink", controllers)[-1]
    assert (shrink["reason"], shrink["from"], shrink["to"], shrink["needed"]) == ("broker_fenced", [1, 2, 3], [1, 2], 3), shrink


def test_without_controllers_the_message_says_that_nothing_can_change(whole, topic):
    c = whole
    c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
    for node in c.controllers.values():
        node.kill()
    c.brokers[3].kill()
    raw = clients.Raw(c.brokers[1])

    def told():
        code, _, message = raw.produce(topic, b"x", timeout=500)
        return code == 7 and "No controller has responded for" in message and "an ISR change has waited" in message and message
    eventually("the message of error 7 names the controllers", told, LAG * 2 + 5)


def test_a_refused_batch_is_an_event(whole, topic):
    c = whole
    c.create(topic, [[1, 2, 3]], max_message_bytes=100)
    assert [clients.Raw(c.brokers[1]).produce(topic, b"x" * 500)[0] for _ in range(5)] == [10] * 5
    told = about(c, topic, "write_refused", [c.brokers[1]])
    assert 1 <= len(told) <= 2 and told[0]["reason"] == "MESSAGE_TOO_LARGE" and "100" in told[0]["text"], told


def test_every_event_of_these_kinds_has_a_reason_in_one_word(whole, topic):
    c = whole
    c.create(topic, [[3, 1, 2]], min_insync_replicas=1)
    c.brokers[3].kill()
    eventually("another leads", lambda: c.partition(topic, at=1)["leader"] == 1, SESSION * 2 + 5)
    events = [e for n in c.nodes if n.alive() for e in c.kinds(n) if e["kind"] in TOLD]
    assert {"election", "fencing", "isr_shrink", "isr_committed"} <= {e["kind"] for e in events}
    for event in events:
        assert re.fullmatch(r"[A-Za-z_]+", event["reason"]) and len(event["text"]) > 20, event
