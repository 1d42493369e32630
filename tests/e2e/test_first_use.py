"""Commands as a new user types them: without flags, in the directory where `up` runs."""

import os
import subprocess
import textwrap

import pytest
from cluster import BINARY, eventually

NOTE = "note: using the cluster in ./minikafka-data\n"


@pytest.fixture(params=[[]])
def run(request, tmp_path):
    """Runs commands beside a cluster that does not listen at the default addresses."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("MINIKAFKA_")}

    def run(words, stdin=""):
        command = [BINARY, *words.split()]
        return subprocess.run(
            command, check=False, cwd=tmp_path, env=environment, input=stdin, capture_output=True, text=True
        )

    timers = "-X broker.session.timeout.ms=6000 -X broker.heartbeat.interval.ms=300"
    run.up = run(f"up --lab --detach --base-port 0 {timers} {' '.join(request.param)}")
    assert run.up.returncode == 0, run.up
    yield run
    assert run("down").returncode == 0


@pytest.mark.parametrize("run", [[], ["--secure"]], ids=["plaintext", "secure"], indirect=True)
def test_commands_find_the_cluster_of_this_directory(run):
    assert run("health --live").stdout in ("ready\n", "alive\n")
    created = run("topic create plain")
    assert created.stderr == NOTE
    assert created.stdout.splitlines() == [
        "Created topic plain.",
        "It has 1 partition with 1 replica; --replication-factor chooses more.",
    ]
    wide = run("topic create wide --partitions 2 --replication-factor 3")
    assert "2 partitions with 3 replicas each." in wide.stdout
    assert "created automatically: 1 partition with 1 replica" in run("produce ordrs", "hi\n").stderr
    assert run("produce ordrs", "again\n").stderr == NOTE + "1 record delivered\n"
    assert run("consume ordrs --from beginning --exit-eof").stdout == "hi\nagain\n"
    explained = run("explain wide")
    assert (explained.returncode, explained.stderr) == (0, NOTE)
    # A cluster that is named is never replaced.
    assert (
        "plain" not in run("topic list -b 127.0.0.1:9092,127.0.0.1:9094,127.0.0.1:9096 --timeout 1s").stdout
    )
    assert run("health --at 127.0.0.1:1").returncode == 10


@pytest.mark.parametrize("run", [[], ["--combined"]], ids=["separate", "combined"], indirect=True)
def test_a_failed_write_fits_three_lines(run, request, tmp_path):
    bootstrap = run.up.stdout.split("bootstrap servers ")[1].split()[0]
    assert f"produce orders -b {bootstrap}\n" in run.up.stdout
    assert run("health --wait 30s").stdout == "ready\n"
    run("topic create demo --assignment 1:2:3 --config min.insync.replicas=2")
    assert run("produce demo", "hello\n").returncode == 0
    assert run("lab kill broker-2 3").returncode == 0

    def failure():
        text = run("produce demo -X retries=0 -X request.timeout.ms=1000", "hello\n").stderr
        count, *lines = text.removeprefix(NOTE).splitlines()
        assert count == "0 records delivered, 1 not", text
        assert sum(len(textwrap.wrap(line, 120)) for line in lines) <= 3, text
        return text

    text = failure()
    assert "REQUEST_TIMED_OUT (7); the record may be stored" in text and "refused" not in text
    assert "cause: Brokers 2 and 3 are in the ISR but are not responding." in text
    if request.node.callspec.id == "separate":
        eventually("the ISR shrinks", lambda: "has 1 in-sync replica" in run("explain demo").stdout, 30)
        assert "NOT_ENOUGH_REPLICAS (19); the record is not stored" in failure()
    else:
        assert "only 1 of 3 controllers are reachable" in text
    unhealthy = run(f"health -b {bootstrap}")
    assert unhealthy.returncode == 10 and "not ready" in unhealthy.stderr
    log = (tmp_path / "minikafka-data" / "config" / "up.log").read_text()
    assert [line.split()[0] for line in log.splitlines()] == ["lab:", "lab:"], log
