"""Installs the pinned clients under target/, and describes how to start their programs."""

import hashlib
import importlib.metadata
import json
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = HERE.parents[1] / "target" / "compatibility"
JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx384m"]


@dataclass
class Program:
    version: str
    command: list


def run(*command, cwd=None):
    try:
        result = subprocess.run(command, cwd=cwd, stdout=subprocess.PIPE, text=True, check=False)
    except FileNotFoundError:
        sys.exit(f"{command[0]} is not installed: install it, or select clients that do not need it")
    if result.returncode:
        sys.exit(f"{result.stdout}{command[0]} failed with exit code {result.returncode}")
    return result.stdout


def build(output, sources, *command, cwd=None):
    """Runs a command, unless it has already built `output` from the same files in the directory `sources`."""
    files = sorted(path for path in sources.rglob("*") if path.is_file())
    digest = hashlib.sha256(repr(command).encode() + b"".join(map(Path.read_bytes, files))).hexdigest()
    stamp = output.with_name(f"{output.name}.stamp")
    if not (output.exists() and stamp.exists() and stamp.read_text() == digest):
        output.parent.mkdir(parents=True, exist_ok=True)
        run(*command, cwd=cwd)
        stamp.write_text(digest)
    return output


def maven_jars(pom, jars):
    """Installs the dependencies of a Maven project, and returns their class path."""
    installed = jars / pom.name
    if not installed.exists() or installed.read_text() != pom.read_text():
        shutil.rmtree(jars, ignore_errors=True)
        run("mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={jars}")
        shutil.copy(pom, installed)
    return f"{jars}/*"


def node_project(sources, directory):
    """Copies a project that uses KafkaJS, and installs the pinned version beside it."""
    directory.mkdir(parents=True, exist_ok=True)
    for file in [HERE / "node/package-lock.json", *sources.rglob("*.js*")]:
        copy = directory / (file.relative_to(sources) if file.is_relative_to(sources) else file.name)
        if not copy.exists() or copy.read_bytes() != file.read_bytes():
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
    flags = ["--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]
    build(directory / "node_modules", HERE / "node", "npm", "ci", *flags, cwd=directory)
    return directory


def java_classpath(sources=HERE / "java", classes=TARGET / "classes"):
    jars = maven_jars(HERE / "java/pom.xml", TARGET / "jars")
    flags = [f"-J{flag}" for flag in JVM]
    build(classes, sources, "javac", *flags, "-cp", jars, "-d", classes, *sorted(sources.rglob("*.java")))
    return f"{classes}:{jars}"


def java(*arguments):
    version = re.search("<kafka.version>(.*)<", (HERE / "java/pom.xml").read_text())[1]
    timestamps = "-Dorg.slf4j.simpleLogger.showDateTime=true"
    return Program(version, ["java", *JVM, timestamps, "-cp", java_classpath(), *arguments])


def python(package, variant="", program="consume"):
    command = [sys.executable, HERE / f"python/{program}.py", package + variant]
    return Program(importlib.metadata.version(package), command)


def go(module, program="consume"):
    source = HERE / "go" if program == "consume" else HERE / "go" / program
    output = TARGET / "go" / program
    build(output, HERE / "go", "go", "build", "-buildvcs=false", "-o", output, cwd=source)
    version = re.search(rf"/{module} v(\S+)", (HERE / "go/go.mod").read_text())[1]
    return Program(version, [output, module])


def kafkajs(program="consume"):
    directory = node_project(HERE / "node", TARGET / "node")
    version = json.loads((directory / "package.json").read_text())["dependencies"]["kafkajs"]
    return Program(version, ["node", directory / f"{program}.js"])


def kcat():
    version = re.search(r"Version (\S+)", run("kcat", "-V"))[1]
    return Program(version, ["sh", "-c", 'exec kcat -u -b "$1" -G "$2" "$3"', "kcat"])
