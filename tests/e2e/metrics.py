"""Reads `/metrics` of a node, and the list of names in docs/reference/metrics.md."""
import re, urllib.request

from cluster import ROOT

LINE = re.compile(r'^(\w+)(?:\{(.*)\})? (\S+)$')
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


def listed():
    """Every metric of docs/reference/metrics.md, as its section tells: name -> (who, kind)."""
    who, found = None, {}
    for line in (ROOT / "docs/reference/metrics.md").read_text().splitlines():
        if line.startswith("## Of "):
            who = line.removeprefix("## Of ")
        elif line.startswith("| `"):
            name, kind = [cell.strip(" `") for cell in line.split("|")[1:3]]
            found[name] = (who, kind)
    return found


class Metrics:
    """One scrape. `m("name", topic="t")` is the sum over the series that have these labels; None where there are none."""

    def __init__(self, node):
        with urllib.request.urlopen(f"http://{node.http}/metrics", timeout=5) as answer:
            assert answer.headers["content-type"].startswith("text/plain; version=0.0.4"), answer.headers
            self.text = answer.read().decode()
        self.series, self.types = [], {}
        for line in self.text.splitlines():
            if line.startswith("# TYPE "):
                _, _, name, kind = line.split()
                assert name not in self.types, f"{name} is told twice"
                self.types[name] = kind
            elif line and not line.startswith("#"):
                name, labels, value = LINE.match(line).groups()
                self.series.append((name, dict(LABEL.findall(labels or "")), float(value)))

    def __call__(self, name, **labels):
        found = [v for n, have, v in self.series if n == name and labels.items() <= have.items()]
        return sum(found) if found else None
