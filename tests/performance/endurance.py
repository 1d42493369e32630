"""Trials of what a broker that runs for months depends on. Each prints its figures beside its targets.

Needs Linux, and uses target/release/minikafka unless MINIKAFKA_BIN is set. The exit code is 1 if a target is
missed. MB are 10^6 bytes.
"""

import argparse
import pathlib
import sys
from collections.abc import Callable, Iterator

DIRECTORIES = ("harness", "e2e", "compatibility", "oracle/sequences", "oracle/probe")
sys.path[:0] = [str(pathlib.Path(__file__).parents[1] / it) for it in DIRECTORIES]
import endurance_disk
import endurance_memory

# A trial yields whether each target is met, and what was measured.
Trial = Callable[[argparse.Namespace], Iterator[tuple[bool, str]]]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(required=True)

    def add(trial: Trial, **defaults: int) -> argparse.ArgumentParser:
        summary = (trial.__doc__ or "").splitlines()[0]
        command = commands.add_parser(
            trial.__name__.replace("_", "-"), help=summary, description=trial.__doc__
        )
        command.set_defaults(trial=trial)
        for name, default in defaults.items():
            flag = f"--{name.replace('_', '-')}"
            command.add_argument(flag, type=int, default=default, metavar="N", help="default: %(default)s")
        return command

    burst = add(endurance_memory.burst, megabytes=100, readers=6, rounds=4, idle_seconds=60)
    burst.add_argument(
        "--light-traffic", action="store_true", help="write and read 100 records a second throughout"
    )
    add(endurance_memory.groups, groups=100_000, idle_seconds=60)
    add(endurance_memory.indexes, batches=10_000_000, idle_seconds=40)
    slow_sync = add(endurance_disk.slow_sync, seconds=120, delay_ms=100)
    slow_sync.add_argument("--without-kafka", action="store_true", help="judge only the checkpoints")
    full_load = add(endurance_disk.full_load, seconds=600)
    full_load.add_argument("--data-dir", help="a directory on the disk to test; default: the temporary one")
    return parser.parse_args()


def main() -> None:
    args = parse_arguments()
    passed = True
    for is_met, text in args.trial(args):
        print(f"{'ok  ' if is_met else 'FAIL'} {text}", flush=True)
        passed &= is_met
    sys.exit(not passed)


if __name__ == "__main__":
    main()
