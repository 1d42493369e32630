"""Runs Apache Kafka's integration tests against minikafka, and compares the results with expected-failures.toml."""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TARGET = ROOT / "target/kafka-suite"
sys.path.insert(0, str(ROOT / "tests/compatibility"))
import programs

# The only reasons for which a test may fail.
KINDS = {"missing-feature", "internals", "difference", "fails-on-kafka"}
# The tests would report the thread that keeps HTTP connections alive as a leak.
JVM_FLAGS = [*programs.JVM, "-Xmx1g", "-Xverify:none", "-Dhttp.keepAlive=false"]
JVM_FLAGS += ["--add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED"]  # for their Kerberos server
# The methods to run of each class. An empty list stands for all.
Selection = dict[str, list[str]]


@dataclass
class Result:
    test: str  # such as FetchRequestTest.testZStdCompressedRecords#2
    directory: Path
    failure: str | None  # the stack trace

    def matches(self, pattern: str) -> bool:
        """Whether a pattern names this test, its method or its class."""
        names = [self.test, self.test.partition("#")[0], self.test.partition(".")[0]]
        return any(fnmatchcase(name, pattern) for name in names)


@dataclass
class ExpectedFailure:
    kind: str
    reason: str
    error: str  # a regular expression that the stack trace must contain
    tests: list[str]
    may_pass: bool = False


def read_classes() -> dict[str, str]:
    """Maps the simple name of each class to its full name."""
    lines = (HERE / "classes.txt").read_text().splitlines()
    return {line.rpartition(".")[2]: line for line in lines if line and not line.startswith("#")}


def read_expected_failures() -> list[ExpectedFailure]:
    tables = tomllib.loads((HERE / "expected-failures.toml").read_text())
    for kind in tables.keys() - KINDS:
        sys.exit(f"expected-failures.toml: [[{kind}]] is not one of {', '.join(sorted(KINDS))}")
    return [ExpectedFailure(kind, **entry) for kind, entries in tables.items() for entry in entries]


def select(names: list[str]) -> Selection:
    classes = read_classes()
    selection: Selection = {}
    for name in names or classes:
        simple_name, _, method = name.partition("#")[0].partition(".")
        if simple_name not in classes:
            sys.exit(f"{simple_name} is not in {HERE / 'classes.txt'}")
        methods = selection.setdefault(simple_name, [])
        if method and simple_name not in names:
            methods.append(method)
    return selection


def compile_classpath(with_shim: bool) -> str:
    """Fetches the jars and compiles our classes, which come first so that they replace Kafka's."""
    classpath = programs.maven_jars(HERE / "pom.xml", TARGET / "jars")
    for part in ["runner", "shim"] if with_shim else ["runner"]:
        sources = sorted((HERE / part).rglob("*.java"))
        javac = ["javac", *(f"-J{flag}" for flag in programs.JVM), "-proc:none", "-cp", classpath]
        programs.build(TARGET / part, HERE / part, *javac, "-d", TARGET / part, *sources)
        classpath = f"{TARGET / part}:{classpath}"
    return f"{HERE / 'runner'}:{classpath}"


def test_directories(directory: Path, methods: list[str]) -> list[Path]:
    found = sorted(path for path in directory.glob("*") if path.is_dir())
    return [path for path in found if not methods or path.name.partition("#")[0] in [*methods, "class"]]


def run_class(directory: Path, methods: list[str], classpath: str) -> None:
    """Runs one JVM in its own network namespace, with its data in memory where that is possible."""
    for old in test_directories(directory, methods):
        shutil.rmtree(old)
    directory.mkdir(parents=True, exist_ok=True)
    started = time.monotonic()

    memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    with tempfile.TemporaryDirectory(dir=memory) as data, (directory / "jvm.log").open("w") as log:
        command = [sys.executable, str(ROOT / "tests/harness/own_network.py")]
        command += ["java", *JVM_FLAGS, f"-Djava.io.tmpdir={data}"]
        command += [
            "-cp",
            classpath,
            "minikafka.suite.Runner",
            str(directory),
            read_classes()[directory.name],
        ]
        code = subprocess.run([*command, *methods], cwd=data, stdout=log, stderr=log, check=False).returncode

    if code != 0:
        (directory / "class").mkdir(exist_ok=True)
        (directory / "class/result").write_text(f"FAILED\n\nthe JVM exited with code {code}: see jvm.log\n")
    print(f"{directory.name}: {time.monotonic() - started:.0f} s", flush=True)


def read_result(directory: Path) -> Result:
    test = f"{directory.parent.name}.{directory.name}"
    if not (directory / "result").exists():
        return Result(test, directory, "it did not finish")
    if any(b"panicked" in log.read_bytes() for log in directory.glob("*.log")):
        return Result(test, directory, "a node panicked")
    status, _display_name, *trace = (directory / "result").read_text().splitlines()
    return Result(test, directory, None if status == "SUCCESSFUL" else "\n".join(trace))


def judge(result: Result, expected: list[ExpectedFailure]) -> tuple[str, str | None]:
    """Returns how to count a result, and what is surprising about it."""
    listed = [entry for entry in expected if any(map(result.matches, entry.tests))]
    if result.failure is None:
        if not listed:
            return "passed", None
        # One that passes by chance counts as listed, so that the counts are the same in every run.
        if listed[0].may_pass:
            return listed[0].kind, None
        return "passed", f"PASSED {result.test}: remove it from expected-failures.toml"

    for entry in listed:
        if re.search(entry.error, result.failure):
            return entry.kind, None

    how = ", but not as listed" if listed else ""
    message = result.failure.splitlines()[0][:300]
    return "failed", f"FAILED {result.test}{how}: {message}\n    see {result.directory}"


def report(directory: Path, selection: Selection, expected: list[ExpectedFailure]) -> bool:
    """Prints every surprise, and the counts. Returns whether there was no surprise."""
    results = []
    wanted = []
    for name, methods in selection.items():
        results += [read_result(path) for path in test_directories(directory / name, methods)]
        wanted += [f"{name}.{method}" for method in methods] or [name]
    if selection == select([]):
        wanted += [pattern for entry in expected for pattern in entry.tests]

    verdicts = [judge(result, expected) for result in results]
    counts = Counter(outcome for outcome, _ in verdicts)
    surprises = [surprise for _, surprise in verdicts if surprise]
    surprises += [f"NO RESULT for {name}" for name in wanted if not any(it.matches(name) for it in results)]

    totals = ", ".join(f"{count} {outcome}" for outcome, count in counts.most_common())
    print(*surprises, f"{counts.total()} tests: {totals}", sep="\n")
    return not surprises


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tests", nargs="*", metavar="CLASS[.METHOD]", help="default: all of classes.txt")
    parser.add_argument("--kafka", action="store_true", help="test Apache Kafka itself, without the shim")
    parser.add_argument("--jobs", type=int, default=3, help="classes to run at once (default: 3)")
    parser.add_argument("--report", action="store_true", help="run nothing, and report the stored results")
    arguments = parser.parse_args()

    selection = select(arguments.tests)
    expected = read_expected_failures()
    if arguments.kafka:
        expected = [entry for entry in expected if entry.kind == "fails-on-kafka"]
    results = TARGET / "results" / ("kafka" if arguments.kafka else "minikafka")

    if not arguments.report:
        binary = Path(os.environ.get("MINIKAFKA_BIN", ROOT / "target/debug/minikafka")).resolve()
        if not (arguments.kafka or binary.is_file()):
            sys.exit(f"{binary} does not exist: run `cargo build`, or set MINIKAFKA_BIN")
        os.environ["MINIKAFKA_BIN"] = str(binary)
        classpath = compile_classpath(with_shim=not arguments.kafka)
        with ThreadPoolExecutor(arguments.jobs) as pool:
            list(pool.map(lambda name: run_class(results / name, selection[name], classpath), selection))
    return 0 if report(results, selection, expected) else 1


if __name__ == "__main__":
    sys.exit(main())
