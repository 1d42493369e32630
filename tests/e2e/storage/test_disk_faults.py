"""The injected disk faults act on real nodes as a full disk and a power loss would."""

import contextlib

import cluster as lab
import disk_faults
import pytest
from clients import Raw, read_all
from disk_faults import write_until_refused
from error_codes import ErrorCode
from runner import minikafka, run_program
from standalone import Standalone


def test_a_limited_disk_stays_full_across_a_restart(tmp_path):
    with Standalone(tmp_path) as c:
        c.add("controller")
        broker = c.add("broker")
        c.create("full", [[2]])
        disk_faults.limit(broker, free=100_000)
        with contextlib.closing(Raw(broker)) as raw:
            written = write_until_refused(raw, "full")
        assert 50 < written < 100
        broker.kill()
        broker.start()
        lab.eventually("the broker listens", lambda: c.metadata("full"), 30)
        assert disk_faults.free_bytes(broker) < 50_000
        with contextlib.closing(Raw(broker)) as raw:
            lab.eventually(
                "a refusal",
                lambda: raw.produce("full", b"x" * 50_000)[0] == ErrorCode.KAFKA_STORAGE_ERROR,
                30,
            )
            disk_faults.unlimit(broker)
            lab.eventually("a write", lambda: raw.produce("full", b"x" * 50_000)[0] == 0, 30)
        assert len(read_all(broker.kafka, "full")) == written + 1


def test_a_power_loss_drops_only_unsynced_records():
    with lab.Cluster("--lab", "--combined", "--brokers", "1") as c:
        node = c.brokers[1]
        c.create("synced", [[1]], flush_messages=1)
        c.create("unsynced", [[1]])
        with contextlib.closing(Raw(node)) as raw:
            assert [raw.produce(topic, b"record")[0] for topic in ("synced", "unsynced")] == [0, 0]
        refused = minikafka("lab disk", node.data, "--power-loss", "all", code=1)
        assert "kill the node first" in refused.stderr
        assert disk_faults.power_loss(node) > 0
        node.start()
        node.ready()
        assert len(read_all(c.bootstrap, "synced")) == 1
        assert len(read_all(c.bootstrap, "unsynced")) == 0


@pytest.mark.parametrize("command", ["up", "broker"])
def test_a_file_system_without_locks_is_not_taken_for_another_process(tmp_path, command):
    base = lab.free_base()
    config = tmp_path / "broker.properties"
    config.write_text(
        f"process.roles=broker\nnode.id=1\nlog.dirs={tmp_path}/data\nlisteners=PLAINTEXT://127.0.0.1:{base}\n"
        "controller.listener.names=CONTROLLER\n"
        f"controller.quorum.voters=2@127.0.0.1:{base + 100}\nminikafka.http.listen=127.0.0.1:{base + 200}\n"
    )
    flags = {"up": ["--base-port", base, "--data-dir", tmp_path / "data"], "broker": ["--config", config]}
    strace = ["strace", "-f", "-o", tmp_path / "calls", "-e", "inject=flock:error=ENOLCK"]
    failed = run_program(*strace, lab.BINARY, command, *flags[command], code=1)
    assert "No locks available" in failed.output and "in use" not in failed.output


def test_a_node_whose_lock_cannot_be_opened_is_not_taken_to_run(tmp_path):
    with lab.Cluster("--combined", "--brokers=1", data=tmp_path):
        pass
    lock = tmp_path / "node-1" / ".lock"
    lock.unlink()
    lock.mkdir()
    failed = minikafka(
        "up --combined --brokers=1 --base-port", lab.free_base(), "--data-dir", tmp_path, code=1
    )
    assert str(lock) in failed.output and "still running" not in failed.output


@pytest.mark.parametrize("flags", [[], ["--fresh"]], ids=["resumed", "fresh"])
def test_up_starts_after_its_first_write_was_interrupted(tmp_path, flags):
    (tmp_path / "minikafka-up.tmp").write_text('{"form')
    with lab.Cluster("--combined", "--brokers=1", *flags, data=tmp_path) as c:
        assert c.create("t", [[1]])
    assert not (tmp_path / "minikafka-up.tmp").exists()
