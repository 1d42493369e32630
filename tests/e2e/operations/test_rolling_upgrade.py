"""The procedure in docs/operating/upgrade.md, with nodes of earlier releases."""

import shutil
import subprocess

import barrier
import kafka_tools
import pytest
from cases_share import ACCEPT, results
from clients import ask, produce_all, read_all
from cluster import BINARY, Cluster, eventually
from config_support import covers
from deployment import mount, unmount
from maintenance import FEATURE, HIGHEST, level, stock_clients
from previous_release import FORMAT_8, LEVEL_0, LEVEL_1, PREVIOUS
from runner import FAILURE, minikafka
from upgrade_fixture import (
    FIXTURES,
    QUOTA_ENTITY,
    StoredShareGroup,
    check_share_updates,
    fill_quota,
    fill_share_updates,
)

FINALIZE = f"features {FEATURE}={HIGHEST}"
UNSUPPORTED_VERSION = 35
CONFIG = {
    "broker.heartbeat.interval.ms": 300,
    "offsets.topic.num.partitions": 2,
    "group.initial.rebalance.delay.ms": 0,
    # Each release must read the other's snapshots too.
    "metadata.log.max.record.bytes.between.snapshots": 1024,
}


def binary_of(release):
    if not release.binary.exists():
        pytest.skip(release.why_missing)
    return release.binary


@pytest.fixture
def old():
    return binary_of(LEVEL_0)


def await_versions(c, exceptions):
    """Waits until `cluster info` shows the highest level for all nodes but the given ones."""

    def shows_them():
        nodes = minikafka("cluster info -o json", bootstrap=c.bootstrap).json()["versions"]["nodes"]
        assert {it["node"]: it["max_level"] for it in nodes if it["max_level"] != HIGHEST} == exceptions
        return len(nodes) == 6

    eventually("the versions", shows_them, 30)


def await_refusal(c, reason):
    def is_refused():
        done = minikafka(FINALIZE, bootstrap=c.bootstrap, code=None)
        if done.returncode == 0:
            pytest.fail(f"finalized although {reason}")
        assert reason in done.stderr
        return True

    eventually("the reason for the refusal", is_refused, 30)


def finalize(c):
    eventually("finalizing succeeds", lambda: minikafka(FINALIZE, bootstrap=c.bootstrap), 30)
    barrier.await_metadata(c)
    assert level(c) == HIGHEST


def restart(c, binaries):
    for node in binaries:
        if node.alive():
            node.stop()
    for node, binary in binaries.items():
        node.start(binary)
    for node in binaries:
        node.ready(60)
    barrier.await_replicas(c, in_sync=True)


def accept_two_jobs(c):
    """Fails if the share group has forgotten an earlier acknowledgement."""
    (_, _, first), (_, _, last) = produce_all(c.bootstrap, "jobs", [b"a", b"b"], linger_ms=1000)
    group = StoredShareGroup(c)
    member = group.join()
    assert group.acquire(member) == [[first, last, 1]]
    for offset in (last, first):
        assert [it["ErrorCode"] for it in results(member.acknowledge((offset, offset, ACCEPT)))] == [0]


@covers("minikafka.auto.finalize.enable")
def test_finalizing_needs_every_node_and_cannot_be_undone(tmp_path):
    subprocess.run(["tar", "xzf", FIXTURES / "release-0.2.0-stopped.tar.gz", "-C", tmp_path], check=True)
    with Cluster(data=tmp_path, config={"minikafka.auto.finalize.enable": "false"}) as c:
        assert level(c) == 0
        down = [c.brokers[3], c.controllers[103]]
        for node in down:
            node.stop()
        await_versions(c, {"broker 3": None, "controller 103": None})
        await_refusal(c, "Controller 103 is down or has not reported yet. Broker 3 is down")
        restart(c, dict.fromkeys(down, BINARY))
        refused = minikafka("features kraft.version=1", bootstrap=c.bootstrap, code=FAILURE)
        assert f"Finalize {FEATURE}=1 first" in refused.stderr
        finalize(c)
        for flags in ([], ["--downgrade"]):
            refused = minikafka(f"features {FEATURE}=0", *flags, bootstrap=c.bootstrap, code=FAILURE)
            assert "cannot be lowered" in refused.stderr


@pytest.mark.mostly_slow
@pytest.mark.parametrize("release", ["0.2.0", "0.3.0"])
def test_up_says_once_that_it_finalizes_old_data(tmp_path, release):
    subprocess.run(["tar", "xzf", FIXTURES / f"release-{release}-stopped.tar.gz", "-C", tmp_path], check=True)
    for is_first_start in (True, False):
        with Cluster(data=tmp_path) as c:
            eventually("the highest level", lambda: level(c) == HIGHEST, 30)
            assert ("that release cannot open" in "".join(c.talk)) == is_first_start


def test_a_new_cluster_has_the_highest_level():
    with Cluster("--combined", config={"minikafka.auto.finalize.enable": "false"}) as c:
        printed = minikafka(f"features {FEATURE}=1", bootstrap=c.bootstrap).stdout
        assert printed == f"{FEATURE} is at level {HIGHEST}\n"
        assert level(c) == HIGHEST


@pytest.mark.slow
@pytest.mark.upgrade
@pytest.mark.parametrize("layout", [[], ["--combined"]], ids=["separate", "combined"])
def test_a_cluster_of_0_3_0_gets_its_id_when_it_is_finalized(layout):
    previous = binary_of(LEVEL_1)
    with Cluster(*layout, config=CONFIG, binary=previous) as c, stock_clients(c) as advance:

        def founding():
            return minikafka("cluster info -o json", bootstrap=c.bootstrap).json()["versions"]["founding"]

        rollbacks = [(node, it) for node in (c.nodes[0], c.nodes[-1]) for it in (previous, BINARY)]
        for node, binary in [(node, BINARY) for node in c.nodes] + rollbacks:
            minikafka("wait safe-to-stop --at", node.http, "--lease", bootstrap=c.bootstrap)
            restart(c, {node: binary})
            advance()
        assert founding() is None
        minikafka(FINALIZE, bootstrap=c.bootstrap)

        id = eventually("the id", founding, 30)
        files = [node.data / "minikafka-used-ids" for node in c.brokers.values()]
        eventually("the brokers store it", lambda: all(id in it.read_text() for it in files), 30)
        for node in c.nodes:
            restart(c, {node: BINARY})
            advance()
        assert founding() == id


@pytest.mark.slow
@pytest.mark.upgrade
@pytest.mark.parametrize("layout", [[], ["--combined"]], ids=["separate", "combined"])
@pytest.mark.parametrize(("release", "its_level"), [(LEVEL_1, 1), (PREVIOUS, 3)], ids=["0.3.0", "previous"])
def test_clients_lose_nothing_in_an_upgrade_and_back(release, its_level, layout):
    previous = binary_of(release)
    with Cluster(*layout, config=CONFIG, binary=previous) as c, stock_clients(c) as advance:
        c.create("jobs", [[1, 2, 3]])
        StoredShareGroup(c).configure(auto_offset_reset="earliest")
        assert fill_share_updates(c)

        def replace(node, binary):
            minikafka("wait safe-to-stop", str(node.id), bootstrap=c.bootstrap)
            restart(c, {node: binary})
            minikafka("wait healthy", bootstrap=c.bootstrap)
            advance()
            accept_two_jobs(c)

        def not_upgraded():
            nodes = minikafka("cluster info -o json", bootstrap=c.bootstrap).json()["versions"]["nodes"]
            assert len(nodes) == 6 and all(it["release"] for it in nodes), nodes
            return [it["node"] for it in nodes if it["release"] == release.version]

        # Each release opens directories that the other has created, also in the mixed cluster.
        topics = []
        for binary, remaining in [(BINARY, 0), (previous, 6)]:
            for node in c.nodes:
                replace(node, binary)
                topics.append(c.create(f"added-{len(topics)}", [[1, 2, 3]]))
                assert produce_all(c.bootstrap, topics[-1], [b"kept"]) == [(b"kept", None, 0)]
            eventually("the releases", lambda count=remaining: len(not_upgraded()) == count, 30)
            assert level(c) == its_level

        assert [read_all(c.bootstrap, topic, count=1) for topic in topics] == [[(0, b"kept")]] * len(topics)
        check_share_updates(c)


@pytest.mark.slow
@pytest.mark.upgrade
@pytest.mark.parametrize("layout", [[], ["--combined"]], ids=["separate", "combined"])
def test_clients_lose_nothing_in_an_upgrade_with_a_rollback(old, layout):
    with Cluster(*layout, config=CONFIG, binary=old) as c, stock_clients(c) as advance:
        c.create("jobs", [[1, 2, 3]])
        StoredShareGroup(c).configure(auto_offset_reset="earliest")

        def replace(node, binary):
            restart(c, {node: binary})
            advance()
            accept_two_jobs(c)

        for node in c.nodes:
            minikafka(FINALIZE, bootstrap=c.bootstrap, code=FAILURE)
            replace(node, BINARY)
        await_versions(c, {})
        for node in dict.fromkeys([c.nodes[0], c.brokers[1]]):
            replace(node, old)
            roles = ["broker", "controller"] if layout else [node.role]
            await_versions(c, {f"{role} {node.id}": 0 for role in roles})
            await_refusal(c, f"{roles[0].title()} {node.id} only supports levels up to 0")
            quota = {"Entity": QUOTA_ENTITY, "Ops": [{"Key": "producer_byte_rate", "Value": 1024}]}
            [result] = ask(c.brokers[2], "AlterClientQuotas", 1, {"Entries": [quota]})["Entries"]
            assert result["ErrorCode"] == UNSUPPORTED_VERSION
            replace(node, BINARY)
        assert level(c) == 0
        finalize(c)
        fill_quota(c)
        assert fill_share_updates(c)
        accept_two_jobs(c)
        replace(c.brokers[c.partition("jobs")["leader"]], BINARY)
        check_share_updates(c)


@pytest.mark.slow
@pytest.mark.upgrade
def test_all_nodes_can_be_rolled_back_only_before_finalizing(old):
    with Cluster(config=CONFIG, binary=old) as c:
        c.create("jobs", [[1, 2, 3]])
        StoredShareGroup(c).configure(auto_offset_reset="earliest")
        nodes = [*c.brokers.values(), *c.controllers.values()]
        restart(c, dict.fromkeys(nodes, BINARY))
        assert not fill_share_updates(c)
        restart(c, dict.fromkeys(nodes, old))
        check_share_updates(c)
        accept_two_jobs(c)
        restart(c, dict.fromkeys(nodes, BINARY))
        finalize(c)
        accept_two_jobs(c)

        def partition_files(node):
            return {path: path.read_bytes() for path in node.data.glob("*-[0-9]/*")}

        for node in (c.brokers[1], c.controllers[101]):
            node.stop()
            before = partition_files(node)
            node.start(old)
            node.gone(30)
            assert node.child.returncode != 0 and "FeatureLevelRecord" in node.log()
            assert node.role == "controller" or partition_files(node) == before
            restart(c, {node: BINARY})

        for node in nodes:
            node.stop()
        before = [partition_files(node) for node in c.brokers.values()]
        for node in nodes:
            node.start(old)
        eventually("the old quorum is gone", lambda: sum(it.alive() for it in c.controllers.values()) < 2, 30)
        assert [partition_files(node) for node in c.brokers.values()] == before
        for node in nodes:
            node.child.terminate()
            node.gone(30)
        restart(c, dict.fromkeys(nodes, BINARY))
        accept_two_jobs(c)


@pytest.mark.slow
@pytest.mark.upgrade
def test_a_new_cluster_with_an_old_voter_waits_for_kafkas_tool(old):
    with Cluster("--combined", config=CONFIG) as c:
        for node in c.nodes:
            node.kill()
            shutil.rmtree(node.data)
            node.data.mkdir()
        # Delays the old node, so that a new one wins the first election and chooses the level.
        with open(c.brokers[3].config, "a") as config:
            config.write("controller.quorum.election.backoff.max.ms=20000\n")
        restart(c, {c.brokers[1]: BINARY, c.brokers[2]: BINARY, c.brokers[3]: old})
        with stock_clients(c):
            minikafka(FINALIZE, bootstrap=c.bootstrap, code=FAILURE)
            restart(c, {c.brokers[3]: BINARY})
        assert level(c) == 0
        eventually(
            "all have reported", lambda: minikafka(FINALIZE, "--validate-only", bootstrap=c.bootstrap), 30
        )

        def tool(*words):
            return kafka_tools.tool("kafka-features.sh", "--bootstrap-server", c.bootstrap, *words).stdout

        assert f"{FEATURE} was upgraded to {HIGHEST}." in tool("upgrade", "--feature", f"{FEATURE}={HIGHEST}")
        [row] = [line for line in tool("describe").splitlines() if FEATURE in line]
        assert f"FinalizedVersionLevel: {HIGHEST} " in row


@pytest.mark.slow
@pytest.mark.upgrade
def test_a_former_directory_that_0_4_0_has_recorded_erases_nothing_after_the_upgrade():
    previous = binary_of(FORMAT_8)
    with Cluster(config=CONFIG, binary=previous) as c:
        broker = c.brokers[3]
        c.create("t", [[1, 2, 3]], min_insync_replicas=1)
        produce_all(c.bootstrap, "t", [b"early"])
        broker.stop()
        disk = unmount(broker)
        restart(c, {broker: previous})
        produce_all(c.bootstrap, "t", [b"late"], enable_idempotence=True)
        with stock_clients(c) as advance:
            for node in c.nodes:
                restart(c, {node: BINARY})
                advance()

        for node in c.brokers.values():
            node.stop()
        mount(broker, disk)
        # A broker that is rolled back must read the metadata of the return, and report its log.
        restart(c, {c.brokers[1]: previous, c.brokers[2]: BINARY, broker: BINARY})
        assert read_all(c.bootstrap, "t") == [(0, b"early"), (1, b"late")]


@pytest.mark.slow
@pytest.mark.upgrade
@pytest.mark.parametrize("upgraded", [(1, 101), (2, 3, 102, 103)], ids=["a minority", "a majority"])
def test_nothing_waits_in_a_cluster_of_mixed_releases(upgraded, tmp_path):
    previous = binary_of(PREVIOUS)
    with Cluster(config=CONFIG, binary=previous) as c:
        binaries = {node: BINARY if node.id in upgraded else previous for node in c.nodes}
        c.create("t", [[1, 2, 3]], min_insync_replicas=2)
        values = []

        def check(event):
            minikafka("wait healthy --timeout 60s", bootstrap=c.bootstrap)
            assert produce_all(c.bootstrap, "t", [event]) == [(event, None, len(values))]
            values.append(event)
            assert read_all(c.bootstrap, "t") == list(enumerate(values))

        for node in c.nodes:
            restart(c, {node: binaries[node]})
        check(b"upgrade")

        for node in [*c.brokers.values(), *c.controllers.values()]:
            node.stop()
        for node in c.nodes:
            shutil.copytree(node.data, tmp_path / str(node.id))
        restart(c, binaries)
        check(b"clean stop")

        for node in c.nodes:
            node.kill()
        restart(c, binaries)
        check(b"kill of all nodes")

        for broker in c.brokers.values():
            broker.kill()
            unmount(broker)
            restart(c, {broker: binaries[broker]})
            check(b"disk %d replaced" % broker.id)

        for node in c.nodes:
            node.kill()
            shutil.rmtree(node.data)
            shutil.copytree(tmp_path / str(node.id), node.data)
        restart(c, binaries)
        del values[1:]
        check(b"backup restored")
