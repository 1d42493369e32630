"""What `minikafka check` aims at, when it kills, what it explores, and how a team makes it a required check."""

import json
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from check_apps import APP, EXAMPLES, HTTP, PORT, ROWS, SERVICE, SINK, STATE, TOPICS, check, values_in
from runner import minikafka

PYTHON = EXAMPLES / "python"
WORKER = "correct/api_and_worker.py"
OUTBOX = "correct/leased_outbox.py"
COMMIT = "consumer.commit(asynchronous=False)"
STORE = """with open(sys.argv[2], "ab") as file:
            file.writelines((record.value() or b"") + b"\\n" for record in records)
        """


def example(directory, name, old="", new=""):
    """The command for an example, with one change."""
    source = (PYTHON / name).read_text()
    assert old in source
    (directory / "app.py").write_text("import time\n" + source.replace(old, new))
    return ["--", sys.executable, "app.py"]


def faults(report):
    return {(it["kind"], it["name"]): it["faults"] for it in report["targets"]}


def runs(report):
    return {run["schedule"]: run["status"] for it in report["scenarios"] for run in it["runs"]}


@pytest.mark.slow
def test_a_team_accepts_the_loss_in_one_of_two_outputs(tmp_path):
    (tmp_path / "minikafka-check.toml").write_text(f"""
        command = ["{sys.executable}", "{PYTHON}/mistakes/second_topic_unchecked.py"]
        input = "in"
        output = ["out", "audit"]
        junit = "out.xml"
        [accept]
        "delivery-error-ignored@audit" = "best <effort>"
        "write-rejected/acks-0" = "fixed since"
    """)
    code, report = check(tmp_path, "--drain=3s", "--only=write-rejected")
    assert (code, report["verdict"], report["no_longer_found"]) == (0, "held", ["write-rejected/acks-0"]), (
        report
    )
    assert runs(report)["write-rejected:topic=audit"] == "accepted"
    assert runs(report)["write-rejected:topic=out"] == "held"
    assert "best <effort>" in ET.parse(tmp_path / "out.xml").find("testsuite/testcase/system-out").text
    assert "group billing, which no fault has reached" in [it["risk"] for it in report["untested"]]


@pytest.mark.slow
def test_the_topic_and_the_group_inside_a_service_are_found_without_their_names(tmp_path):
    flags = [it for it in SERVICE if it not in ("--topic", "orders:3")]
    app = example(
        tmp_path, WORKER, "consumer.subscribe", "producer.list_topics('orders')\nconsumer.subscribe"
    )
    code, report = check(tmp_path, *flags, "--only=leader-killed,commit-failed", *app, *PORT, *ROWS)
    expected = {("topic", "orders"): ["leader-killed"], ("group", "worker"): ["commit-failed"]}
    assert (code, faults(report)) == (0, expected), report


def test_env_names_the_variables_that_it_drops(tmp_path):
    (tmp_path / "minikafka-check.toml").write_text("env = {DATABASE = 'secret', LEVEL = 'info'}")
    result = minikafka("check --env=LEVEL=debug", cwd=tmp_path, code=None)
    assert "and drops DATABASE;" in result.stderr and "secret" not in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "schedule", "mistake"),
    [
        (
            STORE + COMMIT,
            f"{COMMIT}\n        {STORE}",
            "kill-before-write:group=worker",
            "commit-before-write",
        ),
        (STORE + COMMIT, f"{COMMIT}; time.sleep(0.5)\n        {STORE}", "backlog", "commit-before-write"),
        ('"earliest"', '"latest"', "partitions-added", "reset-to-latest"),
        (COMMIT, f"sys.excepthook = lambda *_: time.sleep(999); {COMMIT}", "commit-failed", "stuck"),
    ],
)
def test_the_mistake_of_a_worker_is_not_blamed_on_its_api(tmp_path, old, new, schedule, mistake):
    app = example(tmp_path, WORKER, old, new)
    code, report = check(tmp_path, *SERVICE, "--timeout=20s", "--schedule", schedule, *app, *PORT, *ROWS)
    findings = report["scenarios"][1]["findings"]
    assert (code, [it["mistake"] for it in findings]) == (1, [mistake]), report
    assert "orders" in findings[0]["evidence"]


@pytest.mark.slow
def test_being_ahead_brings_one_kill_and_no_finding(tmp_path):
    app = example(tmp_path, "correct/retry_table.py")
    code, report = check(
        tmp_path, *TOPICS, "--drain=20s", "--outage=2s", "--only=write-rejected", *app, *STATE
    )
    first, second, *_ = report["scenarios"][1]["runs"]
    assert (code, first["restarts"], second["restarts"]) == (0, 0, 1), report
    assert second["schedule"] == "write-rejected:topic=out:with=kill"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pending", "code", "is_certain"),
    [([], 1, [False]), (["--pending", values_in("outbox")], 0, []), (["--pending=true"], 1, [True])],
    ids=["unknown", "listed", "not listed"],
)
def test_only_the_list_of_pending_ids_settles_a_late_outbox(tmp_path, pending, code, is_certain):
    app = example(tmp_path, OUTBOX)
    found, report = check(tmp_path, *HTTP, *pending, "--schedule=kill-before-write", *app, *PORT, *STATE)
    row = report["scenarios"][1]
    assert (found, [not it["candidates"] for it in row["findings"]]) == (code, is_certain), report
    assert row["lost" if code else "pending"]


@pytest.mark.slow
@pytest.mark.parametrize(("pause", "flags", "code"), [(999, [], 1), (999, ["--filter"], 1), (4, [], 0)])
def test_output_that_ends_for_good_is_stuck_even_in_the_baseline(tmp_path, pause, flags, code):
    loop = f"due = time.time() + 4\nwhile True:\n    if time.time() > due: time.sleep({pause}); due += 999"
    app = example(tmp_path, OUTBOX, "while True:", loop)
    flags = [*flags, "--drain=8s", "--timeout=15s", "--only=response-lost"]
    found, report = check(tmp_path, *HTTP, *flags, *app, *PORT, *STATE)
    assert (found, [it["mistake"] for it in report["scenarios"][0]["findings"]]) == (
        code,
        code * ["output-ended"],
    ), report


@pytest.mark.slow
def test_exploring_finds_a_loss_that_needs_two_faults_and_prints_its_command(tmp_path):
    # It exits after a failed write, but only once.
    once = (
        "if error and not os.path.exists(it := os.environ['MINIKAFKA_CHECK_DIR'] + '/a b') and open(it, 'w'):"
    )
    app = example(tmp_path, APP, "if error:", once)
    code, report = check(
        tmp_path, *TOPICS, "--only=write-rejected", "--explore=3m", "--outage=2s", "-j1", *app
    )
    assert (code, [it["status"] for it in report["scenarios"]]) == (1, ["held", "held", "broken"]), report

    explored = report["scenarios"][2]
    again = subprocess.run(explored["repeat"], shell=True, cwd=tmp_path, capture_output=True, check=False)
    assert (again.returncode, runs(json.loads(again.stdout))) == (1, {explored["schedule"]: "broken"})


@pytest.mark.slow
def test_a_warning_fails_on_request_and_a_skipped_scenario_is_named(tmp_path):
    names = minikafka("check --schedule=?", code=None).stderr
    others = set(names.splitlines()[0].split("use one of ")[1].split(", ")) - {"tombstone"}
    flags = ["--bad-input", "--skip", ",".join(others), "--fail-on-warning", "--junit=out.xml"]
    code, report = check(tmp_path, *TOPICS, *flags, *example(tmp_path, "mistakes/poison.py"))
    assert (code, runs(report)) == (1, {"tombstone:topic=in": "held"}), report
    assert ET.parse(tmp_path / "out.xml").getroot().get("failures") == "1"
    assert any("zombie" in it["risk"] for it in report["untested"])


@pytest.mark.slow
def test_accepted_duplicates_do_not_end_the_search_for_a_loss(tmp_path):
    resend = "producer.produce('out', record.value(), on_delivery=again); producer.produce("
    app = example(
        tmp_path, "mistakes/gives_up.py", "attempt + 1)\n        producer.produce(", f"attempt + 1); {resend}"
    )
    flags = [
        "--guarantee=exactly-once",
        "--accept=no-transaction=known",
        "--only=write-rejected",
        "--outage=3s",
    ]
    code, report = check(tmp_path, *TOPICS, *flags, *app)
    assert (code, runs(report)["write-rejected:topic=out"]) == (1, "accepted"), report
    assert report["scenarios"][1]["lost"]


@pytest.mark.slow
def test_a_producer_that_goes_on_refusing_some_records_gets_a_warning(tmp_path):
    status = "self.send_response(503 if delivery.result() else 200)"
    broken = "delivery.result() and setattr(Orders, 'failed', True); "
    broken += status.replace(" else", " or (hasattr(Orders, 'failed') and order[-3] % 2) else")
    app = example(tmp_path, "correct/http_producer.py", status, broken)
    code, report = check(tmp_path, *HTTP, "--schedule=write-rejected", *app, *PORT)
    assert (code, [it["mistake"] for it in report["scenarios"][1]["warnings"]]) == (0, ["keeps-refusing"]), (
        report
    )


@pytest.mark.slow
def test_a_restart_that_is_slower_than_the_first_start_is_no_stall(tmp_path):
    start = "time.sleep(22 if os.path.exists(sys.argv[2]) else 8); open(sys.argv[2], 'w')\nservers ="
    app = example(tmp_path, "correct/http_producer.py", "servers =", start)
    code, report = check(
        tmp_path, *HTTP, "--timeout=20s", "--schedule=kill-before-write", *app, *PORT, *STATE
    )
    assert code == 0, report


@pytest.mark.slow
def test_a_later_kill_neither_cures_one_stuck_partition_nor_appears_in_the_report(tmp_path: Path) -> None:
    pauses = f"""try:
            {COMMIT}
        except Exception:
            consumer.pause(consumer.assignment()[:1])"""
    app = example(tmp_path, APP, COMMIT, pauses)
    code, report = check(
        tmp_path, *TOPICS, "--timeout=20s", "--schedule=commit-failed,kill-before-commit", *app
    )

    assert (code, runs(report)) == (1, {"commit-failed:group=billing": "broken"}), report
    run = report["scenarios"][1]
    assert run["stuck"] and "kill-before-commit" not in run["repeat"], run


STALL_BROKERS_ON_SIGTERM = """
import contextlib, pathlib, signal

def stall_brokers(*_):
    own = bytes(pathlib.Path(os.environ["MINIKAFKA_CHECK_DIR"]).with_name("cluster") / "config" / "broker-")
    brokers = []
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            brokers += [int(path.parent.name)] if own in path.read_bytes() else []
    for sent in (signal.SIGSTOP, signal.SIGCONT):
        for pid in brokers:
            os.kill(pid, sent)
        time.sleep(1)
    os._exit(0)

signal.signal(signal.SIGTERM, stall_brokers)
servers ="""


@pytest.mark.slow
def test_the_last_sigterm_is_repeated_twice_if_the_input_stalls_each_time(tmp_path):
    app = example(tmp_path, "correct/sink.py", "servers =", STALL_BROKERS_ON_SIGTERM)
    code, report = check(tmp_path, *SINK, "--schedule=sigterm", *app, *ROWS)
    assert (code, report["scenarios"][1]["restarts"]) == (0, 5), report
