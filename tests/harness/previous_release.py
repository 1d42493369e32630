"""The binaries of the releases from which test_rolling_upgrade.py upgrades."""

import dataclasses
import os
import pathlib
import shutil
import subprocess
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]


@dataclasses.dataclass(frozen=True)
class Release:
    version: str
    commit: str
    # The environment variable that may name a prebuilt binary.
    variable: str

    @property
    def binary(self) -> pathlib.Path:
        built = ROOT / "target" / "releases" / self.commit / "minikafka"
        return pathlib.Path(os.environ.get(self.variable) or built).absolute()

    @property
    def why_missing(self) -> str:
        return f"needs {self.variable}, or `tests/run programs` with the full Git history"

    def build(self) -> None:
        """Compiles it once, unless it is prebuilt or the checkout lacks its commit."""
        if os.environ.get(self.variable) or self.binary.exists() or not shutil.which("git"):
            return
        archive = subprocess.run(
            ["git", "archive", self.commit], cwd=ROOT, stdout=subprocess.PIPE, check=False
        )
        if archive.returncode != 0:
            return

        self.binary.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self.binary.parent) as sources:
            subprocess.run(["tar", "x"], cwd=sources, input=archive.stdout, check=True)
            settings = {
                "CARGO_INCREMENTAL": "0",
                "CARGO_PROFILE_DEV_DEBUG": "false",
                "MINIKAFKA_COMMIT": self.commit,
            }
            command = ["cargo", "build", "--locked", "--manifest-path=cli/Cargo.toml", "--target-dir=target"]
            subprocess.run(command, cwd=sources, env=os.environ | settings, check=True)
            pathlib.Path(sources, "target/debug/minikafka").rename(self.binary)


PREVIOUS = Release("0.4.0", "45383b7", "MINIKAFKA_TEST_PREVIOUS_BIN")
# The last release whose clusters have no identity.
LEVEL_1 = Release("0.3.0", "0828301", "MINIKAFKA_TEST_LEVEL_1_BIN")
# The last release without feature levels.
LEVEL_0 = Release("0.2.0", "fdf76a1", "MINIKAFKA_TEST_LEVEL_0_BIN")


def build() -> None:
    PREVIOUS.build()
    LEVEL_1.build()
    LEVEL_0.build()
