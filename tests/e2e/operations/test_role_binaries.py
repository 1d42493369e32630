"""`minikafka-broker` and `minikafka-controller`: by hand, beside the subcommands, and under the entry point."""

import contextlib
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from clients import produce_all, read_all
from cluster import BINARY, ROOT, children, eventually, free_base
from crashes import await_exit, node_process
from manual_pages import FENCED, commands, run_in, shows
from namespaces import in_namespaces
from runner import minikafka, run_program

ROLES = ("broker", "controller")
USAGE = 2


def binary_of(role):
    return BINARY.with_name(f"minikafka-{role}")


class Nodes(contextlib.ExitStack):
    """Controller 100 and brokers with small ids, each with its own file and log."""

    def __init__(self, directory):
        super().__init__()
        self.directory, self.base = directory, free_base()

    def address(self, node_id):
        return f"127.0.0.1:{self.base + node_id}"

    def file(self, role, node_id, *more):
        listener = "PLAINTEXT" if role == "broker" else "CONTROLLER"
        lines = [
            f"process.roles={role}",
            f"node.id={node_id}",
            f"listeners={listener}://{self.address(node_id)}",
            "controller.listener.names=CONTROLLER",
            f"controller.quorum.voters=100@{self.address(100)}",
            "minikafka.cluster.id=role-binaries",
            f"minikafka.http.listen=127.0.0.1:{self.base + 101 + node_id}",
            f"log.dirs={self.directory / str(node_id)}",
            "broker.heartbeat.interval.ms=300",
            "broker.session.timeout.ms=3000",
            *more,
        ]
        path = self.directory / f"{node_id}.properties"
        path.write_text("\n".join(lines) + "\n")
        return path

    def start(self, name, *command):
        with (self.directory / f"{name}.log").open("w") as log:
            return self.enter_context(node_process(command, stdout=log, stderr=log))

    def await_log(self, name, text):
        log = self.directory / f"{name}.log"
        eventually(f"{name} logs {text}", lambda: text in log.read_text(), 60)
        return log.read_text()


@pytest.fixture
def nodes(tmp_path):
    with Nodes(tmp_path) as running:
        yield running


def test_a_record_with_acks_all_outlives_its_leader(nodes):
    nodes.start("controller", binary_of("controller"), "--config", nodes.file("controller", 100))
    brokers = {n: nodes.start(n, binary_of("broker"), "--config", nodes.file("broker", n)) for n in (1, 2)}
    for n in brokers:
        nodes.await_log(n, "Kafka Server started")
    survivor = nodes.address(2)
    minikafka("topic create t --assignment 1:2 --config min.insync.replicas=2", bootstrap=survivor)
    assert produce_all(survivor, "t", [b"kept"], acks="all") == [(b"kept", None, 0)]

    brokers[1].kill()
    eventually(
        "broker 2 leads", lambda: "Leader: 2" in minikafka("topic describe t", bootstrap=survivor).stdout, 60
    )
    # Below the minimum ISR, the high watermark stays where the follower last saw it.
    minikafka("configs set --topic t min.insync.replicas=1", bootstrap=survivor)
    assert read_all(survivor, "t", count=1) == [(0, b"kept")]

    brokers[2].terminate()
    assert brokers[2].wait(60) == 0


@in_namespaces()
def test_the_manuals_commands_start_a_controller_and_a_broker(request, tmp_path):
    for binary in (BINARY, *map(binary_of, ROLES)):
        (tmp_path / binary.name).symlink_to(binary.resolve())
    section = tmp_path / "section.md"
    section.write_text(FENCED.search((ROOT / "docs/operating/deploy.md").read_text())[0])
    steps = commands(section)

    # One shell runs them all, because the last line stops its jobs.
    script = ["set -e", "trap 'kill -9 $(jobs -p) 2>/dev/null || true' EXIT", *(line for line, _ in steps)]
    result = run_in(tmp_path, "\n".join(script))
    assert result.returncode == 0, result.stdout
    assert shows("".join(shown for _, shown in steps), result.stdout), result.stdout
    assert (tmp_path / "1/.kafka_cleanshutdown").exists()


def test_a_bare_name_is_a_directory_below_the_working_one(nodes, monkeypatch):
    monkeypatch.chdir(nodes.directory)
    for role, node_id in (("controller", 100), ("broker", 1)):
        nodes.start(role, binary_of(role), "--config", nodes.file(role, node_id, f"log.dirs={role}"))
    nodes.await_log("broker", "Kafka Server started")
    assert (nodes.directory / "broker/meta.properties").exists()


@pytest.mark.parametrize("role", ROLES)
def test_a_json_log_ends_with_the_fatal_error(nodes, role):
    (nodes.directory / "a-file").touch()
    settings = ["minikafka.log.format=json", f"log.dirs={nodes.directory}/a-file/x"]
    file = nodes.file(role, 100 if role == "controller" else 1, *settings)
    for program in ([binary_of(role)], [BINARY, role]):
        result = run_program(*program, "--config", file, code=1)
        last = json.loads(result.stdout.splitlines()[-1])
        assert (last["level"], f"error: {last['message']}\n") == ("ERROR", result.stderr)


def opening_lines(log):
    """The lines of the start-up routine, without their times and the process id."""
    lines = [line for line in log.splitlines() if line.endswith("(minikafka_node::startup)")]
    return [re.sub(r"^\[.*?\] |pid \d+", "", line) for line in lines]


@pytest.mark.parametrize("role", ROLES)
def test_a_binary_logs_and_warns_as_its_subcommand_does(nodes, role):
    risky = ["unclean.leader.election.enable=true", "num.io.threads=3"]
    file = nodes.file(role, 100 if role == "controller" else 1, *risky)
    logs = []
    for name, program in (("binary", [binary_of(role)]), ("subcommand", [BINARY, role])):
        node = nodes.start(name, *program, "--config", file, "-X", " num.partitions = 7 ")
        logs.append(opening_lines(nodes.await_log(name, "loses acknowledged records")))
        node.kill()
        node.wait()

    assert logs[0] == logs[1]
    assert re.match(r"INFO minikafka \S+ starting", logs[0][0])
    assert ("unoptimised" in logs[0][1]) == ("unoptimised" in minikafka("--version").stdout)
    assert any("num.partitions = 7" in line for line in logs[0])
    assert any(line.startswith("WARN") and "num.io.threads" in line for line in logs[0])


def test_two_binaries_share_a_combined_nodes_file_with_a_warning(nodes):
    listeners = f"listeners=PLAINTEXT://{nodes.address(1)},CONTROLLER://{nodes.address(100)}"
    file = nodes.file("broker,controller", 100, listeners, "minikafka.http.listen=127.0.0.1:0")
    for role in ROLES:
        assert "is run by `minikafka node`" in minikafka(role, "--config", file, code=USAGE).stderr
        nodes.start(role, binary_of(role), "--config", file, "-X", f"log.dirs={nodes.directory / role}")
        assert (
            "WARN" in re.search(f".*this program runs only a {role}", nodes.await_log(role, "runs only"))[0]
        )
    nodes.await_log("broker", "Kafka Server started")


@pytest.mark.parametrize(("role", "other"), [("broker", "controller"), ("controller", "broker")])
def test_under_the_entry_point_a_binary_exits_as_its_subcommand_does(nodes, role, other):
    node_id = {"broker": 1, "controller": 100}
    (nodes.directory / "a-file").touch()

    def fails(file, flags, code):
        by_binary = run_program(binary_of(role), "--config", file, "--mounted=m", *flags, code=code)
        by_subcommand = minikafka(role, "--config", file, "--mounted=m", *flags, code=code)
        assert by_binary.stderr == by_subcommand.stderr
        return by_binary.stderr

    assert "is run by" in fails(nodes.file(other, node_id[other]), [], USAGE)
    assert "a-file" in fails(nodes.file(role, node_id[role], f"log.dirs={nodes.directory}/a-file/x"), [], 1)
    assert fails(nodes.file(role, node_id[role]), ["--supervisor", "4194304"], 1)
    invalid = nodes.file(role, node_id[role], "num.partitions=x", "message.max.bytes=y")
    assert len(fails(invalid, [], USAGE).splitlines()) == 2
    run_program(binary_of(role), "--config", invalid, code=USAGE)


def node_command(entry_point):
    [node] = children(entry_point.pid)
    return Path(f"/proc/{node}/cmdline").read_text().split("\0--config\0")[0].split("\0")


def copy_of_minikafka(directory):
    """A symbolic link would still lie beside the other two binaries."""
    copy = directory / "minikafka"
    try:
        os.link(BINARY, copy)
    except OSError:
        shutil.copy(BINARY, copy)
    return copy


def fake_binary(path, version):
    """It notes each call, and runs no node."""
    path.write_text(f'#!/bin/sh\necho "$*" >>"$0.calls"\necho "{path.name} {version}"\n')
    path.chmod(0o755)


def test_the_entry_point_runs_the_binary_of_each_role(nodes):
    files = {"broker": nodes.file("broker", 1), "controller": nodes.file("controller", 100)}
    entry_points = {role: nodes.start(role, BINARY, "container", "--config", files[role]) for role in ROLES}
    nodes.await_log("broker", "Kafka Server started")

    for role, entry_point in entry_points.items():
        assert node_command(entry_point) == [str(binary_of(role).resolve())]
        entry_point.terminate()
        assert entry_point.wait(60) == 0


@pytest.mark.parametrize("neighbour", ["missing", "stale", "not executable"])
def test_without_a_fitting_binary_the_entry_point_runs_its_own_role(nodes, tmp_path, neighbour):
    program = copy_of_minikafka(tmp_path)
    if neighbour == "stale":
        fake_binary(tmp_path / "minikafka-controller", "0.6.0 (commit unknown, data format 10)")
    elif neighbour == "not executable":
        (tmp_path / "minikafka-controller").touch()

    entry_point = nodes.start("c", program, "container", "--config", nodes.file("controller", 100))
    log = nodes.await_log("c", "listening on")
    assert node_command(entry_point) == [str(program), "controller"]
    assert ("WARN running `minikafka controller` instead of" in log) == (neighbour != "missing")


def test_up_runs_no_neighbouring_binary(tmp_path):
    program = copy_of_minikafka(tmp_path)
    for role in ROLES:
        fake_binary(tmp_path / f"minikafka-{role}", minikafka("--version").stdout.split(" ", 1)[1].strip())

    line = [program, "up", "--until-eof", "--base-port=0", "--brokers=1", "--controllers=1"]
    with subprocess.Popen(line, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as up:
        assert any(printed.startswith("ready after") for printed in up.stdout)
        up.communicate(timeout=60)
    assert up.returncode == 0
    assert not list(tmp_path.glob("*.calls"))


def test_a_dynamic_quorum_is_refused_at_once_and_forms_with_the_printed_setting(tmp_path):
    base = free_base()
    addresses = {n: f"127.0.0.1:{base + n}" for n in (1, 2, 3)}
    initial = ",".join(f"{n}@{address}:{n}EXY6aqzQY-32P5TStzaFg" for n, address in addresses.items())

    def start(stack, n, **more):
        variables = {
            "KAFKA_NODE_ID": str(n),
            "KAFKA_PROCESS_ROLES": "controller",
            "KAFKA_LISTENERS": f"CONTROLLER://{addresses[n]}",
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": ",".join(addresses.values()),
            "STORAGE_FORMAT_ARGS": f"--initial-controllers {initial}",
            "KAFKA_LOG_DIRS": str(tmp_path / str(n)),
            "KAFKA_MINIKAFKA_HTTP_LISTEN": f"127.0.0.1:{base + 10 + n}",
        }
        with (tmp_path / f"{n}.log").open("w") as log:
            process = node_process([BINARY, "container"], env=variables | more, stdout=log, stderr=log)
            return stack.enter_context(process)

    with contextlib.ExitStack() as stack:
        assert await_exit(start(stack, 1), 30) == USAGE
        assert not (tmp_path / "1").exists()
        advice = dict(re.findall(r"(?m)^ +(KAFKA_\w+): (.*)", (tmp_path / "1.log").read_text()))

        for n in addresses:
            start(stack, n, **advice)
        for n in addresses:
            assert minikafka(f"health --at 127.0.0.1:{base + 10 + n} --wait 60s").stdout == "ready\n"
