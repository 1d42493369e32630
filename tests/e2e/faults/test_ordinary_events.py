"""Sleeps, pauses, stalls and clean stops do no more harm than on Kafka (tests/oracle/sequences)."""

import concurrent.futures
import time

import pytest
from cluster import Cluster, eventually
from compare_schedules import RESULTS, bound, compare, generate, recorded, runs_on_minikafka
from config_support import small_cluster
from confluent_kafka import Producer
from ordinary_generator import LAYOUTS, SEEDS, seeds_of
from shared_machine import SharedMachine

PRODUCERS = ("acks0", "acks1", "default", "idempotent")
OTHER_EVENTS = ("pause_machine", "starve", "stop_one", "restart_one", "restart_all")
# Most of a run is waiting.
JOBS = 4


def assert_no_worse(seeds):
    found = [line for lines in compare(RESULTS, seeds, JOBS, stalls=False) for line in lines]
    assert not found, "\n".join(found)


@pytest.mark.slow
def test_a_stall_a_sleep_and_a_stop_do_no_more_harm_than_on_kafka():
    # The stall outlasts a forwarded request and then a session, and also blocks the line that logs the former.
    seeds = [1008, 1011, 1031]
    assert [generate(it).steps[0][1] for it in seeds] == ["stall_disk", "sleep", "stop_one"]
    assert_no_worse(seeds)


@pytest.mark.slow
@pytest.mark.cpu_bound
@pytest.mark.parametrize("event", ["stall_disk", "sleep"])
def test_ten_events_move_no_leader_and_harm_no_producer_more_than_on_kafka(event, record_property):
    """Unlike in a comparison, each run counts."""
    seeds, kafka = seeds_of(event), recorded(RESULTS)
    assert len(seeds) == 10
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        runs = dict(zip(seeds, pool.map(lambda it: next(runs_on_minikafka(it, None)), seeds), strict=True))

    harms = [f"{producer} {harm}" for producer in PRODUCERS for harm in ("lost", "repeated", "unfinished")]
    never = ["leaders changed", "records uncompacted", "records unexpired"]
    never += [f"new-{it} stuck" for it in ("topic", "group", "transaction")]
    totals = {
        key: [sum(side[it].get(key, 0) for it in seeds) for side in (runs, kafka)] for key in never + harms
    }
    seen = [f"{key} {ours} (Kafka {theirs})" for key, (ours, theirs) in totals.items() if ours or theirs]
    record_property("summary", f"{event}: {', '.join(seen) or 'no harm here or on Kafka'}")

    assert not any(totals[key][0] for key in never), runs
    # On Kafka too, chance decides in which of the longest stalls a write times out and is repeated.
    assert all(ours <= bound(key, theirs) for key, (ours, theirs) in totals.items()), runs


@pytest.mark.slow
@pytest.mark.cpu_bound
@pytest.mark.parametrize("event", OTHER_EVENTS)
def test_an_event_does_no_more_harm_than_on_kafka_in_any_layout(event):
    assert_no_worse(seeds_of(event))


def test_kafka_was_recorded_for_each_event_in_each_layout():
    assert set(recorded(RESULTS)) >= set(SEEDS)
    for event in ("stall_disk", "sleep", *OTHER_EVENTS):
        assert {generate(it).layout for it in seeds_of(event)} == set(LAYOUTS)


@pytest.mark.slow
def test_a_paused_controller_fences_only_the_broker_that_stays_silent():
    session_seconds = 6
    with small_cluster({"broker.session.timeout.ms": session_seconds * 1000}, brokers=2) as c:
        c.create("t", [[1, 2], [2, 1]])
        [controller] = c.controllers.values()
        for node in (*c.brokers.values(), controller):
            node.pause()
        time.sleep(session_seconds + 1)

        # It has looked at the sessions before a heartbeat can arrive.
        controller.go_on()
        eventually("a decision", lambda: any(it in controller.log() for it in ("was paused", "Fencing")), 30)
        c.brokers[1].go_on()

        eventually("broker 2 is fenced", lambda: c.partition("t", 1, at=1)["leader"] == 1, 30)
        assert c.partition("t", 0, at=1)["epoch"] == 0


def test_a_sleep_does_not_count_towards_the_timeout_of_a_transaction(tmp_path, monkeypatch):
    machine = SharedMachine(tmp_path)
    monkeypatch.setenv("LD_PRELOAD", machine.library)
    with small_cluster({"transaction.abort.timed.out.transaction.cleanup.interval.ms": 100}) as c:
        c.create("t", [[1]])
        producer = Producer({"bootstrap.servers": c.bootstrap, "transactional.id": "p"})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("t", "v")
        producer.flush()

        machine.sleep(3600)
        time.sleep(1)
        producer.commit_transaction()
        eventually("the record and its marker", lambda: c.state("t", 0, 1)["last_stable_offset"] == 2, 30)


def test_a_node_takes_a_clock_offset_and_a_held_disk():
    with Cluster("--lab", "--brokers=1", "--controllers=1", timers={}) as c:
        broker, timestamps = c.brokers[1], []
        c.create("t", [[1]], message_timestamp_type="LogAppendTime")
        producer = Producer({"bootstrap.servers": c.bootstrap})

        broker.post("/v1/faults/clock", {"ahead_ms": 3_600_000})
        broker.post("/v1/faults", {"kind": "disk", "action": "hold", "for_ms": 600_000})
        sent_at = time.time()
        producer.produce("t", "v", on_delivery=lambda _, it: timestamps.append(it.timestamp()[1] / 1000))
        assert producer.flush(1) == 1

        broker.post("/v1/faults", {}, "DELETE")
        assert producer.flush(60) == 0
        assert sent_at - 1 < timestamps[0] - 3600 < time.time()
