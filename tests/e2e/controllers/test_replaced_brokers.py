"""A frozen broker that wakes up after another process has taken its id."""

import contextlib
import signal
from collections.abc import Iterator
from pathlib import Path

import confluent_kafka
import pytest
from clients import read_all
from cluster import BINARY, LAB, Cluster, eventually
from crashes import node_process
from runner import minikafka

REPLACED = "another process has registered with this node.id"


@contextlib.contextmanager
def successor(c: Cluster, directory: Path) -> Iterator[None]:
    """Runs another broker 1, on other ports and with an empty directory."""
    port = c.base + 18
    settings = {
        "process.roles": "broker",
        "log.dirs": directory,
        "listeners": f"PLAINTEXT://127.0.0.1:{port}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}",
        "minikafka.http.listen": f"127.0.0.1:{port + 1}",
    }
    if not c.controllers:
        voters = (f"{id}@{c.brokers[id].facts['controller']}" for id in (2, 3))
        settings["controller.quorum.voters"] = ",".join(voters)
    flags = [*c.overrides, *(f"-X{key}={value}" for key, value in settings.items())]
    with node_process([BINARY, "broker", "--config", c.brokers[1].config, *flags]):
        eventually("the successor", lambda: port in [it["Port"] for it in c.metadata(at=2)["Brokers"]], 60)
        yield


@pytest.mark.mostly_slow
@pytest.mark.parametrize(
    ("layout", "replicas", "acks"),
    [("--controllers=1", [1], "all"), ("--controllers=1", [1, 2, 3], "1"), ("--combined", [1, 2, 3], "1")],
    ids=["sole", "replicated", "combined"],
)
def test_a_connected_producer_loses_nothing(
    layout: str, replicas: list[int], acks: str, tmp_path: Path
) -> None:
    with Cluster(layout, timers=LAB) as c:
        old = c.brokers[1]
        c.create("t", [replicas])
        errors = []
        producer = confluent_kafka.Producer(
            {
                "bootstrap.servers": c.bootstrap,
                "acks": acks,
                "on_delivery": lambda error, _: errors.append(error),
            }
        )
        producer.produce("t", b"connects")
        assert producer.flush(30) == 0
        old.pause()
        # These wait in the frozen broker's socket.
        values = {b"%d" % n for n in range(20)}
        for value in values:
            producer.produce("t", value)
        with successor(c, tmp_path):
            old.go_on()
            old.gone(30)
            if len(replicas) == 1:
                minikafka("leader elect t --type empty", bootstrap=c.brokers[2].kafka)
            assert producer.flush(60) == 0
            assert not any(errors)
            eventually("all are stored", lambda: values <= {it for _, it in read_all(c.bootstrap, "t")}, 15)
        assert REPLACED in old.log()
        checkpoint = (old.data / "t-0" / "leader-epoch-checkpoint").read_text().splitlines()
        assert "0 0" in checkpoint
        assert len(replicas) > 1 or checkpoint[2:] == ["0 0"], "it took none of its successor's epochs"


@pytest.mark.parametrize("is_stopping", [False, True], ids=["serving", "stopping"])
def test_a_heartbeat_shows_the_successor_without_any_metadata(is_stopping: bool, tmp_path: Path) -> None:
    with Cluster(
        "--controllers=1", "--brokers=2", config={"minikafka.lab.faults.enable": "true"}, timers=LAB
    ) as c:
        old = c.brokers[1]
        old.post("/v1/faults", {"kind": "metadata", "action": "drop", "for_ms": 120_000})
        old.pause()
        with successor(c, tmp_path):
            if is_stopping:
                old.signal(signal.SIGTERM)
            old.go_on()
            old.gone(30)
        assert REPLACED in old.log()
        assert "no controller responded; stopping" not in old.log()
