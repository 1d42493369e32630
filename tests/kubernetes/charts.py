"""This chart, that of the previous release, and a parent for either."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest
from cluster import ROOT
from previous_release import PREVIOUS, Release

DIRECTORY = "packaging/helm/minikafka"
CHART = ROOT / DIRECTORY


def previous_chart(directory: Path, release: Release = PREVIOUS) -> Path:
    command = ["git", "archive", "--prefix=previous/", f"{release.commit}:{DIRECTORY}"]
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
