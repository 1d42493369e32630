"""The tests in examples/run. Each function builds one, and returns the command that runs it."""

import filecmp
import os
import shutil

import programs
from cluster import ROOT

EXAMPLES = ROOT / "examples" / "run"
EXTENSION = ROOT / "testing" / "junit"
BUILT = ROOT / "target" / "run-examples"


def copy_changes(source, destination):
    """Leaves equal files alone, because a parallel test may be reading them."""

    def copy(old, new):
        if not (os.path.exists(new) and filecmp.cmp(old, new, shallow=False)):
            shutil.copy(old, new)

    ignore = shutil.ignore_patterns("target")
    return shutil.copytree(source, destination, ignore=ignore, copy_function=copy, dirs_exist_ok=True)


def maven_project(source, name):
    project = copy_changes(source, BUILT / name)
    maven = ["mvn", "-B", "-f", project]
    # Selecting no test still fetches everything that running one needs.
    programs.build(project / "target", source, *maven, "test", "-Dgroups=absent")
    # This goal compiles nothing, which the harness cannot tell from the name `mvn`.
    return ["env", *maven, "--offline", "surefire:test"]


def junit():
    return maven_project(EXAMPLES / "junit", "junit")


def junit_extension():
    return maven_project(EXTENSION, "junit-extension")


def install_junit_extension():
    """The Spring projects need it. It has no stamp, because another clone may have installed its own."""
    junit_extension()
    programs.run("mvn", "-B", "-f", BUILT / "junit-extension", "install", "-DskipTests")


def spring():
    return maven_project(EXAMPLES / "spring", "spring")


def spring_cases():
    """The Spring example with further test classes."""
    sources = copy_changes(EXAMPLES / "spring", BUILT / "spring-cases-sources")
    copy_changes(EXTENSION / "src/spring-test", sources / "src/test")
    return maven_project(sources, "spring-cases")


def go():
    source = EXAMPLES / "go"
    return [programs.build(BUILT / "go", source, "go", "test", "-c", "-o", BUILT / "go", cwd=source)]


def node():
    return ["node", "--test", programs.node_project(EXAMPLES / "node", BUILT / "node") / "failover.test.js"]
