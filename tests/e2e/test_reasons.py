"""Every ISR change, election, fencing, truncation, refused or timed-out write says why: one word for programs, one sentence with the numbers."""
import re

import clients
from barrier import await_replicas
import pytest
from cluster import LAB, eventually

SESSION = LAB["broker.session.timeout.ms"] / 1000
TOLD = {"isr_shrink", "isr_expand", "isr_committed", "isr_refused", "election", "fencing", "truncation", "refusal", "timeout", "write_refused", "fetch_error"}


def about(c, topic, kind, nodes):
    """Events of this kind about the topic, from these nodes."""
    return [e for n in nodes if n.alive() for e in c.kinds(n) if e["kind"] == kind and e.get("topic") == topic]


def test_a_refused_batch_is_an_event(c, topic):
    c.create(topic, [[1, 2, 3]], max_message_bytes=100)
    assert [clients.Raw(c.brokers[1]).produce(topic, b"x" * 500)[0] for _ in range(5)] == [10] * 5
    told = about(c, topic, "write_refused", [c.brokers[1]])
    assert 1 <= len(told) <= 2 and told[0]["reason"] == "MESSAGE_TOO_LARGE" and "100" in told[0]["text"], told


@pytest.mark.short_timers
def test_every_event_of_these_kinds_has_a_reason_in_one_word(c, topic):
    c.create(topic, [[3, 1, 2], [1, 2, 3]], min_insync_replicas=1)
    c.brokers[3].kill()
    eventually("another leads", lambda: c.partition(topic, at=1)["leader"] == 1, SESSION * 2 + 5)
    await_replicas(c)
    events = [e for n in c.nodes if n.alive() for e in c.kinds(n) if e["kind"] in TOLD]
    assert {"election", "fencing", "isr_shrink", "isr_committed"} <= {e["kind"] for e in events}
    for event in events:
        assert re.fullmatch(r"[A-Za-z_]+", event["reason"]) and len(event["text"]) > 20, event
