"""The applications in examples/check: how to build and start each, and what `minikafka check` must say."""

import json
import subprocess
import sys
from dataclasses import dataclass

import programs
from cluster import BINARY, ROOT

EXAMPLES = ROOT / "examples" / "check"
BUILT = ROOT / "target" / "check-examples"
TOPICS = ("--input", "in", "--output", "out")
EXACTLY_ONCE = (*TOPICS, "--guarantee", "exactly-once")
OAUTH = (*TOPICS, "--oauth")
SINK = ("--input", "in", "--results", 'cat "$MINIKAFKA_CHECK_DIR/rows"')


@dataclass(frozen=True)
class App:
    source: str
    flags: tuple = TOPICS
    scenario: str | None = None
    mistake: str | None = None

    def __str__(self):
        return self.source


CORRECT = [
    App("python/app.py", (*TOPICS, "--ordered")),
    App("java/App.java", (*EXACTLY_ONCE, "--ordered")),
    App("go/main.go", (*EXACTLY_ONCE, "--ordered")),
    App("node/app.js"),
]
MISTAKES = [
    App("python/mistakes/ignores_errors.py", TOPICS, "write-rejected", "delivery-error-ignored"),
    App("python/mistakes/drops_when_full.py", TOPICS, "throttled", "backpressure-ignored"),
    App("python/mistakes/no_rewind.py", EXACTLY_ONCE, "commit-failed", "no-rewind-after-abort"),
    App("python/mistakes/retry_reorders.py", (*TOPICS, "--ordered"), "write-retried", "retry-reorders"),
    App("python/mistakes/sink_commits_first.py", SINK, "kill-before-write", "commit-before-write"),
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
]
TOKEN_APPS = [
    App("python/oauth.py", OAUTH),
    App("python/mistakes/one_token.py", (*OAUTH, "--timeout", "15s"), "token-expired", "token-not-refreshed"),
]


def build(language):
    """Returns the start of the command that runs a program in this language."""
    source = EXAMPLES / language
    built = BUILT / language
    if language == "java":
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        return ["java", *programs.JVM, quiet, "-cp", programs.java_classpath(source, built)]
    if language == "go":
        programs.build(
            built, source, "go", "build", "-buildvcs=false", "-o", f"{built}/", "./...", cwd=source
        )
        return []
    programs.node_project(source, built)
    return ["node"]


def command(app):
    path = EXAMPLES / app.source
    match path.suffix:
        case ".py":
            return [sys.executable, path, "{dir}/rows"]
        case ".java":
            return [*build("java"), path.stem]
        case ".go":
            return [*build("go"), BUILT / "go" / (path.parent.name if app.mistake else "examples")]
        case _:
            return [*build("node"), BUILT / app.source]


def check(directory, *words):
    """Runs a check in `directory`, and returns its exit code and its report."""
    result = subprocess.run(
        [BINARY, "check", "-o", "json", *words], cwd=directory, capture_output=True, text=True, check=False
    )
    assert result.stdout, result.stderr
    return result.returncode, json.loads(result.stdout)


def judge(directory, app, only=None):
    """Fails unless the check passes a correct application, or names the mistake of another."""
    only = ["--only", only] if only else []
    code, report = check(directory, *app.flags, *only, "--", *command(app))
    others = [it for it in report["scenarios"] if it["status"] != "held"]
    if not app.mistake:
        assert (code, report["verdict"], others) == (0, "held", []), json.dumps(others, indent=1)
        return report
    findings = [found["mistake"] for it in others if it["name"] == app.scenario for found in it["findings"]]
    assert (code, findings) == (1, [app.mistake]), json.dumps(report["scenarios"], indent=1)
    return report
