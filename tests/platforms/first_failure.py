"""first_failure.py BINARY: runs the README's `minikafka` commands up to `down`, and compares their output.

It needs only Python, so that it also runs on macOS.
"""

import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/harness"))
from manual_pages import commands, run_in, shows


def main(binary: str) -> None:
    steps = list(commands(ROOT / "README.md"))
    names = [command for command, _ in steps]
    first = next(index for index, name in enumerate(names) if name.startswith("minikafka "))
    failure = steps[first : names.index("minikafka down")]
    assert any("NOT_ENOUGH_REPLICAS" in shown for _, shown in failure)

    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        (directory / "minikafka").symlink_to(Path(binary).resolve())
        try:
            for command, shown in [("minikafka up --lab --detach", ""), *failure]:
                result = run_in(directory, command)
                print(f"$ {command}\n{result.stdout}", end="", flush=True)
                if not (shows(shown, result.stdout) if shown else result.returncode == 0):
                    sys.exit(f"the README shows instead:\n{shown}")
        finally:
            run_in(directory, "minikafka down")


if __name__ == "__main__":
    main(sys.argv[1])
