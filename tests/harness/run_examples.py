"""The tests in examples/run. Each function builds one, and returns the command that runs it."""

import shutil

import programs
from cluster import ROOT

EXAMPLES = ROOT / "examples" / "run"
BUILT = ROOT / "target" / "run-examples"


def junit():
    project = BUILT / "junit"
    shutil.copytree(EXAMPLES / "junit", project, dirs_exist_ok=True)
    maven = ["mvn", "-B", "-f", project]
    # Selecting no test still fetches everything that running one needs.
    programs.build(project / "target", EXAMPLES / "junit", *maven, "test", "-Dgroups=absent")
    return [*maven, "--offline", "surefire:test"]


def go():
    source = EXAMPLES / "go"
    return [programs.build(BUILT / "go", source, "go", "test", "-c", "-o", BUILT / "go", cwd=source)]


def node():
    return ["node", "--test", programs.node_project(EXAMPLES / "node", BUILT / "node") / "failover.test.js"]
