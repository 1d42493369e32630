"""`minikafka check` on the example applications, its reports, and the applications that it cannot judge."""

import os
import re
import signal
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
import web
from check_apps import (
    APP,
    CORRECT,
    CURES,
    EXAMPLES,
    MISTAKES,
    MORE_CORRECT,
    SINK,
    TOPICS,
    App,
    check,
    command,
    judge,
    variant,
)
from cluster import BINARY, ROOT, children, eventually, processes_with
from runner import minikafka
from web import expect

LOSSY = EXAMPLES / "python" / "mistakes" / "ignores_errors.py"
AUDIT = """\
    producer.flush()
    for record in records:
        producer.produce("audit", record.value())
    producer.flush()"""
EACH_FAULT = [
    *("write-rejected", "write-retried", "response-lost:topic=out", "leader-moved", "write-held:for=1ms"),
    *("coordinator-moved", "commit-failed", "rebalance", "kill-before-write:for=1ms", "kill-before-commit"),
    *("zombie", "aborted-input", "throttled", "backlog", "sigterm:topic=out", "outage:with=rebalance"),
    *("leader-killed", "too-few-replicas:for=1ms", "rolling-restart", "broker-down-at-start"),
    *("cluster-outage:with=start", "partitions-added"),
]


@pytest.mark.slow
@pytest.mark.parametrize("app", MISTAKES, ids=str)
def test_a_mistake_is_caught_and_named(tmp_path, app):
    """In the gate, the unit tests of tools/check have a row for each mistake."""
    judge(tmp_path, app, app.scenario)


@pytest.mark.slow
@pytest.mark.parametrize("app", CURES, ids=str)
def test_the_advice_cures_the_mistake(tmp_path: Path, app: App) -> None:
    judge(tmp_path, app, CURES[app].scenario)


@pytest.mark.slow
def test_each_default_fault_hits_the_correct_python_application_and_does_no_harm(tmp_path: Path) -> None:
    """One cluster serves all faults. Which runs a scenario consists of is a unit test in tools/check."""
    flags = ["--ordered", "--drain=2s", "--outage=1s", "--backlog=24", "--schedule", ",".join(EACH_FAULT)]
    code, report = check(tmp_path, *TOPICS, *flags, "--", sys.executable, APP)

    run = report["scenarios"][1]
    assert (code, run["status"]) == (0, "held"), report
    assert len(run["schedule"].split(",")) == len(EACH_FAULT)
    assert run["duplicated"] and run["restarts"], "duplicates do not break at-least-once"


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_the_correct_python_application_passes_every_scenario(tmp_path):
    report = judge(tmp_path, CORRECT[0])
    assert len(report["scenarios"]) == 23 and not list(tmp_path.iterdir())
    assert {"--bad-input", "--break and --repair"} < {it["flag"] for it in report["untested"]}
    killed = next(it for it in report["scenarios"] if it["name"] == "kill-before-commit")
    assert killed["duplicated"] and killed["restarts"], "duplicates do not break at-least-once"


@pytest.mark.slow
@pytest.mark.parametrize("app", CORRECT[1:] + MORE_CORRECT, ids=str)
def test_a_correct_application_passes(tmp_path, app):
    """check_campaign.py runs them through all scenarios."""
    judge(tmp_path, app, "write-rejected,kill-before-commit")


@pytest.mark.parametrize("in_browser", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_failure_leaves_junit_xml_and_a_recording_that_the_ui_replays(tmp_path, in_browser):
    line = "check --only write-rejected --drain=2s --junit out.xml"
    result = minikafka(line, *TOPICS, "--", sys.executable, LOSSY, cwd=tmp_path, timeout=None, code=1)
    evidence = r"group billing committed offset \d+ after the write of record \d+ .* was rejected with INVALID_RECORD"
    assert re.search(evidence, result.stdout), result
    assert "[2/2] write-rejected: BROKEN" in result.stderr
    suite = ET.parse(tmp_path / "out.xml").getroot()
    assert (suite.get("tests"), suite.get("failures")) == ("2", "1")
    assert re.match(evidence, suite.find("testsuite/testcase[@name='write-rejected']/failure").get("message"))

    if not in_browser:
        return
    replay = [
        BINARY,
        *re.search(r"replay: minikafka (.*)", result.stdout)[1].split(),
        "--listen",
        "127.0.0.1:0",
    ]
    with subprocess.Popen(replay, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as ui:
        try:
            with web.chromium() as browser, web.visit(browser, ui.stdout.readline().split()[-1]) as page:
                expect(page.locator("#requests")).to_contain_text(re.compile(evidence))
                expect(page.locator("#writes")).to_contain_text("INVALID_RECORD")
                expect(page.locator('#timeline .marker[title*="Produce · INVALID_RECORD"]')).to_be_visible()
                web.assert_accessible(page)
        finally:
            ui.terminate()


@pytest.mark.slow
def test_a_template_a_dead_letter_topic_and_an_id_in_a_header(tmp_path):
    (tmp_path / "app.py").write_text(
        APP.read_text()
        .replace("on_delivery(error: KafkaError | None, _: Message)", "on_delivery(error, record)")
        .replace('raise SystemExit(f"a write failed: {error}")', 'producer.produce("dead", record.value())')
        .replace("record.value(), record.key(),", 'record.value()[6:], b"", headers=record.headers(),')
    )
    flags = [
        "--dead-letter",
        "dead",
        "--template",
        "order={id}",
        "-H",
        "trace=<{id}>",
        "--only",
        "write-rejected",
    ]
    code, report = check(
        tmp_path, *TOPICS, *flags, "--guarantee", "exactly-once", "--", sys.executable, "app.py"
    )
    assert (code, report["scenarios"][1]["restarts"]) == (0, 0), report


@pytest.mark.slow
def test_a_record_that_reaches_only_one_of_two_outputs_is_lost(tmp_path):
    app = variant(tmp_path, "    producer.flush()", AUDIT)
    code, report = check(
        tmp_path, *TOPICS, "--output", "audit", "--drain=3s", "--only", "write-rejected", "--", *app
    )
    assert code == 1 and "for audit was rejected" in report["scenarios"][1]["findings"][0]["evidence"], report


@pytest.mark.slow
@pytest.mark.parametrize(("redelivers", "code"), [(True, 0), (False, 3)])
def test_a_record_in_a_retry_topic_is_not_lost(tmp_path, redelivers, code):
    retry = 'producer.produce("retry", _.value(), _.key())'
    app = variant(tmp_path, 'raise SystemExit(f"a write failed: {error}")', retry)
    later = f'"{BINARY}" consume retry --from beginning -b {{bootstrap}} | while read -r it; do sleep 3; '
    later += f'echo "$it" | "{BINARY}" produce out -b {{bootstrap}}; done &'
    command = ["sh", "-c", f'{later if redelivers else ""} exec "$0" "$1"', *app]
    flags = [
        "--drain=2s",
        "--topic",
        "retry",
        "--only",
        "write-rejected",
        "--timeout",
        "90s" if redelivers else "15s",
    ]
    found, report = check(tmp_path, *TOPICS, *flags, "--", *command)
    assert (found, report["scenarios"][1]["lost"]) == (code, 0), report
    assert redelivers or "went to topic retry" in report["scenarios"][1]["reason"], report


@pytest.mark.slow
def test_a_check_without_an_applicable_scenario_is_inconclusive(tmp_path):
    """In the gate, `the_verdict_is_the_worst_applicable_result` has this case."""
    sink = next(app for app in MISTAKES if app.flags == SINK)
    code, report = check(tmp_path, *SINK, "--output", "out", "--only", "write-rejected", "--", *command(sink))
    assert code == 3 and "nothing was written to out" in report["scenarios"][0]["reason"], report


@pytest.mark.slow
def test_the_scenarios_of_writes_do_not_apply_to_a_sink(tmp_path):
    sink = next(app for app in MISTAKES if app.flags == SINK)
    flags = ["--output=out", "--only=write-rejected,commit-failed"]
    code, report = check(tmp_path, *SINK, *flags, "--", *command(sink))
    assert "nothing was written to out" in report["scenarios"][0]["reason"], report
    assert (code, [it["status"] for it in report["scenarios"]]) == (0, ["held", "not_applicable", "held"])


def test_an_application_that_does_not_start_is_inconclusive(tmp_path):
    script = "print('no \\x1b[2J<config> at', __import__('sys').argv[1]); exit(7)"
    code, report = check(
        tmp_path, *TOPICS, "--junit", "out.xml", "--", sys.executable, "-c", script, "{bootstrap}"
    )
    (baseline,) = report["scenarios"]
    assert (code, baseline["crashes"]) == (3, 3)
    assert re.fullmatch(r"no \x1b\[2J<config> at 127\.0\.0\.1:\d+,.*", baseline["output_tail"][-2])
    assert "<config>" in ET.parse(tmp_path / "out.xml").find("testsuite/testcase/error").text
    code, report = check(tmp_path, *TOPICS, "--", "./missing")
    assert code == 3 and 'cannot run "./missing"' in report["scenarios"][0]["reason"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        (
            "for record in records:",
            "for record in records * (1 + os.path.exists('ran')):",
            "disagree",
        ),
        ("record.value(), record.key(),", 'b"constant",', "contains no input id"),
        (
            "if not record.error()",
            "if not record.error() and record.offset() % 4 != 3",
            "even without a fault",
        ),
    ],
    ids=["state", "no id", "filter"],
)
def test_an_application_that_cannot_be_judged_is_not_called_broken(tmp_path, old, new, reason):
    """In the gate, the unit tests of tools/check have a row for each reason."""
    flags = ["--drain=3s", "--setup", "test ! -e runs || touch ran; touch runs"]
    code, report = check(tmp_path, *TOPICS, *flags, "--", *variant(tmp_path, old, new))
    assert (code, len(report["scenarios"])) == (3, 1) and reason in report["scenarios"][0]["reason"], report
    assert "join group billing; write to out" in report["scenarios"][0]["activity"]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_no_process_outlives_the_check(tmp_path, number):
    detached = "setsid sleep 600 &" if number == signal.SIGINT else ""
    script = f"trap '' TERM; {detached} sleep 600 & touch started; exec timeout 600 sleep 600"
    environment = {"PATH": "/usr/bin:/bin", "TMPDIR": str(tmp_path), "CHECK_TEST": str(tmp_path)}
    with subprocess.Popen(
        [BINARY, "check", *TOPICS, "--", "sh", "-c", script], cwd=tmp_path, env=environment
    ) as run:
        eventually("the application runs", (tmp_path / "started").exists, 60)
        assert len(processes_with("environ", f"CHECK_TEST={tmp_path}")) >= 7
        run.send_signal(number)
    eventually("all processes are gone", lambda: not processes_with("environ", f"CHECK_TEST={tmp_path}"), 90)
    if number == signal.SIGINT:
        assert (run.returncode, [it.name for it in tmp_path.iterdir()]) == (130, ["started"])


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--input", "a", "--output", "a"], "named twice"),
        (["--input", "a b", "--output", "c"], "not a valid topic name"),
        ([*TOPICS, "--template", "x"], "would carry no id"),
        ([*TOPICS, "--only", "earthquake"], "write-rejected"),
        ([*TOPICS, "--only", "token-expired"], "needs --oauth"),
        ([*TOPICS, "--junit", "/dev/null/out.xml"], "--junit"),
        (["--input", "a"], "--results"),
        ([*TOPICS, "--only", "destination-failed"], "needs --break"),
        ([*TOPICS, "--break", "true"], "--repair"),
        ([*TOPICS, "--port", "9092", "-j", "2"], "remove --jobs"),
        ([*TOPICS, "--env", "A={config-file}"], "needs --config-template"),
        ([*TOPICS, "--file", "missing.toml"], "missing.toml: cannot read"),
        (["--output", "a", "--feed", "https://127.0.0.1:1"], "curl"),
    ],
)
def test_wrong_usage(tmp_path, flags, message):
    result = minikafka("check", *flags, "--", "true", cwd=tmp_path, code=2)
    assert message in result.stderr, result


def test_the_guide_shows_the_examples_as_they_are():
    guide = "".join((ROOT / "docs/using" / page).read_text() for page in ["check.md", "tests.md"])
    blocks = re.findall(r"\]\(\.\./\.\./(examples/check/\S+?)\)[^`]*?:\n\n```\w+\n(.*?)```", guide, re.DOTALL)
    assert len(blocks) >= 5
    for path, code in blocks:
        source = [line.strip() for line in (ROOT / path).read_text().splitlines()]
        assert [line for line in code.splitlines() if line.strip() not in source] == [], path


@pytest.mark.slow
@pytest.mark.expects_exit
def test_a_crash_of_its_own_node_is_neither_healed_nor_repeated(tmp_path, command_logs):
    words = [BINARY, "check", *TOPICS, "--schedule=write-retried", "--", sys.executable, APP]
    with subprocess.Popen(
        words, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as run:

        def children_with(argument):
            return set(children(run.pid)) & set(processes_with("cmdline", f"\0{argument}\0"))

        eventually("the application runs", lambda: children_with(APP) - children_with("check"), 60)
        command_logs.scan()
        os.kill(max(children_with("broker")), signal.SIGABRT)
        output = run.communicate()[0]

    assert run.returncode == 3 and "a bug in minikafka" in " ".join(output.split()), output
    assert "repeated" not in output
    assert any("SIGABRT" in crash.text for crash in command_logs.crashes()), "the node's log says why it ends"
