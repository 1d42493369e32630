"""The binary of the release from which test_rolling_upgrade.py upgrades."""

import os
import pathlib
import shutil
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
COMMIT = "fdf76a1"
PREBUILT = os.environ.get("MINIKAFKA_TEST_PREVIOUS_BIN")
BINARY = pathlib.Path(PREBUILT or ROOT / "target" / "releases" / COMMIT / "minikafka").absolute()


def build() -> None:
    """Compiles it once, unless it is prebuilt or the checkout lacks its commit."""
    if PREBUILT or BINARY.exists() or not shutil.which("git"):
        return
    archive = subprocess.run(["git", "archive", COMMIT], cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode != 0:
        return
    BINARY.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=BINARY.parent) as sources:
        subprocess.run(["tar", "x"], cwd=sources, input=archive.stdout, check=True)
        settings = {"CARGO_INCREMENTAL": "0", "CARGO_PROFILE_DEV_DEBUG": "false", "MINIKAFKA_COMMIT": COMMIT}
        command = ["cargo", "build", "--locked", "--manifest-path=cli/Cargo.toml", "--target-dir=target"]
        subprocess.run(command, cwd=sources, env=os.environ | settings, check=True)
        pathlib.Path(sources, "target/debug/minikafka").rename(BINARY)
