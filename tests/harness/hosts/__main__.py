"""Runs each layout or case in a network of its own, side by side, and keeps the files of those that fail."""

import argparse
import logging
import os
import random
import shutil
import subprocess
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import BINARY, ROOT

from hosts import campaign
from hosts.cases import CASES
from hosts.nodes import LAYOUTS

KEPT = Path(os.environ.get("MINIKAFKA_TEST_FAILURES", ROOT / "target" / "test-failures")).absolute()
PARALLEL_RUNS = 3

logger = logging.getLogger(__name__)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/three-hosts")
    parser.add_argument("--inside", nargs=2, help=argparse.SUPPRESS)
    modes = parser.add_subparsers(dest="mode", required=True)
    seeded = modes.add_parser("campaign", description=campaign.__doc__)
    seeded.add_argument("--seed", type=int, default=random.randrange(10**6))
    seeded.add_argument("--faults", type=int, default=2 * len(campaign.KINDS), help="over all layouts")
    seeded.add_argument("--layout", dest="runs", nargs="+", choices=LAYOUTS, default=list(LAYOUTS))
    seeded.add_argument("--only", nargs="+", choices=campaign.KINDS, default=campaign.KINDS)
    modes.add_parser("cases").add_argument(
        "--only", dest="runs", nargs="+", choices=CASES, default=list(CASES)
    )
    options = parser.parse_args()
    if options.mode == "campaign" and options.faults < 1:
        parser.error("--faults must be at least 1")
    if not BINARY.is_file():
        parser.error(f"{BINARY} does not exist: build it, or name another in MINIKAFKA_BIN")
    return options


def run_inside(options: argparse.Namespace) -> None:
    name, directory = options.inside[0], Path(options.inside[1])
    logging.basicConfig(filename=directory / "run.log", level=logging.INFO, format="%(asctime)s %(message)s")
    try:
        if options.mode == "cases":
            summary = CASES[name](directory)
        else:
            count = -(-options.faults // len(options.runs))
            summary = campaign.run(directory, name, options.seed, count, options.only)
        (directory / "summary").write_text(summary)
    except BaseException:
        logger.exception("failed")
        traceback.print_exc()
        # A normal exit would wait for the client's threads.
        os._exit(1)
    os._exit(0)


def launch(name: str, arguments: list[str]) -> tuple[bool, str]:
    KEPT.mkdir(parents=True, exist_ok=True)
    directory = tempfile.mkdtemp(prefix=f"hosts-{name}-", dir=KEPT)
    inside = [sys.executable, "-u", "-m", "hosts", "--inside", name, directory, *arguments]
    # The network and its processes end with this process, even if it is killed.
    if subprocess.call(["setpriv", "--pdeathsig=KILL", ROOT / "tests" / "three-hosts", "exec", *inside]):
        return False, f"{name}: FAILED; its logs and data are in {directory}"
    summary = Path(directory, "summary").read_text()
    shutil.rmtree(directory)
    return True, f"{name}: {summary}"


def main() -> int:
    options, arguments = parse(), sys.argv[1:]
    if options.inside:
        run_inside(options)
    if options.mode == "campaign":
        print(f"seed {options.seed}", flush=True)
        arguments.append(f"--seed={options.seed}")
    with ThreadPoolExecutor(PARALLEL_RUNS) as pool:
        results = list(pool.map(lambda name: launch(name, arguments), options.runs))
    print("\n".join(summary for _, summary in results))
    return int(not all(passed for passed, _ in results))


sys.exit(main())
