"""Builds the programs of the slow tests, which may not run a compiler themselves."""

import pathlib
import sys

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / it) for it in ("e2e", "compatibility", "oracle/sequences", "oracle/probe")]

import any_cluster
import apicurio
import check_apps
import check_frameworks
import kafka_cluster
import kafka_tools
import programs
import run_examples
import schedule_runner
from prerequisites import has


def main():
    if sys.argv[1:] == ["servers"]:
        any_cluster.install("kraft")
        any_cluster.install("zookeeper")
        return
    if has("mvn") and has("java"):
        apicurio.install()
        kafka_cluster.install()
        kafka_tools.install()
    if has("mvn") and has("javac"):
        programs.java_classpath()
        schedule_runner.java_classpath()
        check_apps.build("java")
        check_frameworks.build_spring()
        run_examples.junit()
        run_examples.install_junit_extension()
        run_examples.spring()
        run_examples.spring_cases()
    if has("go"):
        programs.go("kafka-go", "read")
        programs.go("franz-go", "share")
        programs.go("franz-go", "login")
        check_apps.build("go")
        check_frameworks.build_kafka_go()
        run_examples.go()
    if has("npm"):
        programs.kafkajs()
        check_apps.build("node")
        check_frameworks.build_nestjs()
        run_examples.node()
    check_frameworks.build_python()


if __name__ == "__main__":
    main()
