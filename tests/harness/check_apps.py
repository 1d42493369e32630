"""The applications in examples/check: how to build and start each, and what `minikafka check` must say."""

import json
import sys
from dataclasses import dataclass

import programs
from cluster import ROOT
from runner import minikafka

EXAMPLES = ROOT / "examples" / "check"
APP = EXAMPLES / "python" / "app.py"
BUILT = ROOT / "target" / "check-examples"
TOPICS = ("--input", "in", "--output", "out")
EXACTLY_ONCE = (*TOPICS, "--guarantee", "exactly-once")
OAUTH = (*TOPICS, "--oauth")
SINK = ("--input", "in", "--results", 'cat "$MINIKAFKA_CHECK_DIR/rows"')
# The sink writes through a link, which points to a full device while the destination is broken.
BREAKABLE_SINK = (
    *("--input", "in", "--results", 'cat "$MINIKAFKA_CHECK_DIR/stored"'),
    *("--setup", 'touch "$MINIKAFKA_CHECK_DIR/stored" && ln -sf stored "$MINIKAFKA_CHECK_DIR/rows"'),
    *("--break", 'ln -sf /dev/full "$MINIKAFKA_CHECK_DIR/rows"'),
    *("--repair", 'ln -sf stored "$MINIKAFKA_CHECK_DIR/rows"'),
)
HTTP = ("--feed", "http://127.0.0.1:{free-port}/orders", "--output", "out")
HANGS = (*TOPICS, "--timeout", "20s")
SERVICE = (*HTTP[:2], "--topic", "orders:3", *SINK[2:])


def values_in(table):
    """A shell command that prints a table of the application's SQLite file."""
    query = f"sqlite3.connect(sys.argv[1]).execute('SELECT value FROM {table}')"
    return f'{sys.executable} -Sc "import sqlite3, sys; [*map(print, {query})]" "$MINIKAFKA_CHECK_DIR/state"'


ROWS = ("{dir}/rows",)
STATE = ("{dir}/state",)
PORT = ("{free-port}",)


@dataclass(frozen=True)
class App:
    source: str
    flags: tuple = TOPICS
    # The scenario that shows what is wrong. A correct application has none.
    scenario: str | None = None
    mistake: str | None = None
    arguments: tuple = ()
    # A word in the remedy or in one of the candidates.
    advice: str | None = None
    warning: str | None = None
    stuck: bool = False
    cured_by_restart: bool | None = None

    def __str__(self):
        settings = [it for it in self.arguments if not it.startswith("{")]
        return ":".join(filter(None, [self.source, *settings, self.scenario]))


CORRECT = [
    App("python/app.py", (*TOPICS, "--ordered")),
    App("java/App.java", (*EXACTLY_ONCE, "--ordered")),
    App("go/main.go", (*EXACTLY_ONCE, "--ordered")),
    App("node/app.js"),
]
MORE_CORRECT = [
    App("python/correct/sink.py", BREAKABLE_SINK, arguments=ROWS),
    App("python/correct/split.py", EXACTLY_ONCE),
    App("python/correct/slow.py"),
    App("python/correct/retry_table.py", (*TOPICS, "--drain=30s"), arguments=STATE),
    App("python/correct/filters.py", (*TOPICS, "--filter")),
    App("python/correct/async_commit.py"),
    App("python/correct/long_transaction.py", EXACTLY_ONCE),
    App("python/correct/long_batches.py"),
    App("python/correct/fan_out.py"),
    App("python/correct/manual_assignment.py"),
    App("python/correct/with_settings.py", arguments=("group.instance.id=billing-1",)),
    App("python/correct/with_settings.py", arguments=("group.protocol=consumer",)),
    App("python/correct/offsets_in_file.py", arguments=STATE),
    App("python/correct/share.py"),
    App("python/correct/http_producer.py", HTTP, arguments=PORT),
    App("python/correct/api_and_worker.py", SERVICE, arguments=PORT + ROWS),
    App("python/correct/leased_outbox.py", (*HTTP, "--pending", values_in("outbox")), arguments=PORT + STATE),
    App(
        "python/correct/offsets_with_rows.py",
        ("--input=in", "--results", values_in("rows"), "--guarantee=exactly-once"),
        arguments=STATE,
    ),
]
# Each correct application, with the one that differs from it only by a mistake.
CURES = {
    App("node/correct/exits-on-failed-start.js"): App(
        "node/mistakes/logs-failed-start.js",
        HANGS,
        "cluster-outage",
        "stuck",
        advice="first connection",
        stuck=True,
        cured_by_restart=True,
    ),
    App("node/correct/sends-by-key.js"): App(
        "node/mistakes/sends-batches.js",
        TOPICS,
        "leader-moved",
        "delivery-error-ignored",
        advice="one key or partition",
    ),
    App("python/correct/flushes_on_revoke.py"): App(
        "python/mistakes/commits_on_revoke.py", TOPICS, "outage", "dropped-in-rebalance"
    ),
}
MISTAKES = [
    *CURES.values(),
    App("python/mistakes/ignores_errors.py", TOPICS, "write-rejected", "delivery-error-ignored"),
    App("python/mistakes/drops_when_full.py", TOPICS, "throttled", "backpressure-ignored"),
    App("python/mistakes/no_rewind.py", EXACTLY_ONCE, "commit-failed", "no-rewind-after-abort"),
    App("python/mistakes/retry_reorders.py", (*TOPICS, "--ordered"), "write-retried", "retry-reorders"),
    App("python/mistakes/sink_commits_first.py", SINK, "kill-before-write", "commit-before-write", ROWS),
    App("java/mistakes/AutoCommit.java", TOPICS, "kill-before-write", "commit-before-write"),
    App(
        "java/mistakes/CommitsOutsideTransaction.java",
        EXACTLY_ONCE,
        "kill-before-commit",
        "offsets-outside-transaction",
    ),
    App("java/mistakes/ReadsUncommitted.java", EXACTLY_ONCE, "aborted-input", "read-uncommitted"),
    App("java/mistakes/Unfenced.java", EXACTLY_ONCE, "zombie", "zombie-not-fenced"),
    App("go/mistakes/acks-1/main.go", TOPICS, "leader-killed", "acks-1"),
    App("go/mistakes/no-transaction/main.go", EXACTLY_ONCE, "kill-before-commit", "no-transaction"),
    App("node/mistakes/acks-0.js", TOPICS, "write-rejected", "acks-0"),
    App("node/mistakes/logs-errors.js", TOPICS, "write-rejected", "delivery-error-ignored"),
    App("python/mistakes/auto_commit_pool.py", SINK, "backlog", "commit-before-write", ROWS),
    App("python/mistakes/sink_commits_async.py", SINK, "backlog", "commit-before-write", ROWS),
    App(
        "python/mistakes/swallows_error.py",
        BREAKABLE_SINK,
        "destination-failed",
        "destination-error-ignored",
        ROWS,
    ),
    App(
        "python/mistakes/queues_in_memory.py",
        BREAKABLE_SINK,
        "kill-while-blocked",
        "commit-before-write",
        ROWS,
    ),
    App("python/mistakes/fan_out_unchecked.py", TOPICS, "write-rejected", "delivery-error-ignored"),
    App("python/mistakes/no_seek.py", TOPICS, "write-rejected", "delivery-error-ignored", advice="seek"),
    App("python/mistakes/stops_in_finally.py", TOPICS, "write-rejected", "commit-on-exit"),
    App("python/mistakes/no_flush_on_sigterm.py", TOPICS, "sigterm", "commit-on-exit"),
    App("python/mistakes/highest_offset.py", TOPICS, "write-held", "commit-skips-unfinished"),
    App("python/mistakes/ignores_timeout.py", TOPICS, "outage", "delivery-error-ignored"),
    App("python/mistakes/reset_latest.py", TOPICS, "partitions-added", "reset-to-latest"),
    App("python/mistakes/slow_batch.py", HANGS, "backlog", "poll-interval-exceeded", stuck=True),
    App("python/mistakes/poison.py", (*HANGS, "--bad-input"), "tombstone", warning="halts-on-bad-input"),
    App(
        "python/mistakes/poison.py", (*HANGS, "--bad-input"), "malformed-input", warning="halts-on-bad-input"
    ),
    App(
        "python/mistakes/one_bootstrap.py",
        HANGS,
        "broker-down-at-start",
        warning="single-bootstrap-server",
    ),
    App("python/mistakes/dead_thread.py", HANGS, "commit-failed", stuck=True, cured_by_restart=True),
    App("python/mistakes/random_group.py", TOPICS, "kill-before-write", "group-id-changes"),
    App("python/mistakes/marks_before_write.py", TOPICS, "kill-before-write", "skipped-after-restart", STATE),
    App("python/mistakes/starts_at_end.py", TOPICS, "kill-before-write", "position-not-stored"),
    App("python/mistakes/share_unchecked.py", TOPICS, "write-rejected", "settled-without-output"),
    App(
        "python/mistakes/http_responds_first.py", HTTP, "kill-before-write", "acknowledged-before-write", PORT
    ),
    App(
        "python/mistakes/second_topic_unchecked.py",
        (*TOPICS, "--output=audit"),
        "write-rejected",
        "delivery-error-ignored",
    ),
    App(
        "python/mistakes/api_ignores_errors.py",
        SERVICE,
        "write-rejected",
        "acknowledged-before-write",
        PORT + ROWS,
    ),
    App(
        "python/mistakes/flush_timeout.py", TOPICS, "kill-before-write", "commit-before-write", advice="flush"
    ),
    App("python/mistakes/flush_timeout.py", TOPICS, "outage", "commit-before-write", advice="flush"),
    *(
        App(
            "python/mistakes/revoke_drops_buffer.py",
            SINK,
            "rebalance",
            "dropped-in-rebalance",
            (*ROWS, assignor),
        )
        for assignor in ["range", "cooperative-sticky"]
    ),
    App("python/mistakes/gives_up.py", TOPICS, "write-rejected", "delivery-error-ignored"),
    App(
        "python/mistakes/dead_letter_unchecked.py",
        (*TOPICS, "--dead-letter=dead"),
        "fallback-rejected",
        "delivery-error-ignored",
    ),
    App(
        "python/mistakes/http_never_aborts.py",
        (*HTTP, "--timeout=20s"),
        "write-rejected",
        arguments=PORT,
        advice="abort",
        stuck=True,
    ),
    App(
        "python/mistakes/never_reconnects.py",
        (*BREAKABLE_SINK, "--dead-letter=dead", "--timeout=20s", "--outage=3s"),
        "destination-failed",
        "only-dead-letters",
        ROWS,
        stuck=True,
        cured_by_restart=True,
    ),
    App("python/mistakes/drops_last_poll.py", SINK, "sigterm", "commit-on-exit", ROWS),
    App(
        "python/mistakes/sink_commits_on_revoke.py",
        (*BREAKABLE_SINK, "--outage=5s"),
        "destination-failed",
        "dropped-in-rebalance",
        ROWS,
    ),
    App(
        "python/mistakes/consecutive_offsets.py",
        HANGS,
        "aborted-input",
        "stuck",
        advice="consecutive offsets",
        stuck=True,
    ),
]
TOKEN_APPS = [
    App("python/oauth.py", OAUTH),
    App("python/mistakes/one_token.py", (*OAUTH, "--timeout", "15s"), "token-expired", "token-not-refreshed"),
]
APPS = MISTAKES + CORRECT + MORE_CORRECT + list(CURES) + TOKEN_APPS


def build_go(source, built):
    return programs.build(
        built, source, "go", "build", "-buildvcs=false", "-o", f"{built}/", "./...", cwd=source
    )


def build(language):
    """Returns the start of the command that runs a program in this language."""
    source = EXAMPLES / language
    built = BUILT / language
    if language == "java":
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        return ["java", *programs.JVM, quiet, "-cp", programs.java_classpath(source, built)]
    if language == "go":
        build_go(source, built)
        return []
    programs.node_project(source, built)
    return ["node"]


def command(app):
    path = EXAMPLES / app.source
    match path.suffix:
        case ".py":
            return [sys.executable, path, *app.arguments]
        case ".java":
            return [*build("java"), path.stem]
        case ".go":
            return [*build("go"), BUILT / "go" / (path.parent.name if app.mistake else "examples")]
        case _:
            return [*build("node"), BUILT / app.source]


def variant(directory, old, new):
    """The command for the correct Python application with one change."""
    assert old in APP.read_text()
    (directory / "app.py").write_text(APP.read_text().replace(old, new))
    return [sys.executable, directory / "app.py"]


def check(directory, *words, cluster_may_fail=False):
    """Runs a check in `directory`, and returns its exit code and its report."""
    if not any(str(word).startswith("--drain") for word in words):
        # The baseline waits for all of it.
        words = ("--drain=5s", *words)
    result = minikafka("check -o json", *words, cwd=directory, timeout=None, code=None)
    report = result.json()

    # The check repeats a run whose cluster has failed, which would hide a bug of ours.
    failures = [run["repeated_after"] for row in report["scenarios"] for run in (row, *row["runs"])]
    assert cluster_may_fail or not any(failures), failures
    return result.returncode, report


def judge(directory, app, only=None, program=None):
    """Fails unless the check passes a correct application, or says what is wrong with another."""
    only = ["--only", only] if only else []
    code, report = check(directory, *app.flags, *only, "--", *(program or command(app)))
    if app.scenario:
        assert_diagnosed(app, code, report)
    else:
        allowed = {"held"} if app in CORRECT + TOKEN_APPS else {"held", "not_applicable"}
        others = [it for it in report["scenarios"] if it["status"] not in allowed or it["warnings"]]
        assert (code, report["verdict"], others) == (0, "held", []), json.dumps(others, indent=1)
    return report


def assert_diagnosed(app, code, report):
    details = json.dumps(report["scenarios"], indent=1)
    scenario = next((it for it in report["scenarios"] if it["name"] == app.scenario), None)
    assert scenario, details
    assert (code, scenario["status"]) == ((0, "held") if app.warning else (1, "broken")), details
    findings = scenario["warnings" if app.warning else "findings"]
    if expected := app.warning or app.mistake:
        assert [it["mistake"] for it in findings] == [expected], details
    if app.advice:
        advice = [text for it in findings for text in (it["remedy"], *it["candidates"]) if text]
        assert app.advice in " ".join(advice).lower(), details
    if app.stuck:
        assert scenario["stuck"], details
    if app.cured_by_restart is not None:
        assert scenario["stuck"]["cured_by_restart"] == app.cured_by_restart, details
