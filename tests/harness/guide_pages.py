"""Reads the guide's experiments, and compares the output of a scenario with them."""

import re

from cluster import ROOT

GUIDE = ROOT / "docs/guide"


def blocks(page, kind):
    """The rest of the first line, and the content, of each fenced block of this kind."""
    return re.findall(rf"^```{kind}(.*)\n((?s:.*?))^```", page.read_text(), re.MULTILINE)


def experiments(directory):
    found = [
        text.split("\n", 1) for page in sorted(directory.glob("*.md")) for _, text in blocks(page, "console")
    ]
    prefix = "$ minikafka lab scenario "
    return {command.removeprefix(prefix): output for command, output in found if command.startswith(prefix)}


def stable(output):
    """Leaves out what depends on timing: each broker's own view, times, epochs and counts above zero."""
    output = re.sub(r"(?m)^(   broker \d) .*", r"\1", output)
    output = re.sub(r"(epoch |ELR \[)[1-9]", r"\1N", output)
    output = re.sub(r"(after |: |：)\d+ (ms|毫秒)$", r"\1TIME", output, flags=re.MULTILINE)
    return re.sub(r"(lost: |记录：)[1-9]\d*", r"\1SOME", output)


def logs(output, step):
    """For each broker after a step: its high watermark, its log end offset and the drawing of its log."""
    text = output.split(f"\n{step}. ")[1].split("\n\n")[0]
    rows = re.findall(r"broker (\d) +\w+ +HW (\d+) +LEO (\d+) +(\S*)", text)
    return {int(broker): (int(mark), int(end), drawing) for broker, mark, end, drawing in rows}


def assert_leader_has_uncommitted_records(output, step):
    mark, end, drawing = logs(output, step)[1]
    assert mark < end and drawing.endswith("|" + "0" * (end - mark)), output
