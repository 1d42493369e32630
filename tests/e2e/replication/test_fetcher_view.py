"""`minikafka cluster fetchers` names what limits a follower, and following its advice has the effect that it predicts."""

import contextlib
import json
import socket
import threading
import time

import pytest
from cluster import Cluster, eventually
from config_support import HOUR, Log, covers, launch, restart, small_cluster
from lab_client import Lab
from metrics import Metrics
from relays import Relay
from runner import minikafka
from shared_machine import SharedMachine
from slow_links import SlowLink

THREADS, IN_FLIGHT = "num.replica.fetchers", "minikafka.replica.fetch.max.in.flight"
RECORD_BYTES = 10_000
# A response has two batches of each of two partitions.
CONFIG = {
    "replica.fetch.max.bytes": 21_000,
    "replica.fetch.response.max.bytes": 42_000,
    "replica.lag.time.max.ms": 2000,
    "broker.session.timeout.ms": 60_000,
    "minikafka.lab.faults.enable": "true",
}
LONG = {"kind": "replication", "action": "delay", "delay_ms": 100, "for_ms": HOUR}
NARROW = {"kind": "replication", "action": "delay", "bytes_per_s": 100_000, "for_ms": HOUR}


@pytest.fixture
def c():
    with small_cluster(CONFIG, 2) as running:
        yield running


def backlog(c, partitions, busy=(), records=400):
    """Stops broker 2, and writes what it will have to copy."""
    log = Log(c, replicas=(1, 2), partitions=partitions)
    c.brokers[2].stop()
    lines = ("x" * RECORD_BYTES + "\n") * records
    for partition in busy or range(partitions):
        minikafka(
            f"produce {log.name} -p {partition} -X batch.size=1", stdin=lines, bootstrap=c.brokers[1].kafka
        )
    return log


def start_with(c, *faults):
    restart(c.brokers[2], {"minikafka.lab.faults.initial": json.dumps(faults)})


def listed(c):
    return minikafka("cluster fetchers -o json", bootstrap=c.brokers[1].kafka).json()


def rate(listing):
    return sum(it["bytes_per_s"] for it in listing["threads"])


def concludes(c, limit, remedy=None):
    """Waits until two seconds of figures lead to this conclusion."""

    def check():
        listing = listed(c)
        [behind] = listing["behind"]
        assert (behind["follower"], behind["limit"]) == (2, limit), listing
        assert remedy in (None, behind["remedy"]), listing
        assert all(
            it["span_ms"] > 2000 and 97 <= sum(it["shares"].values()) <= 103 for it in listing["threads"]
        )
        return listing

    return eventually(f"the limit is {limit}", check, 40, every=0.3)


def follow(c, listing):
    command = listing["behind"][0]["command"]
    minikafka(command.removeprefix("minikafka "), bootstrap=c.brokers[1].kafka)
    return command.split()[-1]


def rate_exceeds(c, limit):
    eventually(f"the rate exceeds {limit}", lambda: rate(listed(c)) > limit, 30, every=0.3)


def with_threads(c, count, limit, remedy=None):
    minikafka(f"configs set --broker 2 {THREADS}={count}", bootstrap=c.brokers[1].kafka)
    eventually("the threads run", lambda: len(listed(c)["threads"]) == count, 20)
    return concludes(c, limit, remedy)


class NarrowLink(Relay):
    """Its connections share the bandwidth towards the client."""

    def __init__(self, port, target_port):
        self.wire = threading.Lock()
        super().__init__(port, target_port)

    def relay(self, client):
        with socket.create_connection(self.target) as server:
            threading.Thread(target=self.carry, args=(client, server, 0), daemon=True).start()
            self.carry(server, client, 1 / NARROW["bytes_per_s"])

    def carry(self, source, destination, seconds_per_byte):
        with contextlib.suppress(OSError):
            while data := source.recv(1000):
                with self.wire if seconds_per_byte else contextlib.nullcontext():
                    time.sleep(len(data) * seconds_per_byte)
                destination.sendall(data)


@contextlib.contextmanager
def link(c, where, fault):
    """Starts broker 2 behind a slow link."""
    if where == "follower":
        start_with(c, fault)
        yield
    elif where == "leader":
        c.brokers[1].post("/v1/faults", fault)
        restart(c.brokers[2], {})
        yield
    else:
        port = c.brokers[1].address()[1]
        relay = (SlowLink if fault is LONG else NarrowLink)(port + 1, port)
        with contextlib.closing(relay):
            relay.delay = LONG["delay_ms"] / 1000
            listeners = f"PLAINTEXT://127.0.0.1:{port},FAR://127.0.0.1:{port + 50}"
            relay.target = ("127.0.0.1", port + 50)
            far = {
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT,CONTROLLER:PLAINTEXT",
                "inter.broker.listener.name": "FAR",
            }
            restart(
                c.brokers[1],
                far
                | {
                    "listeners": listeners,
                    "advertised.listeners": listeners.replace(str(port + 50), str(port + 1)),
                },
            )
            own = f"PLAINTEXT://{c.brokers[2].kafka},FAR://127.0.0.1:{port + 51}"
            restart(c.brokers[2], far | {"listeners": own, "advertised.listeners": own})
            yield


@pytest.mark.parametrize("where", ["follower", pytest.param("leader", marks=pytest.mark.slow), "relay"])
def test_threads_help_over_a_long_link(c, where):
    backlog(c, 8)
    with link(c, where, LONG):
        before = concludes(c, "round_trip", "threads")
        [thread] = before["threads"]
        assert thread["round_trip_us"] >= 200_000
        assert follow(c, before) == f"{THREADS}=4"
        rate_exceeds(c, 3 * rate(before))
        # Now each response has both partitions of its thread.
        concludes(c, "round_trip", "in_flight")


@pytest.mark.parametrize("where", ["follower", pytest.param("leader", marks=pytest.mark.slow), "relay"])
def test_no_setting_helps_over_a_narrow_link(c, where):
    backlog(c, 4, records=100)
    with link(c, where, NARROW):
        assert concludes(c, "bandwidth", "bandwidth")["behind"][0]["command"] is None
        assert rate(with_threads(c, 2, "bandwidth")) < 1.3 * NARROW["bytes_per_s"]


@covers("minikafka.lab.faults.initial")
def test_a_response_that_takes_minutes_shows_its_progress(c):
    backlog(c, 1, records=2)
    start_with(c, NARROW | {"bytes_per_s": 500})
    [thread] = concludes(c, "bandwidth")["threads"]
    assert (thread["lag"], thread["fetches_per_s"] < 1) == (2, True)
    assert 100 < thread["bytes_per_s"] <= 550


def test_one_busy_partition_needs_fetches_in_flight(c):
    log = backlog(c, 8, busy=[0], records=1500)
    start_with(c, LONG)
    before = concludes(c, "round_trip", "in_flight")
    assert "a higher replica.fetch.max.bytes" in before["behind"][0]["text"]

    text = minikafka("cluster fetchers -v", bootstrap=c.bootstrap).stdout
    assert text.startswith("Broker 2 is ")
    assert all(f" {log.name}-{partition} " in text for partition in range(8))
    assert f"{IN_FLIGHT}=4" in minikafka(f"explain {log.name}", bootstrap=c.bootstrap, code=range(3)).stdout
    metrics = Metrics(c.brokers[2])
    assert metrics("minikafka_fetcher_time_ratio", activity="round_trip") > 0.5
    assert metrics("minikafka_fetcher_round_trip_seconds") >= 0.2
    assert metrics("minikafka_fetcher_partitions") == 8
    assert metrics("minikafka_fetcher_cpu_ratio") < 0.5

    assert follow(c, before) == f"{IN_FLIGHT}=4"
    rate_exceeds(c, 3 * rate(before))


def test_threads_help_with_a_disk_that_is_slow_to_respond(c):
    # In the order of their numbers, all of these would get the same one of two threads.
    backlog(c, 8, busy=[0, 2, 4, 6])
    slow = {"kind": "disk", "action": "slow", "delay_ms": 100, "for_ms": HOUR}
    start_with(c, slow)
    before = concludes(c, "disk", "threads_if_spare")
    assert follow(c, before) == f"{THREADS}=2"
    assert rate(concludes(c, "disk", "threads")) > 1.5 * rate(before)

    # The earlier rate says nothing about a disk that has become slower since.
    c.brokers[2].post("/v1/faults", slow | {"delay_ms": 220})
    concludes(c, "disk", "threads_if_spare")


def test_threads_do_not_help_with_a_disk_whose_limit_they_share(c, tmp_path, monkeypatch):
    machine = SharedMachine(tmp_path)
    machine.limit_disk(c.brokers[2].data, 1_000_000)
    backlog(c, 8)
    with monkeypatch.context() as patched:
        patched.setenv("LD_PRELOAD", machine.library)
        launch(c.brokers[2], {})
    concludes(c, "disk", "threads_if_spare")
    after = with_threads(c, 4, "disk", "disk")
    assert "all threads share the disk's limit" in after["behind"][0]["text"]


@pytest.mark.parametrize("is_far", [False, True])
@pytest.mark.parametrize(("side", "broker"), [("leader", 1), ("follower", 2)])
def test_a_throttle_is_named(c, side, broker, is_far):
    log = backlog(c, 4)
    key = f"{side}.replication.throttled.rate"
    minikafka(f"configs set {log.name} {side}.replication.throttled.replicas=*", bootstrap=c.bootstrap)
    minikafka(f"configs set --all-brokers {key}=30000", bootstrap=c.bootstrap)
    start_with(c, *[LONG] * is_far)
    before = concludes(c, "throttle", "throttle")
    assert f"{key}=30000 on broker {broker}" in before["behind"][0]["text"]
    minikafka(f"configs set --all-brokers {key}=120000", bootstrap=c.bootstrap)
    rate_exceeds(c, 60_000)


def test_what_was_not_seen_is_not_shown_as_fine(c):
    assert "no fetcher thread runs" in minikafka("cluster fetchers", bootstrap=c.bootstrap).stdout
    backlog(c, 1, records=3)

    def text():
        return minikafka("cluster fetchers", bootstrap=c.brokers[1].kafka).stdout

    eventually(
        "broker 2 is behind", lambda: "Broker 2 is 3 records behind: it has not reported" in text(), 20
    )
    assert "Not checked: broker 2 did not report" in text()

    restart(c.brokers[2], {})
    eventually("it has caught up", lambda: text().startswith("No follower is behind."), 20)
    eventually("it is idle", lambda: listed(c)["threads"][0]["shares"]["idle"] > 90, 20)

    c.brokers[2].post("/v1/faults", {"kind": "fetching", "action": "stop", "for_ms": HOUR})
    minikafka(
        "produce",
        listed(c)["threads"][0]["partitions"][0]["topic"],
        "--acks=1",
        stdin="a",
        bootstrap=c.bootstrap,
    )
    eventually("the fault is named", lambda: "an injected fault has stopped its threads" in text(), 20)


def test_a_slow_link_or_disk_outlasts_a_restart_until_it_ends_or_is_healed():
    with Cluster("--lab", "--brokers=2", "--controllers=1", "--fast") as c:
        lab, node = Lab.of(c), c.brokers[2]

        def shown():
            return sorted(it["kind"] for it in lab.tables()["nodes"]["2"]["faults"])

        def stop():
            lab.act("kill", 2)
            lab.until("it is down", lambda t: t["nodes"]["2"]["state"] == "exited")

        def started(action="start"):
            lab.act(action, 2)
            # These are the faults of the first response of its HTTP server.
            [faults] = eventually("it responds", lambda: [node.get("/v1/faults")["faults"]], 30, every=0.001)
            node.ready()
            return sorted((it["kind"], it["delay_ms"]) for it in faults)

        lab.act("slow_link", 2, delay_ms=70)
        lab.act("slow_link", 2, delay_ms=50)
        lab.act("slow_disk", 2, delay_ms=9)
        lab.act("stop_fetching", 2)
        stop()
        lab.act("slow_disk", 2, delay_ms=5)
        assert shown() == ["disk", "replication"]
        assert (
            "slow link to all (50 ms)" in minikafka(f"lab status --data-dir {c.data}", code=range(3)).stdout
        )
        assert started() == [("disk", 5), ("replication", 50)]

        stop()
        lab.act("slow_link", 2, delay_ms=60, for_ms=300)
        eventually("the slow link ends", lambda: shown() == ["disk"], 10)
        assert started() == [("disk", 5)]

        stop()
        assert started("heal") == []
