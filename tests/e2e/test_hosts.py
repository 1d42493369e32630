"""Nodes whose names resolve slowly or not at all, whose addresses change, or that have been replaced."""

import contextlib
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from clients import produce_all, read_all
from cluster import BINARY, Cluster, eventually
from config_support import launch, restart, small_cluster
from isolation import require, require_own_network
from name_server import name_server

SOLE = ("--controllers=1", "--brokers=1")
VOTERS = "controller.quorum.voters"


def voters(c):
    return {id: node.facts["controller"] for id, node in c.controllers.items()}


def listed(addresses):
    return ",".join(f"{id}@{address}" for id, address in addresses.items())


def by_name(c):
    return listed({id: it.replace("127.0.0.1", f"controller-{id}.test") for id, it in voters(c).items()})


@contextlib.contextmanager
def resolving(c, directory):
    require("namespaces")
    require_own_network()
    with name_server(c.base, directory) as dns:
        dns.addresses = {f"controller-{id}.test": "127.0.0.1" for id in c.controllers}
        yield dns


def restart_with_names(c, dns):
    c.overrides += [f"-X{VOTERS}={by_name(c)}"]
    for node in reversed(c.nodes):
        node.stop()
    for node in c.nodes:
        node.start(dns.launcher)
    for node in c.nodes:
        node.ready(45)


def test_a_cluster_starts_although_each_lookup_outlasts_a_connection_attempt(tmp_path):
    with small_cluster(controllers=3) as c, resolving(c, tmp_path) as dns:
        dns.delay = 2.5
        restart_with_names(c, dns)
        assert produce_all(c.bootstrap, c.create("t", [[1]]), [b"v"]) == [(b"v", None, 0)]


def test_a_broker_reconnects_while_dns_fails(tmp_path):
    with small_cluster() as c, resolving(c, tmp_path) as dns:
        restart_with_names(c, dns)
        dns.addresses.clear()
        c.controllers[101].stop()
        c.controllers[101].start()
        c.controllers[101].ready()
        assert produce_all(c.bootstrap, c.create("t", [[1]]), [b"v"]) == [(b"v", None, 0)]


def test_explain_names_a_controller_that_dns_does_not_know(tmp_path):
    with small_cluster(controllers=3) as c, resolving(c, tmp_path) as dns:
        del dns.addresses["controller-103.test"]
        c.controllers[103].stop()
        c.nodes.remove(c.controllers[103])
        restart_with_names(c, dns)
        command = [BINARY, "explain", c.create("t", [[1]]), "-b", c.bootstrap]
        output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        assert "DNS cannot resolve controller-103.test" in output


def test_a_broker_follows_a_controller_to_its_new_address():
    with small_cluster(controllers=3) as c:
        active = next(id for id, it in c.controllers.items() if it.get("/v1/state")["controller"]["active"])
        outdated = voters(c) | {active: f"127.0.0.1:{c.base + 19}"}
        restart(c.brokers[1], {VOTERS: listed(outdated)})
        assert produce_all(c.bootstrap, c.create("t", [[1]]), [b"v"]) == [(b"v", None, 0)]


def test_a_follower_notices_another_broker_at_its_leaders_address():
    with small_cluster(brokers=3) as c:
        c.create("t", [[1, 2]], min_insync_replicas=2)
        c.brokers[2].stop()
        restart(c.brokers[1], {"advertised.listeners": f"PLAINTEXT://{c.brokers[3].kafka}"})
        launch(c.brokers[2], {})
        expected = "looks for broker 1, but reached broker 3"
        eventually("the follower names it", lambda: expected in c.brokers[2].log(), 30)


@pytest.mark.parametrize("replicas", [[1], [1, 2]], ids=len)
def test_a_replaced_broker_exits_without_leading(replicas, tmp_path):
    with Cluster("--controllers=1", "--brokers=2") as c:
        old = c.brokers[1]
        c.create("t", [replicas])
        old.pause()
        port = c.base + 18
        settings = {
            "log.dirs": tmp_path,
            "listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "minikafka.http.listen": f"127.0.0.1:{port + 1}",
        }
        flags = [*c.overrides, *(f"-X{key}={value}" for key, value in settings.items())]
        with subprocess.Popen(
            [BINARY, "broker", "--config", old.config, *flags], stderr=subprocess.DEVNULL
        ) as new:
            try:
                eventually(
                    "the successor", lambda: port in [it["Port"] for it in c.metadata(at=2)["Brokers"]], 60
                )
                epoch = c.partition("t", at=2)["epoch"]
                old.go_on()
                old.gone(30)
            finally:
                new.kill()
        assert "another process has registered with this node.id" in old.log()
        checkpoint = (old.data / "t-0" / "leader-epoch-checkpoint").read_text().splitlines()
        assert checkpoint[2:] == ["0 0"], f"it never led in epoch {epoch}"


def test_following_the_advice_after_a_restored_controller_loses_no_write(tmp_path):
    with Cluster(*SOLE) as c:
        controller, broker = c.controllers[101], c.brokers[1]
        c.create("t", [[1]])
        values = []

        def write_from_new_producers():
            for _ in range(3):
                values.append(b"%d" % len(values))
                assert produce_all(c.bootstrap, "t", values[-1:], enable_idempotence=True)[0][1] is None

        broker.stop()
        controller.stop()
        shutil.copytree(controller.data, tmp_path / "copy")
        controller.start()
        for _ in range(2):
            broker.start()
            broker.ready()
            write_from_new_producers()
            broker.stop()
        controller.stop()
        shutil.rmtree(controller.data)
        shutil.move(tmp_path / "copy", controller.data)
        controller.start()
        broker.start()
        assert broker.child.wait(60) != 0

        advice = re.search(r"first force a recovery.* Then delete (\S+) and (\S+) beside it", broker.log())
        controller.stop()
        (controller.data / "force-recovery").touch()
        controller.start()
        Path(advice[1]).unlink()
        Path(advice[1]).with_name(advice[2]).unlink(missing_ok=True)
        broker.start()
        broker.ready()
        write_from_new_producers()
        assert [value for _, value in read_all(c.bootstrap, "t")] == values
