"""The binary of the release from which the tests upgrade. As a script, compiles it if it is missing."""

import dataclasses
import os
import pathlib
import platform
import shutil
import subprocess
import tempfile
import tomllib

ROOT = pathlib.Path(__file__).resolve().parents[2]
# A release never changes, so its binary outlives `cargo clean` and serves every clone.
USER_CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
CACHE = USER_CACHE / "minikafka" / "releases"
# The environment variable that may name a prebuilt binary.
VARIABLE = "MINIKAFKA_TEST_PREVIOUS_BIN"


@dataclasses.dataclass(frozen=True)
class Release:
    version: str
    commit: str

    why_missing = f"needs {VARIABLE}, or `tests/run releases` with the full Git history"

    @property
    def binary(self) -> pathlib.Path:
        cached = CACHE / f"{self.commit}-{platform.machine()}" / "minikafka"
        return pathlib.Path(os.environ.get(VARIABLE) or cached).absolute()


PREVIOUS = Release("0.8.0", "e4110f5")


def build(sources: pathlib.Path) -> None:
    """Compiles the release in the empty directory `sources`, unless the checkout lacks its commit."""
    archive = subprocess.run(
        ["git", "archive", PREVIOUS.commit], cwd=ROOT, stdout=subprocess.PIPE, check=False
    )
    if archive.returncode != 0:
        return
    subprocess.run(["tar", "x"], cwd=sources, input=archive.stdout, check=True)

    target = sources / "target"
    command = ["cargo", "build", "-q", "--locked", "-p", "minikafka-cli", f"--target-dir={target}"]
    command += [f"--config={setting}" for setting in shortest_build(sources)]
    subprocess.run(command, cwd=sources, env=os.environ | {"MINIKAFKA_COMMIT": PREVIOUS.commit}, check=True)

    # The binary appears complete or not at all.
    PREVIOUS.binary.parent.mkdir(parents=True, exist_ok=True)
    unfinished = PREVIOUS.binary.with_suffix(f".{os.getpid()}")
    shutil.copy(target / "debug" / "minikafka", unfinished)
    unfinished.rename(PREVIOUS.binary)


def shortest_build(sources: pathlib.Path) -> list[str]:
    """Returns Cargo settings that undo the debug information and optimisation of a release's dev profile."""
    overrides = tomllib.loads((sources / "Cargo.toml").read_text())["profile"]["dev"].get("package", {})
    optimised = [name for name in overrides if name != "*" and not name.startswith("crc")]
    settings = ["debug=false", "incremental=false", *(f"package.{name}.opt-level=0" for name in optimised)]
    return [f"profile.dev.{setting}" for setting in settings]


def main() -> None:
    if os.environ.get(VARIABLE) or PREVIOUS.binary.exists() or not shutil.which("git"):
        return
    # Inside the clone, Cargo would read its .cargo/config.toml.
    with tempfile.TemporaryDirectory(prefix="minikafka-release-") as sources:
        build(pathlib.Path(sources))


if __name__ == "__main__":
    main()
