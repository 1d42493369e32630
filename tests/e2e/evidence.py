"""The seven pieces of evidence of the lab chapter, told once: over containers at Kafka's own timers (tests/compose), and over processes with short
ones (test_lab.py). Numbers and texts are what Apache Kafka 4.4.0 gave when it was asked the same, but for the message of error 19, which it leaves empty."""
import re, time

from clients import Confluent, KafkaPython, word
from cluster import eventually

CLIENTS = KafkaPython, Confluent
OWN_TIMERS = {"late", "expired", "blind"}
TOPICS = {"orders-03": 2, "orders-04": 3, "orders-05": 2}


class Lab:
    """Three brokers, of which the first is never touched. Subclasses say how to reach them."""

    # The first broker's address for clients, and for tools that run beside it.
    outside = inside = None
    # How soon, and how late at the latest, a killed broker is struck off; how long a client waits for an answer, and for a record. In seconds.
    soonest, latest, request, delivery = 6, 20, 4, 8

    def run(self, tool, *words, check=True):
        """What a tool prints."""
        raise NotImplementedError

    def take(self, way, *brokers):
        """Stops, kills or pauses brokers, one after the other."""
        raise NotImplementedError

    def back(self, way, *brokers):
        """Undoes it."""
        raise NotImplementedError

    def cli(self, *words, **how):
        """The chapter's own command."""
        return self.run("kafka-cli.sh", *words, **how)

    def create(self):
        for topic, minimum in TOPICS.items():
            self.cli("topics", "--create", "--topic", topic, "--replica-assignment", "1:2:3,2:3:1,3:1:2", "--config", f"min.insync.replicas={minimum}")
        self.cli("topics", "--create", "--topic", "orders-06", "--replica-assignment", "3")

    def partitions(self, topic):
        """[(leader, ISR)] as the first broker has them. (`topics --describe` asks the controllers too, and fails where they have no majority.)"""
        said = self.run("minikafka", "topic", "describe", topic, "-b", self.inside)
        rows = re.findall(r"Leader: (\w+)\s+Replicas: [\d,]+\s+Isr: ?([\d,]*)", said)
        return [(leader if leader == "none" else int(leader), sorted(int(n) for n in isr.split(",") if n)) for leader, isr in rows]

    def write(self, topic, partition=0, client=KafkaPython, timeouts=None, **settings):
        """One write without retries, as the chapter's producer makes it: `ok`, or the error's text."""
        # By the broker that is never touched: who asks a paused one first waits for it.
        writer = client(self.outside, topic, partition, *(timeouts or (self.request, self.delivery)), retries=0, **settings)
        try:
            return writer(b"x")
        finally:
            writer.close()

    def both_hear(self, expected, topic, **settings):
        """One write with each client. Unless the client's own timeout is expected, it is too long to come first."""
        for client in CLIENTS:
            heard = word(self.write(topic, client=client, timeouts=None if expected in OWN_TIMERS else (8, 55), **settings))
            assert heard == expected, f"{client.__name__}: {heard}, expected {expected}"

    def whole(self, topic):
        eventually(f"{topic} is whole", lambda: all(isr == [1, 2, 3] for _, isr in self.partitions(topic)), self.latest + 40, every=0.3)


def one_to_seven(lab):
    """One broker killed, and come back: evidence 1, 2, 4, 6, 7, 5 in this order."""
    assert lab.partitions("orders-03") == [(1, [1, 2, 3]), (2, [1, 2, 3]), (3, [1, 2, 3])]
    killed = time.monotonic()
    lab.take("kill", 3)

    # 1: the ISR keeps it until the controller fences it; then the first of the ISR in the order of the replicas leads.
    eventually("the ISR has shrunk", lambda: lab.partitions("orders-03") == [(1, [1, 2]), (2, [1, 2]), (1, [1, 2])], lab.latest, every=0.2)
    took = time.monotonic() - killed
    print(f"ISR without the killed broker after {took:.1f} s")
    assert took > lab.soonest, "a kill is noticed by its missing heartbeats alone"

    # 2: acks=all waits for the ISR as it is now.
    lab.both_hear("ok", "orders-03")

    # 4: the same ISR is too small for a minimum of 3, and nothing else differs.
    lab.both_hear("19", "orders-04")
    refused = lab.write("orders-04", timeouts=(8, 55))
    assert refused.startswith("NotEnoughReplicasError: [Error 19] NotEnoughReplicasError") and "[1, 2]" in refused, "the broker says who is in sync"
    lab.both_hear("ok", "orders-03")
    ends = lab.run("kafka-get-offsets.sh", "--bootstrap-server", lab.inside, "--topic", "orders-04")
    assert "orders-04:0:0" in ends, "a refused write leaves nothing behind"
    chain = lab.cli("configs", "--describe", "--entity-type", "topics", "--entity-name", "orders-04")
    assert re.search(r"min\.insync\.replicas=3 sensitive=false synonyms=\{DYNAMIC_TOPIC_CONFIG:min\.insync\.replicas=3, "
                     r"DYNAMIC_DEFAULT_BROKER_CONFIG:min\.insync\.replicas=2, STATIC_BROKER_CONFIG:min\.insync\.replicas=2, "
                     r"DEFAULT_CONFIG:min\.insync\.replicas=1\}", chain), chain

    # 6: nobody outside the ISR is elected while somebody inside can lead, and a dead broker is never elected.
    assert "Valid replica already elected for partitions orders-05-0" in lab.cli("leader", "--election-type", "UNCLEAN", "--topic", "orders-05", "--partition", "0")
    said = lab.cli("leader", "--election-type", "PREFERRED", "--topic", "orders-05", "--partition", "2", check=False)
    assert "PreferredLeaderNotAvailableException: The preferred leader was not available." in said

    # 7: the only replica is gone.
    said = lab.cli("topics", "--describe", "--topic", "orders-06")
    assert "Leader: none\tReplicas: 3\tIsr: \tElr: 3\tLastKnownElr: 3" in said, said
    listed = {flag: lab.cli("topics", "--describe", f"--{flag}-partitions") for flag in ("unavailable", "under-replicated", "under-min-isr", "at-min-isr")}
    assert {flag for flag, text in listed.items() if "Topic: orders-06\t" in text} == {"unavailable", "under-replicated", "under-min-isr"}
    assert {flag for flag, text in listed.items() if "Topic: orders-03\t" in text} == {"under-replicated", "at-min-isr"}
    lab.both_hear("expired", "orders-06")

    # 5: it comes back into the ISR without taking the lead; the lead returns by an election that somebody asks for.
    lab.back("kill", 3)
    lab.whole("orders-03")
    assert [leader for leader, _ in lab.partitions("orders-03")] == [1, 2, 1]
    assert "Successfully completed leader election (PREFERRED) for partitions orders-03-2" in \
        lab.cli("leader", "--election-type", "PREFERRED", "--topic", "orders-03", "--partition", "2")
    eventually("the preferred leader leads", lambda: lab.partitions("orders-03")[2][0] == 3, lab.latest, every=0.2)
    eventually("the lone replica leads again", lambda: lab.partitions("orders-06") == [(3, [3])], lab.latest, every=0.2)


def three(lab, way, hears):
    """Two of three gone: `hears` is what a writer hears at last."""
    lab.whole("orders-03")
    # These connect to the leader first. A new client looks for metadata at a random broker, and can spend a minute on paused ones.
    connected = [client(lab.outside, "orders-03", 0, 8, 55, retries=0, acks=1) for client in CLIENTS] if hears == "7" else []
    for writer in connected:
        assert writer(b"x") == "ok"
    lab.take(way, 3, 2)
    gone = time.monotonic()
    if hears == "19":
        # The quorum stands, or each left the ISR before its controller did.
        eventually("the writer is refused", lambda: word(lab.write("orders-03")) == "19", lab.latest, every=0.1)
        print(f"{way}: refused after {time.monotonic() - gone:.1f} s")
        assert lab.partitions("orders-03")[0] == (1, [1])
    else:
        # No majority of controllers: the ISR cannot change, however long one waits.
        heard = set()

        def timed_out():
            heard.update(word(lab.write("orders-03", client=client)) for client in CLIENTS)
            return time.monotonic() > gone + 3 * lab.soonest and {"7", "late"} & heard
        eventually("writes have timed out for longer than a session", timed_out, 3 * lab.latest)
        # A client that looks for metadata at the dead, whom nobody has struck off, runs out of time even before it writes.
        assert heard <= {"7"} | OWN_TIMERS, heard
        leader, isr = lab.partitions("orders-03")[0]
        assert leader == 1 and 2 in isr, "the dead stay in the ISR (the first to go may have been struck off while the second still lived)"
        # acks=1 asks nobody else.
        for writer in connected:
            assert writer(b"x") == "ok", type(writer).__name__
            writer.close()
        if way == "kill":
            said = lab.run("kafka-metadata-quorum.sh", "--bootstrap-server", lab.inside, "describe", "--status", check=False)
            assert "TimeoutException" in said, said
    lab.back(way, 2, 3)
    # An ISR that could not change has looked whole all the time.
    eventually("a write is taken again", lambda: lab.write("orders-03") == "ok", lab.latest + 40)
    lab.whole("orders-03")
