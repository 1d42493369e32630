"""Reads the commands and headings of a Markdown page."""

import os
import re
import subprocess

FENCED = re.compile(r"^ *```(\w*).*\n((?s:.*?))^ *```", re.MULTILINE)


def commands(page):
    """Each command of the `sh` and `console` blocks, with the output that the page shows for it."""
    found = []
    for kind, text in FENCED.findall(page.read_text().replace("\\\n", "")):
        if kind == "sh":
            found += [(line, "") for line in text.splitlines()]
        elif kind == "console":
            found += [part.split("\n", 1) for part in re.split(r"(?m)^\$ ", text)[1:]]
    return [(re.sub(r" +# .*", "", command), output) for command, output in found]


def stable(text):
    """Leaves out line breaks, keys, times and other numbers."""
    return " ".join(re.sub(r"[0-9a-f]{32}|[\d.]+ m?s\b|\d+", "N", text).split())


def shows(shown, printed):
    parts = (re.escape(stable(part)) for part in re.split(r"(?m)^ *\.\.\.$", shown))
    return re.fullmatch(".*".join(parts), stable(printed))


def run_in(directory, command):
    """Runs a command of a page in a directory that has a link named `minikafka`."""
    environment = os.environ | {"PATH": f"{directory}:{os.environ['PATH']}"}
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(
        ["bash", "-c", command], cwd=directory, env=environment, text=True, check=False, **streams
    )


def prose(page):
    return FENCED.sub("", page.read_text())


def headings(page):
    return re.findall(r"(?m)^#+ (.*)", prose(page))


def anchors(page):
    """As GitHub derives them."""
    return {re.sub(r"[^\w -]", "", it.lower()).replace(" ", "-") for it in headings(page)}
