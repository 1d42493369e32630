"""Controllers with damaged files or exhausted resources, and brokers whose metadata goes backwards."""

import base64
import contextlib
import re
import resource
import shutil
import socket
import subprocess
from pathlib import Path

import pytest
from clients import produce_all, read_all
from cluster import Cluster, eventually
from metrics import Metrics
from upgrade_fixture import FIXTURES

SEGMENT = "__cluster_metadata-0/00000000000000000000.log"
SOLE = ("--controllers", "1", "--brokers", "1")
WAIT = 60


def flip(path, position):
    content = bytearray(path.read_bytes())
    content[position] ^= 1
    path.write_bytes(content)


def controller(node):
    return node.get("/v1/state")["controller"]


def reasons(node):
    return [e["reason"] for e in node.get("/v1/events")["events"] if e["kind"] == "quorum_storage"]


def write(c, topic, value):
    assert produce_all(c.bootstrap, topic, [value], enable_idempotence=True)[0][1] is None


def values(c, topic, count):
    return [value for _, value in read_all(c.bootstrap, topic, count=count)]


def await_admission(node, voters):
    own = eventually(f"{node} is running", lambda: controller(node)["directory"], WAIT)
    stored = str(int.from_bytes(base64.urlsafe_b64decode(own + "=="), "big"))
    eventually(
        f"every voter has committed the directory id of {node}",
        lambda: all(stored in (voter.data / "quorum-state").read_text() for voter in voters),
        WAIT,
    )
    node.ready(WAIT)
    return own


@pytest.mark.slow
def test_a_sole_voter_refuses_to_start_and_its_advice_works():
    with Cluster(*SOLE) as c:
        voter, broker = c.controllers[101], c.brokers[1]
        c.create("kept", [[1]], retention_ms=-1)
        intact = (voter.data / SEGMENT).stat().st_size
        c.create("lost", [[1]])
        # The leader epoch and the producer id of this record are in the part of the log that is lost.
        broker.stop()
        broker.start()
        broker.ready(WAIT)
        write(c, "kept", b"before")
        epoch = c.partition("kept")["epoch"]
        voter.stop()
        flip(voter.data / SEGMENT, intact + 70)

        def metadata_files():
            patterns = ("__cluster_metadata-0/*", "quorum-*", "meta*")
            return {path: path.read_bytes() for pattern in patterns for path in voter.data.glob(pattern)}

        before = metadata_files()
        voter.start()
        assert voter.gone(20) != 0
        assert re.search(rf"{SEGMENT}: at offset \d+ \(byte {intact}\)", voter.log())
        assert metadata_files() == before

        Path(re.search(r"`touch (.+?)`", voter.log())[1]).touch()
        voter.start()
        assert broker.gone(WAIT) != 0
        assert "went backwards or diverged" in broker.log()
        assert (broker.data / "lost-0").is_dir()

        for name in ("minikafka-metadata-checkpoint", ".kafka_cleanshutdown"):
            (broker.data / name).unlink(missing_ok=True)
        broker.start()
        broker.ready(WAIT)
        write(c, "kept", b"after")
        assert values(c, "kept", 2) == [b"before", b"after"]
        assert c.partition("kept")["epoch"] > epoch
        assert list(broker.data.glob("lost-0*")), "the records of the lost topic are kept"


def test_a_running_broker_stops_when_its_controller_is_wiped():
    with Cluster(*SOLE) as c:
        voter, broker = c.controllers[101], c.brokers[1]
        write(c, c.create("orders", [[1]]), b"a")
        voter.kill()
        shutil.rmtree(voter.data / "__cluster_metadata-0")
        for path in voter.data.glob("quorum-*"):
            path.unlink()
        voter.start()
        broker.gone(20)
        eventually("the reason", lambda: "went backwards or diverged" in broker.log(), 10)
        assert (broker.data / "orders-0/00000000000000000000.log").stat().st_size > 0


@pytest.mark.mostly_slow
@pytest.mark.parametrize("flags", [("--brokers", "1"), ("--combined",)], ids=["separate", "combined"])
def test_damaged_voters_are_readmitted_and_a_lost_quorum_is_recovered(flags):
    with Cluster(*flags) as c:
        voters = list(c.controllers.values()) or c.nodes
        write(c, c.create("orders", [[1]]), b"a")
        identities = {node: (node.data / "meta.properties").read_text() for node in c.brokers.values()}
        damages = [
            lambda data: flip(data / SEGMENT, 15),
            lambda data: (data / "quorum-state").unlink(),
            lambda data: (data / "meta.properties").unlink(),
        ]
        for node, damage in zip(voters, damages, strict=True):
            old = await_admission(node, voters)
            node.stop()
            damage(node.data)
            node.start()
            assert await_admission(node, voters) != old
            assert reasons(node) == ["damaged"]
            assert Metrics(node)("minikafka_controller_metadata_damage_total") == 1
            assert (node.data / "metadata-damaged.1" / SEGMENT).exists()

        for node in voters:
            node.kill()
        survivor, *others = sorted(voters, key=lambda node: -(node.data / SEGMENT).stat().st_size)
        for node in others:
            (node.data / SEGMENT).write_bytes(b"")
            node.start()
        eventually(
            "the damaged voters say what they wait for",
            lambda: all("lost-quorum" in node.get("/v1/state")["raft"]["waiting_for"] for node in others),
            WAIT,
        )
        (survivor.data / "force-recovery").touch()
        survivor.start()
        for node in c.nodes:
            node.ready(WAIT)
        c.create("later", [[1]])
        write(c, "orders", b"b")
        assert values(c, "orders", 2) == [b"a", b"b"]
        assert identities == {node: (node.data / "meta.properties").read_text() for node in identities}


@pytest.mark.slow
def test_damage_in_a_directory_of_the_first_release_is_found(tmp_path):
    subprocess.run(["tar", "xzf", FIXTURES / "format-1-killed.tar.gz", "-C", tmp_path], check=True)
    flip(tmp_path / "controller-101" / SEGMENT, -3)
    with Cluster(data=tmp_path) as c:
        await_admission(c.controllers[101], c.controllers.values())
        assert [reasons(node) for node in c.controllers.values()] == [["damaged"], [], []]


def test_a_sole_controller_without_descriptors_keeps_serving_its_broker():
    with Cluster(*SOLE, config={"metadata.log.max.record.bytes.between.snapshots": 1}) as c:
        voter = c.controllers[101]
        host, port = voter.get("/v1/state")["raft"]["voters"][0]["endpoint"].rsplit(":", 1)
        limits = resource.prlimit(voter.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(voter.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
        voter.has_outside_fault = True
        with contextlib.closing(socket.create_connection((host, int(port)), WAIT)) as waiting:
            write(c, c.create("orders", [[1]]), b"a")
            eventually("a failed snapshot", lambda: "postponed a metadata snapshot" in voter.log(), WAIT)
            resource.prlimit(voter.pid, resource.RLIMIT_NOFILE, limits)
            assert waiting.recv(1), "the connection is accepted and gets the HTTP/2 settings"
        end = voter.get("/v1/state")["raft"]["log_end"]
        eventually("the snapshot", lambda: voter.get("/v1/state")["raft"]["log_start"] >= end, WAIT)
