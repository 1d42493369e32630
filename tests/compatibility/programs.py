"""Installs the pinned clients under target/, and describes how to start their programs."""

import importlib.metadata
import json
import re
import shutil
import subprocess
import sys
from dataclasses import dataclass
from functools import cache
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = HERE.parents[1] / "target" / "compatibility"
JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx384m"]


@dataclass
class Program:
    version: str
    command: list


def run(*command, cwd=None):
    if not shutil.which(command[0]):
        sys.exit(f"{command[0]} is not installed: install it, or select clients that do not need it")
    result = subprocess.run(command, cwd=cwd, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode:
        sys.exit(f"{result.stdout}{command[0]} failed with exit code {result.returncode}")
    return result.stdout


@cache
def java_jars():
    pom, jars = HERE / "java/pom.xml", TARGET / "jars"
    installed = jars / pom.name
    if not installed.exists() or installed.read_text() != pom.read_text():
        shutil.rmtree(jars, ignore_errors=True)
        run("mvn", "-q", "-B", "-f", pom, "dependency:copy-dependencies", f"-DoutputDirectory={jars}")
        shutil.copy(pom, installed)
    return f"{jars}/*"


@cache
def java_classpath():
    jars, classes = java_jars(), TARGET / "classes"
    run("javac", *(f"-J{flag}" for flag in JVM), "-cp", jars, "-d", classes, *HERE.glob("java/*.java"))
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
    run("go", "build", "-p=1", "-buildvcs=false", "-o", TARGET / "go" / program, cwd=source)
    version = re.search(rf"/{module} v(\S+)", (HERE / "go/go.mod").read_text())[1]
    return Program(version, [TARGET / "go" / program, module])


def kafkajs(program="consume"):
    directory = shutil.copytree(HERE / "node", TARGET / "node", dirs_exist_ok=True)
    run("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline", cwd=directory)
    version = json.loads((directory / "package.json").read_text())["dependencies"]["kafkajs"]
    return Program(version, ["node", directory / f"{program}.js"])


def kcat():
    version = re.search(r"Version (\S+)", run("kcat", "-V"))[1]
    return Program(version, ["sh", "-c", 'exec kcat -u -b "$1" -G "$2" "$3"', "kcat"])
