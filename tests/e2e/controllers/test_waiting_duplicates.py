"""`wait safe-to-stop` while another process waits for the node's id. diagnostics/watch tests the rule itself."""

import pytest
from cluster import eventually
from deployment import Deployment, await_cause, await_log
from runner import minikafka

pytestmark = pytest.mark.slow


@pytest.fixture
def c():
    with Deployment() as deployment:
        yield deployment


def verdict(node, id):
    """Asks as the preStop hook does."""
    return minikafka(
        f"wait safe-to-stop {id} --at {node.http} --accept-permanent --timeout 0s -o json", code=None
    ).json()


def await_risk(node, id, address):
    def has_it():
        found = verdict(node, id)
        assert [risk["kind"] for risk in found["risks"]][-1:] == ["duplicate"], found
        return found

    found = eventually("the duplicate is a risk", has_it, 30)
    assert not found["safe"] and not found["permanent"]
    assert all(it in found["text"] for it in (address, "stop the duplicate", "stop this node anyway")), found


def test_a_mistyped_broker_id_keeps_the_real_broker_from_being_stopped(c):
    first, real = c.add("node", 1, c.static(1)), c.add("broker", 2, c.static(1))
    for node in c.nodes:
        node.ready()

    mistake = c.add("broker", 2, c.static(1), host=3)
    await_risk(real, 2, mistake.kafka)
    assert verdict(first, 1)["safe"]
    mistake.kill()
    eventually("the risk ends with the duplicate", lambda: verdict(real, 2)["safe"], 30)

    # The operator does want the other host. The replaced one then stays refused, and is no risk to it.
    mistake.start()
    await_risk(real, 2, mistake.kafka)
    real.stop()
    mistake.ready()
    real.start()
    assert "stays refused" in await_cause(first, "duplicate_node")["text"]
    assert verdict(mistake, 2)["safe"]


def test_a_mistyped_controller_id_keeps_the_real_controller_from_being_stopped(c):
    first, _, real = (c.add("controller", id, c.static(1, 2, 3)) for id in (1, 2, 3))
    c.add("broker", 9, c.static(1, 2, 3))
    for node in c.nodes:
        node.ready()
    c.run("features kraft.version=1")
    c.run("wait healthy")
    voters = c.voters()

    mistake = c.add("controller", 3, c.servers(1, 2), host=4)
    await_risk(real, 3, c.endpoint(4))
    assert verdict(first, 1)["safe"]
    mistake.kill()
    eventually("the risk ends with the duplicate", lambda: verdict(real, 3)["safe"], 30)

    mistake.start()
    await_risk(real, 3, c.endpoint(4))
    real.stop()
    eventually("the other host votes", lambda: c.voters() != voters, 30)
    c.run("wait healthy")
    real.start()
    await_log(real, "was replaced")
    assert "was replaced" in await_cause(first, "duplicate_node")["text"]
    eventually("a replaced host is no risk", lambda: verdict(mistake, 3)["safe"], 30)
    assert real.alive()
