"""Reads the commands and headings of a Markdown page."""

import re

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


def prose(page):
    return FENCED.sub("", page.read_text())


def headings(page):
    return re.findall(r"(?m)^#+ (.*)", prose(page))


def anchors(page):
    """As GitHub derives them."""
    return {re.sub(r"[^\w -]", "", it.lower()).replace(" ", "-") for it in headings(page)}
