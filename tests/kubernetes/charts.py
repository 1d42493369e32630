"""This chart, those of earlier releases, and a parent for any of them."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from cluster import ROOT
from previous_release import PREVIOUS

DIRECTORY = "packaging/helm/minikafka"
CHART = ROOT / DIRECTORY
# The commit of the oldest chart. Kubernetes keeps its ConfigMap and its values through later upgrades.
CHART_0_3_0 = "0828301"


def previous_chart(directory: Path, commit: str = PREVIOUS.commit) -> Path:
    command = ["git", "archive", "--prefix=previous/", f"{commit}:{DIRECTORY}"]
    archive = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode != 0:
        pytest.skip("needs the full Git history")
    subprocess.run(["tar", "x"], cwd=directory, input=archive.stdout, check=True)
    return directory / "previous"


def parent_chart(directory: Path, chart: Path, *aliases: str) -> Path:
    shutil.copytree(chart, directory / "charts/minikafka")
    dependencies = [
        {"name": "minikafka", "version": "*", "alias": it, "condition": f"{it}.enabled"} for it in aliases
    ]
    description = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": dependencies}
    (directory / "Chart.yaml").write_text(json.dumps(description))
    return directory
