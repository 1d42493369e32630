"""The procedure in docs/operating/upgrade.md, with nodes of the previous release and the data of earlier ones."""

import shutil

import barrier
import kafka_tools
import pytest
from cases_share import ACCEPT, results
from clients import produce_all, read_all
from cluster import BINARY, Cluster, eventually
from config_support import covers
from deployment import mount, unmount
from maintenance import FEATURE, HIGHEST, level, stock_clients
from previous_release import PREVIOUS
from runner import FAILURE, minikafka
from upgrade_fixture import (
    StoredShareGroup,
    check_move,
    check_share_updates,
    fill_quota,
    fill_share_updates,
    unpack,
    values,
)

FINALIZE = f"features {FEATURE}={HIGHEST}"
# From this level on, a cluster has a founding id.
IDENTITY_LEVEL = 2
CONFIG = {
    "broker.heartbeat.interval.ms": 300,
    "offsets.topic.num.partitions": 2,
    "group.initial.rebalance.delay.ms": 0,
    # Each release must read the other's snapshots too.
    "metadata.log.max.record.bytes.between.snapshots": 1024,
}
UNFINALIZED = CONFIG | {"minikafka.auto.finalize.enable": "false"}


def versions(c):
    return minikafka("cluster info -o json", bootstrap=c.bootstrap).json()["versions"]


def await_previous_release(c, count):
    """Waits until `count` of the six brokers and controllers run the previous release."""

    def has_count():
        nodes = versions(c)["nodes"]
        assert len(nodes) == 6 and all(it["release"] for it in nodes), nodes
        return sum(it["release"] == PREVIOUS.version for it in nodes) == count

    eventually("the releases", has_count, 30)


def await_versions(c, exceptions):
    """Waits until `cluster info` shows the highest level for all nodes but the given ones."""

    def shows_them():
        nodes = versions(c)["nodes"]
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


def create_jobs(c):
    c.create("work", [[1, 2, 3]])
    StoredShareGroup(c, "workers", "work").configure(auto_offset_reset="earliest")


def accept_two_jobs(c):
    """Fails if the share group has forgotten an earlier acknowledgement."""
    (_, _, first), (_, _, last) = produce_all(c.bootstrap, "work", [b"a", b"b"], linger_ms=1000)
    group = StoredShareGroup(c, "workers", "work")
    member = group.join()
    assert group.acquire(member) == [[first, last, 1]]
    for offset in (last, first):
        assert [it["ErrorCode"] for it in results(member.acknowledge((offset, offset, ACCEPT)))] == [0]


@covers("minikafka.auto.finalize.enable")
def test_finalizing_needs_every_node_and_cannot_be_undone(tmp_path):
    unpack("release-0.2.0-stopped", tmp_path)
    with Cluster(data=tmp_path, config={"minikafka.auto.finalize.enable": "false"}) as c:
        assert level(c) == 0
        down = [c.brokers[3], c.controllers[103]]
        for node in down:
            node.stop()
        await_versions(c, {"broker 3": None, "controller 103": None})
        await_refusal(c, "Controller 103 is down or has not reported yet. Broker 3 is down")
        restart(c, dict.fromkeys(down, BINARY))
        finalize(c)
        for flags in ([], ["--downgrade"]):
            refused = minikafka(f"features {FEATURE}=0", *flags, bootstrap=c.bootstrap, code=FAILURE)
            assert "cannot be lowered" in refused.stderr


@pytest.mark.mostly_slow
@pytest.mark.parametrize("release", ["0.8.0", "0.2.0"])
def test_up_says_once_that_it_finalizes_old_data(tmp_path, release):
    unpack(f"release-{release}-stopped", tmp_path)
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
def test_clients_lose_nothing_in_an_upgrade_and_back(previous, layout):
    with Cluster(*layout, config=CONFIG, binary=previous) as c, stock_clients(c) as advance:
        create_jobs(c)
        assert fill_share_updates(c)

        def replace(node, binary):
            minikafka("wait safe-to-stop", str(node.id), bootstrap=c.bootstrap)
            restart(c, {node: binary})
            minikafka("wait healthy", bootstrap=c.bootstrap)
            advance()
            accept_two_jobs(c)

        # Each release opens directories that the other has created, also in the mixed cluster.
        topics = []
        for binary, remaining in [(BINARY, 0), (previous, 6)]:
            for node in c.nodes:
                replace(node, binary)
                topics.append(c.create(f"added-{len(topics)}", [[1, 2, 3]]))
                assert produce_all(c.bootstrap, topics[-1], [b"kept"]) == [(b"kept", None, 0)]
            await_previous_release(c, remaining)
            assert level(c) == 3

        assert [read_all(c.bootstrap, topic, count=1) for topic in topics] == [[(0, b"kept")]] * len(topics)
        check_share_updates(c)


@pytest.mark.slow
@pytest.mark.upgrade
@pytest.mark.parametrize(
    ("archive", "its_level"),
    [
        ("release-0.2.0-stopped", 0),
        ("release-0.3.0-stopped", 1),
        ("release-0.3.0-combined-stopped", 1),
        ("release-0.4.0-stopped", 2),
    ],
)
def test_an_unfinalized_cluster_is_upgraded_rolled_back_and_finalized(previous, archive, its_level, tmp_path):
    """A node is too old by the highest level that it supports, whatever level its cluster has finalized."""
    unpack(archive, tmp_path)
    with Cluster(data=tmp_path, config=UNFINALIZED, binary=previous) as c:
        if its_level >= IDENTITY_LEVEL:
            # A restart waits for all replicas, and this archive has a throttled one.
            check_move(c)
        create_jobs(c)
        assert level(c) == its_level
        stored_id = versions(c)["founding"]
        assert (stored_id is None) == (its_level < IDENTITY_LEVEL)

        with stock_clients(c, name="live") as advance:

            def replace(node, binary):
                # The archives have a topic with one replica.
                minikafka(
                    "wait safe-to-stop --accept-permanent --lease --at", node.http, bootstrap=c.bootstrap
                )
                restart(c, {node: binary})
                advance()
                accept_two_jobs(c)

            for node in c.nodes:
                replace(node, BINARY)
            await_previous_release(c, 0)
            await_versions(c, {})
            for node in (c.nodes[0], c.nodes[-1]):
                replace(node, previous)
                replace(node, BINARY)
            assert (level(c), versions(c)["founding"]) == (its_level, stored_id)

            finalize(c)
            id = eventually("the id", lambda: versions(c)["founding"], 30)
            assert stored_id in (None, id)
            files = [node.data / "minikafka-used-ids" for node in c.brokers.values()]
            eventually("the brokers store it", lambda: all(id in it.read_text() for it in files), 30)
            fill_quota(c)
            # From level 1 on, the archive has these updates already.
            if its_level == 0:
                assert fill_share_updates(c)

            for node in c.nodes:
                replace(node, BINARY)
            assert versions(c)["founding"] == id
        check_share_updates(c)


@pytest.mark.slow
@pytest.mark.upgrade
def test_the_previous_release_reads_what_this_one_writes_at_level_0(previous, tmp_path):
    unpack("release-0.2.0-stopped", tmp_path)
    with Cluster(data=tmp_path, config=UNFINALIZED) as c:
        create_jobs(c)
        assert fill_share_updates(c)

        nodes = [*c.brokers.values(), *c.controllers.values()]
        restart(c, dict.fromkeys(nodes, previous))
        check_share_updates(c)
        accept_two_jobs(c)

        restart(c, dict.fromkeys(nodes, BINARY))
        assert level(c) == 0
        finalize(c)
        accept_two_jobs(c)


@pytest.mark.slow
def test_kafkas_tool_finalizes_old_data(tmp_path):
    unpack("release-0.2.0-stopped", tmp_path)
    with Cluster(data=tmp_path, config=UNFINALIZED) as c:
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
def test_a_former_directory_that_0_4_0_has_recorded_erases_nothing_after_the_upgrade(previous, tmp_path):
    data = tmp_path / "data"
    unpack("release-0.4.0-stopped", data)
    # The archive has only the id of broker 3's former directory. This copy gets it, and lacks the next write.
    disk = shutil.copytree(data / "broker-3", tmp_path / "former")
    (disk / "former.properties").replace(disk / "meta.properties")

    with Cluster(data=data, config=UNFINALIZED) as c:
        check_move(c)
        barrier.await_replicas(c, in_sync=True)
        produce_all(c.bootstrap, "orders", [b"late"], enable_idempotence=True)
        for node in c.brokers.values():
            node.stop()
        mount(c.brokers[3], disk)
        c.brokers[3].start()
        marks = c.brokers[3].data / "minikafka-superseded-logs"
        eventually("it is recognised as a former directory", marks.exists, 30)

        # A broker that is rolled back must read the metadata of the return, and report its log.
        restart(c, {c.brokers[1]: previous, c.brokers[2]: BINARY})
        assert read_all(c.bootstrap, "orders") == list(enumerate([*values("orders", 0), b"late"]))


@pytest.mark.slow
@pytest.mark.upgrade
@pytest.mark.parametrize("upgraded", [(1, 101), (2, 3, 102, 103)], ids=["a minority", "a majority"])
def test_nothing_waits_in_a_cluster_of_mixed_releases(previous, upgraded, tmp_path):
    with Cluster(config=CONFIG, binary=previous) as c:
        binaries = {node: BINARY if node.id in upgraded else previous for node in c.nodes}
        c.create("t", [[1, 2, 3]], min_insync_replicas=2)
        written = []

        def check(event):
            minikafka("wait healthy --timeout 60s", bootstrap=c.bootstrap)
            assert produce_all(c.bootstrap, "t", [event]) == [(event, None, len(written))]
            written.append(event)
            assert read_all(c.bootstrap, "t") == list(enumerate(written))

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
        del written[1:]
        check(b"backup restored")
