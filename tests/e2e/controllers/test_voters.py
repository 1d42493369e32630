"""Adding, removing and moving controllers (KIP-853)."""

import json
import shutil
import subprocess

import pytest
from clients import read_all
from cluster import eventually
from deployment import Deployment, await_log
from upgrade_fixture import FIXTURES
from waiting import Deadline

ADOPT = "features kraft.version=1"


@pytest.fixture
def c():
    with Deployment() as deployment:
        yield deployment


def grow_to_three(c):
    """Returns the controllers. Broker 9 is configured with the first one only."""
    controllers = {1: c.add("controller", 1, c.static(1))}
    c.add("broker", 9, c.static(1)).ready()
    c.run(ADOPT)
    for id in (2, 3):
        controllers[id] = c.add("controller", id, c.servers(1, 2, 3))
        c.run(f"quorum add {id} --timeout 60s")
    return controllers


def stored_voters(node):
    return json.loads((node.data / "quorum-state").read_text())["voters"]


@pytest.mark.slow
def test_each_refusal_gives_its_reason(c):
    c.add("node", 1, c.static(1)).ready()
    second = c.add("controller", 2, c.servers(1))
    await_log(second, "cannot join while the voters are static")
    assert "features kraft.version=1" in c.run("quorum add 2", succeeds=False)
    c.run(ADOPT)
    assert "cannot be lowered" in c.run("features kraft.version=0 --downgrade", succeeds=False)
    assert "the only voter" in c.run("quorum remove 1", succeeds=False)
    assert "no connection to controller 7" in c.run("quorum add 7 --timeout 12s", succeeds=False)
    await_log(c.add("controller", 3, c.static(1, 3)), "controller.quorum.bootstrap.servers instead")
    assert [c.json("quorum add 2 --timeout 60s")["changed"] for _ in range(2)] == [True, False]
    await_log(c.add("controller", 2, c.servers(1), host=4), "controller 2 is already connected")
    assert [c.json("quorum remove 2")["changed"] for _ in range(2)] == [True, False]


def test_a_broker_follows_the_quorum_away_from_its_configured_controller(c):
    controllers = grow_to_three(c)
    controllers[1].kill()
    c.create("a", [[9]])
    assert "leaves no majority" in c.run("quorum remove 2", succeeds=False)
    assert c.json("quorum remove 1")["voters"] == [2, 3]
    active = c.json("quorum status")["leader"]
    [last] = c.json(f"quorum remove {active}")["voters"]
    controllers[active].kill()
    c.create("b", [[9]])
    c.run("wait healthy")
    nodes = [it["node"] for it in c.json("cluster info")["versions"]["nodes"]]
    assert sorted(nodes) == ["broker 9", f"controller {last}"]
    # It still takes itself for a voter, and must not disturb the others.
    controllers[1].start()
    controllers[1].ready()
    assert "the voters have changed" in controllers[1].log()
    assert list(c.voters()) == [last]


@pytest.mark.parametrize("keeps_disk", [False, True], ids=["empty", "with its disk"])
def test_a_voter_moves_to_another_host(c, keeps_disk):
    controllers = grow_to_three(c)
    before = c.voters()
    controllers[3].kill()
    if keeps_disk:
        shutil.copytree(controllers[3].data, c.data / "host-4")
    moved = c.add("controller", 3, c.servers(1, 2, 4), host=4)
    eventually(
        "its endpoint is stored", lambda: stored_voters(controllers[2])["endpoints"]["3"] == c.endpoint(4), 30
    )
    c.run("wait safe-to-stop 1")
    assert (c.voters() == before) == keeps_disk
    controllers[1].kill()
    c.create("a", [[9]])
    assert stored_voters(moved)["endpoints"]["3"] == c.endpoint(4)


@pytest.mark.parametrize("file", ["quorum-checkpoint", "quorum-state"])
def test_an_outdated_list_of_voters_decides_neither_repair_nor_recovery(c, file):
    controllers = grow_to_three(c)
    c.create("kept", [[9]])
    first = controllers[1]
    c.run("wait safe-to-stop 2")
    first.stop()
    (first.data / file).write_text("damaged")
    first.start()
    await_log(first, "took the new directory id")
    c.run("wait safe-to-stop 2")
    for node in controllers.values():
        node.kill()
    (first.data / "force-recovery").touch()
    first.start()
    first.gone()
    assert "knows of [1, 2, 3]" in first.log()
    for node in controllers.values():
        if node is not first:
            shutil.rmtree(node.data)
            node.data.mkdir()
        c.configure(node, c.static(1, 2, 3))
        node.start()
    await_log(first, "forced recovery kept")
    eventually("the voters are dynamic again", lambda: "endpoints" in stored_voters(first), 30)
    assert "(1 topics)" in first.log()


def test_an_observer_exits_if_a_forced_recovery_has_lost_what_it_committed(c):
    voter = c.add("node", 1, c.static(1))
    voter.ready()
    c.run(ADOPT)
    voter.stop()
    backup = shutil.copytree(voter.data, c.data / "backup")
    voter.start()
    voter.ready()
    c.create("lost", [[1]])
    end = voter.get("/v1/state")["raft"]["log_end"]
    observer = c.add("controller", 2, c.servers(1))
    eventually("it has copied the log", lambda: observer.get("/v1/state")["raft"]["log_end"] >= end, 30)
    voter.stop()
    shutil.rmtree(voter.data)
    backup.rename(voter.data)
    (voter.data / "force-recovery").touch()
    voter.start()
    observer.gone(30)
    assert "start it with an empty one" in observer.log()


@pytest.mark.parametrize("is_adopted", [True, False], ids=["missed the change", "still static"])
def test_a_static_voter_starts_with_bootstrap_servers(c, is_adopted):
    *_, last = [c.add("node", id, c.static(1, 2, 3)) for id in (1, 2, 3)]
    c.run("wait safe-to-stop 3")
    last.stop()
    if is_adopted:
        c.run(ADOPT)
    c.configure(last, c.servers(1, 2, 3))
    last.start()
    c.run("wait safe-to-stop 1")


def test_a_voter_that_has_started_a_cluster_of_its_own_is_not_healthy(c):
    stray = grow_to_three(c)[3]
    stray.kill()
    shutil.rmtree(stray.data)
    c.add("controller", 3, c.static(3)).ready()
    eventually(
        "the diagnosis", lambda: "newer founding" in c.run("wait healthy --timeout 2s", succeeds=False), 30
    )

    # Each answer must be a refusal, but it has no reason while the active controller is stalled.
    deadline = Deadline(30)
    while "no active controller" in (refusal := c.run("wait safe-to-stop 1 --timeout 0s", succeeds=False)):
        assert not deadline.has_expired(), refusal
    assert "belongs to a second cluster" in refusal


def test_stored_dynamic_voters_open_on_other_hosts(tmp_path):
    subprocess.run(["tar", "xzf", FIXTURES / "dynamic-voters.tar.gz", "-C", tmp_path], check=True)
    with Deployment(data=tmp_path) as c:
        for id in (2, 3):
            c.add("controller", id, c.servers(2, 3))
        c.add("broker", 9, c.servers(2, 3)).ready(60)
        assert list(c.voters()) == [2, 3]
        assert read_all(c.bootstrap, "kept") == [(0, b"record")]


def test_a_second_controller_listener_gets_a_warning(c):
    settings = [
        c.static(1),
        f"listeners=CONTROLLER://{c.endpoint(1)},SECOND://{c.endpoint(2)}",
        "controller.listener.names=CONTROLLER,SECOND",
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,SECOND:PLAINTEXT",
    ]
    await_log(c.add("controller", 1, "\n".join(settings)), "SECOND stays unbound")
