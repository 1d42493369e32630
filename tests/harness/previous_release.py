"""The binaries of the releases from which the tests upgrade. As a script, compiles those that are missing."""

import dataclasses
import os
import pathlib
import platform
import shutil
import subprocess
import sys
import tempfile
import tomllib

ROOT = pathlib.Path(__file__).resolve().parents[2]
# A release never changes, so its binary outlives `cargo clean` and serves every clone.
USER_CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
CACHE = USER_CACHE / "minikafka" / "releases"


@dataclasses.dataclass(frozen=True)
class Release:
    version: str
    commit: str
    # The environment variable that may name a prebuilt binary.
    variable: str

    @property
    def binary(self) -> pathlib.Path:
        cached = CACHE / f"{self.commit}-{platform.machine()}" / "minikafka"
        return pathlib.Path(os.environ.get(self.variable) or cached).absolute()

    @property
    def why_missing(self) -> str:
        return f"needs {self.variable}, or `tests/run releases` with the full Git history"

    def build(self, scratch: pathlib.Path) -> None:
        """Compiles it, unless it is cached or prebuilt, or the checkout lacks its commit."""
        if os.environ.get(self.variable) or self.binary.exists() or not shutil.which("git"):
            return
        archive = subprocess.run(
            ["git", "archive", self.commit], cwd=ROOT, stdout=subprocess.PIPE, check=False
        )
        if archive.returncode != 0:
            return

        sources = scratch / self.commit
        sources.mkdir()
        subprocess.run(["tar", "x"], cwd=sources, input=archive.stdout, check=True)

        # With one target directory and one profile, the releases compile their common dependencies once.
        target = scratch / "target"
        command = ["cargo", "build", "-q", "--locked", "-p", "minikafka-cli", f"--target-dir={target}"]
        command += [f"--config={setting}" for setting in shortest_build(sources)]
        subprocess.run(command, cwd=sources, env=os.environ | {"MINIKAFKA_COMMIT": self.commit}, check=True)

        # The binary appears whole or not at all.
        self.binary.parent.mkdir(parents=True, exist_ok=True)
        unfinished = self.binary.with_suffix(f".{os.getpid()}")
        shutil.copy(target / "debug" / "minikafka", unfinished)
        unfinished.rename(self.binary)


def shortest_build(sources: pathlib.Path) -> list[str]:
    """Returns Cargo settings that undo the debug information and optimisation of a release's dev profile."""
    overrides = tomllib.loads((sources / "Cargo.toml").read_text())["profile"]["dev"].get("package", {})
    optimised = [name for name in overrides if name != "*" and not name.startswith("crc")]
    settings = ["debug=false", "incremental=false", *(f"package.{name}.opt-level=0" for name in optimised)]
    return [f"profile.dev.{setting}" for setting in settings]


PREVIOUS = Release("0.7.0", "92b8699", "MINIKAFKA_TEST_PREVIOUS_BIN")
# The last release that records a broker's former directories, but does not mark their logs.
FORMAT_8 = Release("0.4.0", "45383b7", "MINIKAFKA_TEST_FORMAT_8_BIN")
# The last release whose clusters have no identity.
LEVEL_1 = Release("0.3.0", "0828301", "MINIKAFKA_TEST_LEVEL_1_BIN")
# The last release without feature levels.
LEVEL_0 = Release("0.2.0", "fdf76a1", "MINIKAFKA_TEST_LEVEL_0_BIN")


def main() -> None:
    releases = [PREVIOUS] if sys.argv[1:] == ["previous"] else [PREVIOUS, FORMAT_8, LEVEL_1, LEVEL_0]
    # Inside the clone, Cargo would read its .cargo/config.toml.
    with tempfile.TemporaryDirectory(prefix="minikafka-releases-") as scratch:
        for release in releases:
            release.build(pathlib.Path(scratch))


if __name__ == "__main__":
    main()
