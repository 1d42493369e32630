"""The web UI of `up` has its own process, whose failure leaves the cluster running."""

import os
import pathlib
import signal
import sys

import pytest
from clients import produce_all
from cluster import BINARY, Cluster, eventually, processes_with
from lab_client import Lab, request
from web_console import scan

ONE_NODE = ("--lab", "--combined", "--brokers", "1")


def ui_processes(c: Cluster) -> list[int]:
    assert c.supervisor
    return list(processes_with("cmdline", f"\0ui\0--supervisor\0{c.supervisor.pid}\0"))


def test_a_failed_ui_is_reported_and_restarted_and_its_faults_end() -> None:
    with Cluster(*ONE_NODE, timers={}) as c:
        lab = Lab.of(c)
        node = c.brokers[1]
        assert not ui_processes(c), "the first request starts it"
        # A node that the lab has started must not end with the lab.
        lab.act("stop", 1)
        node.gone()
        lab.act("start", 1)
        node.ready()
        c.create("t", [[1]])
        pid = node.pid
        lab.call("POST", "/v1/lab/rules", {"api": "Produce", "error": "INVALID_RECORD", "for_ms": 600_000})
        lab.act("slow_disk", 1, delay_ms=10, for_ms=600_000)
        lab.act("pause", 1, for_ms=600_000)

        (ui,) = ui_processes(c)
        os.kill(ui, signal.SIGKILL)
        assert "SIGKILL" in c.event("ui_ended", 30)["how"]
        assert node.is_undisturbed()
        assert node.pid == pid
        produce_all(c.bootstrap, "t", [b"x"])
        assert c.state("t", 0, 1)["log_end_offset"] == 1
        # The address and the key stay.
        lab.act("kill", 1)
        node.gone()


@pytest.mark.slow
@pytest.mark.parametrize("state", ["running", "hung", "orphaned"])
def test_the_ui_ends_with_up(state: str) -> None:
    with Cluster(*ONE_NODE) as c:
        Lab.of(c).tables()
        (ui,) = ui_processes(c)
        if state == "hung":
            os.kill(ui, signal.SIGSTOP)
        c.supervisor.send_signal(signal.SIGKILL if state == "orphaned" else signal.SIGTERM)
        assert c.supervisor.wait(60) == (-signal.SIGKILL if state == "orphaned" else 0)
        eventually("the UI has exited", lambda: not ui_processes(c), 30)
        assert all(it["event"] != "ui_ended" for it in c.events)
        supervised = f"--supervisor\0{c.supervisor.pid}\0"
        eventually("the node has exited", lambda: not processes_with("cmdline", supervised), 60)


@pytest.mark.slow
def test_a_ui_that_fails_at_its_start_is_reported_with_its_output(tmp_path: pathlib.Path) -> None:
    program = tmp_path / "minikafka"
    program.write_bytes(BINARY.read_bytes())
    program.chmod(0o755)
    with Cluster(*ONE_NODE, binary=program) as c:
        working = program.rename(tmp_path / "working")
        program.write_text("#!/bin/sh\necho panicked >&2\nexit 101\n")
        program.chmod(0o755)
        with pytest.raises(ConnectionError):
            Lab.of(c).tables()
        assert c.event("ui_ended", 30) == {
            "event": "ui_ended",
            "how": "exit status: 101",
            "log": ["panicked"],
        }
        working.replace(program)
        Lab.of(c).until("the node runs", lambda tables: tables["nodes"]["1"]["state"] == "running")


@pytest.mark.slow
def test_the_ui_starts_after_its_files_have_changed(tmp_path: pathlib.Path) -> None:
    program = tmp_path / "minikafka"
    program.write_bytes(BINARY.read_bytes())
    program.chmod(0o755)
    schema = tmp_path / "edited.avsc"
    schema.write_text('"int"')
    with Cluster(*ONE_NODE, f"--schema=1={schema}", binary=program) as c:
        c.create("t", [[1]])
        produce_all(c.bootstrap, "t", [b"\0\0\0\0\1\2"])
        schema.write_text("{")
        if sys.platform == "linux":
            program.unlink()
        assert "edited.avsc: invalid JSON" in scan(Lab.of(c), topic="t", value="absent")[1]["undecoded"]


def test_the_root_of_a_node_points_to_the_ui_and_lists_routes_that_exist() -> None:
    with Cluster(*ONE_NODE) as c:
        address = c.brokers[1].http
        with request(address, "GET", "/") as response:
            text = response.read().decode()
        assert "web UI" in text
        for path in [line.split()[0] for line in text.splitlines() if line.startswith("/")]:
            with request(address, "GET", path) as response:
                assert response.status != 404, path
        with request(address, "GET", "/topics") as response:
            assert response.status == 404
            assert b"/ lists them" in response.read()
