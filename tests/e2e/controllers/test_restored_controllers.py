"""Controllers that are restored from a copy which is older than the brokers' data."""

import re
import shutil
from collections.abc import Iterable
from pathlib import Path

import pytest
from clients import ask, produce_all, read_all
from cluster import Cluster, Node, eventually

CHECKPOINT = "minikafka-metadata-checkpoint"
WAIT = 60


def start(nodes: Iterable[Node]) -> None:
    nodes = list(nodes)
    for node in nodes:
        node.start()
    for node in nodes:
        node.ready(WAIT)


def back_up(c: Cluster, to: Path) -> None:
    for node in c.controllers.values():
        node.pause()
    for node in c.controllers.values():
        shutil.copytree(node.data, to / str(node.id))
    for node in c.controllers.values():
        node.go_on()


def restore(c: Cluster, backup: Path) -> None:
    for node in [*c.brokers.values(), *c.controllers.values()]:
        if node.alive():
            node.kill()
    for node in c.controllers.values():
        shutil.rmtree(node.data)
        shutil.copytree(backup / str(node.id), node.data)
    start(c.controllers.values())


def write(c: Cluster, name: str) -> list[bytes]:
    """Writes one record from each of three new idempotent producers."""
    values = [f"{name}-{n}".encode() for n in range(3)]
    bootstrap = ",".join(it.kafka for it in c.brokers.values() if it.alive())
    for value in values:
        assert produce_all(bootstrap, "t", [value], enable_idempotence=True)[0][1] is None
    return values


def stored(c: Cluster) -> list[bytes]:
    return [value for _, value in read_all(c.bootstrap, "t")]


def segments(broker: Node, directory: str = "t-0") -> bytes:
    return b"".join(path.read_bytes() for path in sorted(broker.data.glob(f"{directory}/*.log")))


def follow_advice(broker: Node) -> None:
    broker.start()
    broker.gone(WAIT)
    Path(re.findall(r"accept the loss: delete (\S+)", broker.log())[-1]).unlink()


def await_repair(broker: Node) -> None:
    events = broker.cluster.kinds
    eventually("the repair", lambda: any(it["kind"] == "repair_completed" for it in events(broker)), WAIT)


def numbers(c: Cluster) -> list[int]:
    """The leader epoch, the epoch of broker 1 and a new producer id."""
    broker = c.brokers[1]
    request = {"TransactionalId": None, "TransactionTimeoutMs": 1000}
    return [
        c.partition("t")["epoch"],
        next(it["broker_epoch"] for it in c.kinds(broker) if it["kind"] == "registration"),
        ask(broker, "InitProducerId", 1, request)["ProducerId"],
    ]


@pytest.mark.slow
@pytest.mark.parametrize("way", ["advice", "deletion", "twice"])
def test_no_id_or_epoch_is_used_twice(way: str, tmp_path: Path) -> None:
    with Cluster("--controllers=1", "--brokers=1") as c:
        broker = c.brokers[1]
        c.create("t", [[1]])
        back_up(c, tmp_path)
        values = []
        for n in range(2):
            broker.stop()
            start([broker])
            values += write(c, f"before-{n}")
        for n in range(2 if way == "twice" else 1):
            used = numbers(c)
            if way == "advice":
                broker.stop()
                restore(c, tmp_path)
                follow_advice(broker)
            else:
                restore(c, tmp_path)
                (broker.data / CHECKPOINT).unlink()
            start([broker])
            values += write(c, f"after-{n}")
            assert stored(c) == values
            assert all(new > old for new, old in zip(numbers(c), used, strict=True))
        epoch = c.partition("t")["epoch"]
        broker.stop()
        start([broker])
        write(c, "later")
        assert c.partition("t")["epoch"] == epoch + 2, "the next start is an ordinary one"


@pytest.mark.slow
def test_brokers_return_one_by_one(tmp_path: Path) -> None:
    with Cluster("--controllers=3", "--brokers=3") as c:
        c.create("t", [[1, 2, 3]], min_insync_replicas=2)
        back_up(c, tmp_path)
        values = []
        for broker in c.brokers.values():
            broker.stop()
            c.heal()
            values += write(c, f"before-{broker.id}")
        restore(c, tmp_path)
        for broker in c.brokers.values():
            follow_advice(broker)
            start([broker])
        values += write(c, "after")
        for broker in c.brokers.values():
            await_repair(broker)
        assert stored(c) == values
        assert not list(c.data.glob("*/*-stray"))


def leave_broker_1_last_in_the_copy(c: Cluster, backup: Path) -> list[bytes]:
    c.create("t", [[1, 2]], min_insync_replicas=1)
    values = write(c, "common")
    c.brokers[2].stop()
    back_up(c, backup)
    return values


def test_a_leader_that_was_out_of_sync_hands_over(tmp_path: Path) -> None:
    with Cluster("--controllers=1", "--brokers=2") as c:
        values = leave_broker_1_last_in_the_copy(c, tmp_path)
        c.heal()
        c.brokers[1].stop()
        values += write(c, "only-on-2")
        restore(c, tmp_path)
        for broker in c.brokers[2], c.brokers[1]:
            (broker.data / CHECKPOINT).unlink()
            start([broker])
        values += write(c, "after")
        assert stored(c) == values


@pytest.mark.slow
def test_a_broker_that_saw_nothing_of_the_lost_metadata_returns_first(tmp_path: Path) -> None:
    """As after staggered copies. The restored log outgrows the lost one, and epoch 2 is led twice."""
    with Cluster("--controllers=1", "--brokers=2") as c:
        first, second = c.brokers[1], c.brokers[2]
        values = leave_broker_1_last_in_the_copy(c, tmp_path)
        first.pause()
        shutil.copytree(first.data, tmp_path / "broker")
        first.kill()
        c.heal()
        lost = write(c, "lost")
        assert c.partition("t")["epoch"] == 2
        *_, used_producer_id = numbers(c)
        restore(c, tmp_path)
        shutil.rmtree(first.data)
        shutil.move(tmp_path / "broker", first.data)

        start([first])
        values += write(c, "after")
        assert numbers(c)[-1] > used_producer_id
        for n in range(15):
            c.create(f"filler-{n}", [[1]])
        follow_advice(second)
        start([second])
        await_repair(second)
        assert stored(c) == values
        assert all(value in segments(second) for value in values)
        assert all(value in segments(second, "*-stray") for value in lost)


@pytest.mark.slow
def test_restoring_the_named_files_of_a_combined_node_keeps_its_records(tmp_path: Path) -> None:
    with Cluster("--combined", "--brokers=1") as c:
        (node,) = c.nodes
        c.create("t", [[1]])
        node.stop()
        shutil.copytree(node.data, tmp_path / "backup")
        start([node])
        values = write(c, "before")
        node.stop()
        (node.data / "quorum-state").write_text("damaged")
        node.start()
        node.gone(WAIT)
        for name in re.findall(r"restore (\S+), (\S+) and (\S+) from a backup", node.log())[-1]:
            shutil.move(node.data / name, tmp_path / name)
            shutil.move(tmp_path / "backup" / name, node.data / name)
        follow_advice(node)
        start([node])
        values += write(c, "after")
        assert stored(c) == values
