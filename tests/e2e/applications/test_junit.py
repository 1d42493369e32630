"""The JUnit extension keeps a class on its own cluster, and lets no test pass by accident."""

import re
import shutil
import subprocess
from xml.etree import ElementTree

import pytest
import run_examples
from cluster import BINARY, ROOT
from isolation import require
from minikafka import Cluster
from namespaces import in_namespaces

ELSEWHERE = r"the application \(client.id .*\) used another cluster"
UNUSED = r"rule \d+ .* never hit"
NO_CLIENT = "no client has connected"


@pytest.fixture(autouse=True)
def binary(monkeypatch):
    monkeypatch.setenv("MINIKAFKA_BIN", str(BINARY))


class MavenRun:
    """Has the failures and warnings by `Class.method`, or by `Class` if they are of a whole class."""

    def __init__(self, directory, *command):
        # Maven writes its reports into the project, which other tests run at the same time.
        project = command[command.index("-f") + 1]
        copy = shutil.copytree(project, directory / "project", ignore=shutil.ignore_patterns("surefire*"))
        words = [copy if word == project else word for word in command]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        self.output = done.stdout + done.stderr
        self.warnings = dict(re.findall(r"minikafka: warning: (\S+): (.*)", self.output))

        reports = copy.glob("target/surefire-reports/*.xml")
        cases = [it for path in reports for it in ElementTree.parse(path).iter("testcase")]
        # Surefire reports the failure of a whole class as a test with one of these names.
        methods = [re.sub(r"\(.*|^(initialization|execution)Error$", "", case.get("name")) for case in cases]
        self.tests = sum(map(bool, methods))
        self.failures = {}
        for case, method in zip(cases, methods, strict=True):
            name = re.split(r"[.$]", case.get("classname"))[-1] + "." + method
            for problem in case.findall("failure") + case.findall("error"):
                self.failures[name.rstrip(".")] = problem.get("message")

    def check(self, tests, failures, warnings):
        for actual, expected in [(self.failures, failures), (self.warnings, warnings)]:
            assert set(actual) == set(expected), self.output
            for name, pattern in expected.items():
                assert re.match(pattern, actual[name], re.DOTALL), name
        assert self.tests == tests, self.output


@pytest.mark.slow
@pytest.mark.expects_panic
def test_verdicts_on_rules_crashes_and_other_clusters(tmp_path):
    require("mvn")
    command = [*run_examples.junit_extension(), "-Dtest=VerdictCases$*", "-Dsurefire.runOrder=alphabetical"]
    with Cluster(brokers=1) as decoy:
        run = MavenRun(tmp_path, *command, f"-Ddecoy={decoy.bootstrap_servers}")
    failures = {
        "Rules.misspelled": r"rule .*topic=payment\) never hit",
        "Rules.cleared": UNUSED,
        "Rules.expired": r'rule .*client_id=a"]}\\, .* never hit',
        "Rules.healedByCommands": UNUSED,
        "Crashes.healed": "minikafka node 1 crashed.*panicked",
        "Crashes.inTheLastLine": "minikafka node 1 crashed.*panicked",
        "Copied.crashInTheNextTest": "minikafka node 1 crashed.*panicked",
        "Copied.unused": UNUSED,
        "Elsewhere": ELSEWHERE,
        "Elsewhere.withARule": f"the test injected a fault, but {ELSEWHERE}",
        "Elsewhere.withAKill": f"{ELSEWHERE}.*does not exist",
        "EarlierProducer": ELSEWHERE,
    }
    warnings = {
        "Rules.aborted": UNUSED,
        "Rules.killedFromOutside": "rule .* has no known hit",
        "Lenient.theSearchForClientsIsNoHit": UNUSED,
        "Lenient": ELSEWHERE,
        "Copied": f"{NO_CLIENT}.*, unless to a broker that has since exited",
        "Crashes": NO_CLIENT,
        "TwoClusters": NO_CLIENT,
    }
    run.check(26, failures, warnings)


@pytest.mark.slow
@pytest.mark.expects_panic
def test_a_crash_in_the_cluster_of_run_fails_the_test(tmp_path):
    require("mvn")
    run = MavenRun(tmp_path, BINARY, "run", *run_examples.junit_extension(), "-Dtest=VerdictCases$Crashes")
    crashed = "minikafka node 1 crashed: exit code 101"
    run.check(4, {"Crashes.healed": crashed, "Crashes.inTheLastLine": crashed}, {"Crashes": NO_CLIENT})


@pytest.mark.slow
@pytest.mark.parametrize("order", ["alphabetical", "reversealphabetical"])
@in_namespaces()
def test_spring_classes_with_the_extension_send_nothing_to_9092(request, tmp_path, order):
    require("mvn")
    maven = [*run_examples.spring_cases(), "-Dtest=*Case,ShopTest", f"-Dsurefire.runOrder={order}"]
    script = "echo ready; cat; minikafka consume orders --from beginning --exit-eof"
    words = [BINARY, "run", "--brokers=1", "--port=9092", "sh", "-c", script]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as decoy:
        assert decoy.stdout.readline() == "ready\n"
        run = MavenRun(tmp_path, *maven)
        records = decoy.communicate()[0].split()

    # The first is of a class that names port 9092 itself, is not strict, and fails.
    assert sorted(records) == ["misdirected", "ordinary"], run.output
    bean = ".*kafkaProducerFactory has bootstrap.servers=.localhost:9092.*@DynamicPropertySource"
    configured = f"the application is configured for another cluster{bean}"
    failures = {
        "WrongProducerCase.failsBeforeItWrites": configured,
        "WrongAddressCase.failsAlthoughAnotherClientConnects": ELSEWHERE + bean,
        "WrongAddressCase": ELSEWHERE + bean,
    }
    warnings = {
        "WrongAddressCase.failsAlthoughAnotherClientConnects": configured,
        "WrongProducerCase": NO_CLIENT,
        "SubclassWithoutClientCase": NO_CLIENT,
    }
    run.check(8, failures, warnings)


def test_the_manual_and_the_example_name_the_version_that_is_installed():
    files = ["testing/junit/pom.xml", "examples/run/spring/pom.xml", "docs/using/tests.md"]
    version = re.compile(r"minikafka-junit</artifactId>\s*<version>(.*?)<")
    assert len({version.search((ROOT / file).read_text())[1] for file in files}) == 1
