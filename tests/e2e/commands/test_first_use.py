"""Commands as a new user types them: without flags, in the directory where `up` runs."""

import pytest
from cluster import eventually
from isolation import require_own_network
from runner import minikafka

NOTE = "note: using the cluster in ./minikafka-data\n"


@pytest.fixture(params=[[]])
def run(request, tmp_path):
    """Runs commands beside a cluster that does not listen at the default addresses."""
    require_own_network()

    def run(words, stdin=""):
        return minikafka(words, cwd=tmp_path, stdin=stdin, code=None)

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
        "It has 1 partition with 3 replicas.",
    ]
    wide = run("topic create wide --partitions 2 --replication-factor 3")
    assert "2 partitions with 3 replicas each." in wide.stdout
    assert "created automatically: 1 partition with 3 replicas" in run("produce ordrs", "hi\n").stderr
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
def test_the_lab_of_this_directory_kills_nodes_by_name_or_id(run, tmp_path):
    bootstrap = run.up.stdout.split("bootstrap servers ")[1].split()[0]
    assert f"produce orders -b {bootstrap}\n" in run.up.stdout
    assert run("health --wait 30s").stdout == "ready\n"
    assert run("lab kill broker-2 3").returncode == 0
    assert run(f"health -b {bootstrap}").returncode == 10
    log = tmp_path / "minikafka-data" / "config" / "up.log"
    eventually("both exits are reported", lambda: log.read_text().count("\n") >= 2, 30)
    assert [line.split()[0] for line in log.read_text().splitlines()] == ["lab:", "lab:"]
    assert run("lab heal").returncode == 0


def test_near_misses_get_the_right_name_and_bare_commands_work(run):
    assert "3 partitions with 2 replicas" in run("topic create orders -p 3 -r 2 -c retention.ms=1").stdout
    for words, name in [
        ("topic create t --config min.insync.replica=2", "min.insync.replicas"),
        ("configs set orders log.retention.ms=5", "retention.ms"),
        ("topic describe order", "orders"),
        ("topic delete Orders", "orders"),
        ("consume odrers", "orders"),
        ("offsets order", "orders"),
        ("explain order", "orders"),
        ("lab kill --leader-of order:0", "orders:0"),
        ("lab scenario minisr", "min-isr"),
    ]:
        assert f"did you mean {name}?" in run(words).stderr, words
    assert "did you mean" not in run("topic describe invoices").stderr

    assert run("explain").stdout.splitlines()[0] == run("explain --cluster").stdout.splitlines()[0]
    assert run("explain --acks 1").returncode == 2
    assert run("ui").stdout.strip() in run.up.stdout.splitlines()
    assert "NOT_ENOUGH_REPLICAS" in run("lab fail produce --error NotEnoughReplicasException").stdout
