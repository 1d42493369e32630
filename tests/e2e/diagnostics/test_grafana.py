"""The alerts fire and the legends resolve. tests/workspace/tests/it/grafana.rs checks the names of their metrics."""

import re
import subprocess

import pytest
from cluster import ROOT

GRAFANA = ROOT / "docs/grafana"


@pytest.mark.slow
def test_dead_nodes_raise_alerts():
    subprocess.run(["promtool", "test", "rules", GRAFANA / "alerts.test.yml"], check=True)


def test_braces_in_a_legend_enclose_a_label():
    legends = re.findall(r'"legendFormat": "(.*)"', (GRAFANA / "board.json").read_text())
    assert legends
    assert [it for it in legends if not re.fullmatch(r"([^{}]|\{\{\w+\}\})*", it)] == []
