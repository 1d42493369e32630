"""`minikafka wait safe-to-stop` and `/health/safe-to-stop`. The rules have table tests in diagnostics/watch."""

import json
import urllib.error
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Any

import pytest
from clients import produce_all
from cluster import Cluster, Node, eventually
from runner import Result, minikafka

# A killed or lagging broker stays in the ISR for the whole test.
TIMERS = {
    "broker.heartbeat.interval.ms": 300,
    "broker.session.timeout.ms": 600_000,
    "replica.lag.time.max.ms": 600_000,
    "minikafka.fast.failover.enable": "false",
}
FAULTS = {"minikafka.lab.faults.enable": "true"}
USAGE, TIMED_OUT, REFUSED = 2, 5, 6


def wait(c: Cluster, *words: object, code: int = 0) -> Result:
    return minikafka("wait safe-to-stop", *words, bootstrap=c.bootstrap, code=code)


def route(node: Node, query: str = "") -> tuple[int, Any]:
    try:
        return 200, node.get(f"/health/safe-to-stop?{query}", timeout=90)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def await_risks(c: Cluster, node: int, **expected: str) -> None:
    """Never accepts "safe". A busy machine may add doubts for a while, so this waits for the exact ones."""

    def has_them() -> bool:
        try:
            verdict = json.loads(wait(c, node, "--timeout=0s", "-o=json", code=TIMED_OUT).stdout)
        except AssertionError as error:
            pytest.fail(str(error))
        assert {it["kind"]: ", ".join(it["because"]) for it in verdict["risks"]} == expected
        return True

    eventually(f"the risks of node {node}", has_them, 30)


def test_a_killed_node_does_not_count_while_the_metadata_still_lists_it() -> None:
    with Cluster("--combined", timers=TIMERS) as c:
        c.create("orders", [[1, 2, 3]], min_insync_replicas=2)
        assert wait(c, 1).stdout == "node 1 is safe to stop\n"
        c.brokers[3].kill()
        await_risks(c, 1, quorum="controller 3 does not respond", min_isr="broker 3 does not respond")
        assert c.partition("orders")["isr"] == [1, 2, 3]
        assert route(c.brokers[2], "wait_ms=300&accept_permanent=true")[0] == 503
        wait(c, 3)
        c.brokers[2].kill()
        await_risks(c, 1, unknown="no active controller responds")


def test_permanent_risks_and_bad_input_end_the_wait() -> None:
    with Cluster("--brokers=1", "--controllers=1", timers=TIMERS) as c:
        c.create("orders", [[1]])
        controller = c.controllers[101]
        assert "orders-0 would have no in-sync leader" in wait(c, 1, "--timeout=1h", code=REFUSED).stderr
        status, verdict = route(controller, "wait_ms=3600000")
        assert (status, verdict["permanent"], verdict["risks"][0]["kind"]) == (503, True, "quorum")
        assert "node 101 is safe" in wait(c, "--at", controller.http, "--accept-permanent").stdout
        assert "has no node 7" in wait(c, 7, code=USAGE).stderr
        assert "has no node 7" in wait(c, 7, "--at", controller.http, code=USAGE).stderr
        for query in ["wait_ms=-1", "node=x", "accept_permanent=1", "wait=1"]:
            status, body = route(c.brokers[1], query)
            assert status == 400 and query.split("=")[0] in body["error"]


@pytest.mark.slow
def test_it_waits_for_a_follower_that_lags_or_has_restarted() -> None:
    with Cluster(timers=TIMERS, config=FAULTS) as c, ThreadPoolExecutor() as pool:
        c.create("orders", [[1, 2, 3]], min_insync_replicas=2)
        cut = {"kind": "replication", "peer": "3", "action": "drop", "for_ms": 600_000}
        c.brokers[1].post("/v1/faults", cut)
        produce_all(c.bootstrap, "orders", [b"x"], 0, acks=1)
        eventually("the lag", lambda: "broker 3 is not in sync" in route(c.brokers[2])[1]["text"], 30)
        assert c.partition("orders")["isr"] == [1, 2, 3]
        c.brokers[3].stop()
        c.brokers[3].start()
        c.brokers[3].ready()
        command = pool.submit(wait, c, 2)
        request = pool.submit(route, c.brokers[2], "wait_ms=60000")
        await_risks(c, 2, min_isr="broker 3 is not in sync")
        assert not command.done() and not request.done()
        c.brokers[1].post("/v1/faults", {}, "DELETE")
        assert (command.result().returncode, request.result()[0]) == (0, 200)


@pytest.mark.slow
def test_two_operators_who_wait_for_the_same_node_are_released_in_turn() -> None:
    with Cluster("--combined", timers=TIMERS) as c, ThreadPoolExecutor() as pool:
        c.create("orders", [[1, 2, 3]], min_insync_replicas=2)
        c.brokers[3].stop()
        waits = {pool.submit(wait, c, id): id for id in (1, 2)}
        wait(c, 1, "--timeout=3s", code=TIMED_OUT)
        c.brokers[3].start()

        first = waits.pop(next(as_completed(waits)))
        [(waiting, second)] = waits.items()
        refusal = wait(c, second, "--timeout=2s", code=TIMED_OUT).stderr
        assert f"{first} has just been allowed to stop" in refusal and not waiting.done()
        c.brokers[first].stop()
        c.brokers[first].start()
        waiting.result()


@pytest.mark.slow
def test_only_a_hook_takes_a_lease_without_waiting() -> None:
    with Cluster(timers=TIMERS) as c:
        c.create("orders", [[1, 2, 3]], min_insync_replicas=2)
        for node in c.nodes:
            assert route(node, "wait_ms=60000")[0] == 200
            assert "allowed to stop" not in json.dumps([route(other) for other in c.nodes])
        assert route(c.brokers[1], "lease=true")[0] == 400

        wait(c, "--at", c.brokers[1].http, "--lease")
        assert "broker 1 has just been allowed to stop" in route(c.brokers[2])[1]["text"]
        assert "allowed to stop" not in route(c.controllers[101])[1]["text"]
        # Nobody stops broker 1, so its lease expires.
        wait(c, 2)
