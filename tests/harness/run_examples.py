"""The tests in examples/run. Each function builds one, and returns the command that runs it."""

import shutil

import programs
from cluster import ROOT

EXAMPLES = ROOT / "examples" / "run"
EXTENSION = ROOT / "testing" / "junit"
BUILT = ROOT / "target" / "run-examples"


def maven_project(source, name):
    project = BUILT / name
    shutil.copytree(source, project, dirs_exist_ok=True)
    maven = ["mvn", "-B", "-f", project]
    # Selecting no test still fetches everything that running one needs.
    programs.build(project / "target", source, *maven, "test", "-Dgroups=absent")
    # This goal compiles nothing, which the harness cannot tell from the name `mvn`.
    return ["env", *maven, "--offline", "surefire:test"]


def junit():
    return maven_project(EXAMPLES / "junit", "junit")


def junit_extension():
    return maven_project(EXTENSION, "junit-extension")


def spring():
    # The copy makes a change of the extension build the example again.
    sources = shutil.copytree(EXAMPLES / "spring", BUILT / "spring-sources", dirs_exist_ok=True)
    shutil.copytree(EXTENSION / "src/main", sources / "extension", dirs_exist_ok=True)
    return maven_project(sources, "spring")


def go():
    source = EXAMPLES / "go"
    return [programs.build(BUILT / "go", source, "go", "test", "-c", "-o", BUILT / "go", cwd=source)]


def node():
    return ["node", "--test", programs.node_project(EXAMPLES / "node", BUILT / "node") / "failover.test.js"]
