"""The applications in examples/check/frameworks: how to build and start each, and what the check must say."""

import contextlib
import dataclasses
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import check_apps
import programs
from check_apps import HANGS, TOPICS, App
from cluster import eventually
from prerequisites import postgres_directory

SOURCES = check_apps.EXAMPLES / "frameworks"
BUILT = check_apps.BUILT / "frameworks"
DATABASE_SINK = ("--input", "in")
DATABASE_STATEMENTS = {
    "--setup": "DROP TABLE IF EXISTS orders; CREATE TABLE orders (body text)",
    "--results": "SELECT body FROM orders",
    "--break": "ALTER TABLE orders ADD CONSTRAINT broken CHECK (false) NOT VALID",
    "--repair": "ALTER TABLE orders DROP CONSTRAINT IF EXISTS broken",
}

# Each fixed application, with the mistakes that it fixes.
FIXES = {
    App("spring/Relay.java", arguments=("--spring.profiles.active=fixed",)): [
        App("spring/Relay.java", TOPICS, "write-rejected", "delivery-error-ignored"),
        App("spring/Relay.java", TOPICS, "partitions-added", "reset-to-latest"),
    ],
    App("python/faststream_fixed.py"): [
        App("python/faststream_defaults.py", TOPICS, "kill-before-write", "commit-before-write"),
        App("python/faststream_defaults.py", TOPICS, "leader-killed", "acks-1"),
        App("python/faststream_defaults.py", TOPICS, "partitions-added", "reset-to-latest"),
    ],
    App("nestjs/fixed.ts"): [
        App("nestjs/defaults.ts", TOPICS, "write-rejected", "delivery-error-ignored"),
        App("nestjs/defaults.ts", HANGS, "commit-failed", stuck=True, cured_by_restart=True),
        App("nestjs/defaults.ts", TOPICS, "partitions-added", "reset-to-latest"),
    ],
    App("kafka-go/fixed/main.go"): [
        App("kafka-go/defaults/main.go", TOPICS, "write-rejected", "acks-0"),
        App(
            "kafka-go/defaults/main.go",
            (*TOPICS, "--backlog=12"),
            "backlog",
            "acks-0",
            advice="commit an offset only",
        ),
    ],
    App("python/postgres_fixed.py", DATABASE_SINK): [
        App(
            "python/postgres_logs_errors.py", DATABASE_SINK, "destination-failed", "destination-error-ignored"
        ),
    ],
}
MISTAKES = [app for mistakes in FIXES.values() for app in mistakes]
APPS = [*MISTAKES, *FIXES]


def build_spring():
    source = SOURCES / "spring"
    classes = BUILT / "spring"
    jars = programs.maven_jars(source / "pom.xml", BUILT / "spring-jars")
    programs.build(classes, source, "javac", "-cp", jars, "-d", classes, source / "Relay.java")
    return f"{classes}:{jars}"


def build_kafka_go():
    return check_apps.build_go(SOURCES / "kafka-go", BUILT / "kafka-go")


def build_nestjs():
    source = SOURCES / "nestjs"
    built = shutil.copytree(source, BUILT / "nestjs", dirs_exist_ok=True, copy_function=copy_if_changed)
    flags = ["--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]
    programs.build(built / "node_modules", source, "npm", "ci", *flags, cwd=built)
    return programs.build(built / "dist", source, "npm", "exec", "--no", "tsc", cwd=built)


def copy_if_changed(source, copy):
    """Another test may be reading the copy."""
    if not Path(copy).exists() or Path(copy).read_bytes() != Path(source).read_bytes():
        shutil.copy(source, copy)


def build_python():
    """FastStream gets its own environment, because it needs an older aiokafka than the tests."""
    if not (BUILT / "venv").exists():
        programs.run(sys.executable, "-m", "venv", BUILT / "venv")
    programs.run(BUILT / "venv/bin/pip", "install", "-q", "-r", SOURCES / "python/requirements.txt")


def command(app):
    path = SOURCES / app.source
    match path.suffix:
        case ".py":
            assert (BUILT / "venv").exists(), "run `tests/run programs` first"
            program = [BUILT / "venv/bin/python", path]
        case ".java":
            servers = "--spring.kafka.bootstrap-servers={bootstrap}"
            program = ["java", *programs.JVM, "-cp", build_spring(), "billing.Relay", servers]
        case ".go":
            program = [build_kafka_go() / path.parent.name]
        case _:
            program = ["node", build_nestjs() / f"{path.stem}.js"]
    return [*program, *app.arguments]


def without_root(directory):
    """Returns the prefix that runs a command as the ordinary user whom PostgreSQL requires."""
    if os.geteuid() != 0:
        return []
    nobody = 65534
    try:
        os.chown(directory, nobody, nobody)
    except OSError:
        # An ordinary user appears as root in the namespace of own_network.py, which has no other user.
        return ["unshare", f"--map-user={nobody}", f"--map-group={nobody}"]
    return ["setpriv", f"--reuid={nobody}", f"--regid={nobody}", "--clear-groups"]


@contextlib.contextmanager
def postgres():
    """Runs a new server on a Unix socket, and yields its connection string."""
    tools = postgres_directory()
    assert tools, "PostgreSQL is not installed"
    with tempfile.TemporaryDirectory(prefix="minikafka-postgres-") as directory:
        user = without_root(directory)
        settings = ["--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=postgres"]
        programs.run(*user, tools / "initdb", *settings, "data", cwd=directory)
        address = f"host={directory} user=postgres dbname=postgres"
        start = [*user, tools / "postgres", "-D", "data", "-F", "-h", "", "-k", directory]
        with subprocess.Popen(start, cwd=directory) as server:
            try:
                eventually(
                    "PostgreSQL", lambda: subprocess.call([tools / "pg_isready", "-qd", address]) == 0, 60
                )
                yield address
            finally:
                server.send_signal(signal.SIGINT)


def judge(directory, app, only=None):
    if app.flags != DATABASE_SINK:
        return check_apps.judge(directory, app, only, command(app))
    with postgres() as address:
        psql = f"{postgres_directory()}/psql -XqAt -d '{address}'"
        flags = [f"{flag}={psql} -c '{statement}'" for flag, statement in DATABASE_STATEMENTS.items()]
        app = dataclasses.replace(app, flags=(*app.flags, *flags), arguments=(address,))
        return check_apps.judge(directory, app, only, command(app))
