"""Repeats `minikafka check` on the example applications, and counts the wrong verdicts.

python3 tests/harness/check_campaign.py [--mistakes 10] [--correct 20] [--parallel 1] [PART-OF-A-NAME...]
"""

import argparse
import collections
import concurrent.futures
import pathlib
import shutil
import statistics
import sys
import tempfile

sys.path[:0] = [str(pathlib.Path(__file__).parents[1] / it) for it in ("e2e", "compatibility")]
import check_apps
import check_frameworks

# For each application, the module that starts and judges it.
RUNNERS = {app: module for module in (check_apps, check_frameworks) for app in module.APPS}


def attempt(app):
    """Returns the seconds that a right verdict took. The evidence of a wrong one is kept."""
    directory = tempfile.mkdtemp(prefix="minikafka-campaign-")
    try:
        report = RUNNERS[app].judge(directory, app, app.scenario)
    except AssertionError as error:
        print(f"WRONG: {app}, evidence in {directory}\n{error}", flush=True)
        return None
    shutil.rmtree(directory)
    return report["duration_ms"] / 1000


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mistakes", type=int, default=10, help="runs of each mistake, in its own scenario")
    parser.add_argument(
        "--correct", type=int, default=20, help="runs of each correct application, in all scenarios"
    )
    parser.add_argument("--parallel", type=int, default=1, help="checks at once")
    parser.add_argument("names", nargs="*")
    args = parser.parse_args()
    apps = [app for app in RUNNERS if not args.names or any(it in str(app) for it in args.names)]
    counts = {app: args.mistakes if app.scenario else args.correct for app in apps}
    runs = [app for turn in range(max(counts.values())) for app in apps if turn < counts[app]]
    for app in set(runs):
        RUNNERS[app].command(app)
    results = collections.defaultdict(list)
    with concurrent.futures.ThreadPoolExecutor(args.parallel) as pool:
        for number, (app, seconds) in enumerate(zip(runs, pool.map(attempt, runs), strict=True), 1):
            print(
                f"[{number}/{len(runs)}] {app}: {'WRONG' if seconds is None else f'{seconds:.0f} s'}",
                file=sys.stderr,
            )
            results[app].append(seconds)
    for app, times in results.items():
        right = [it for it in times if it is not None]
        spread = f"{statistics.median(right):.0f} s ({min(right):.0f}-{max(right):.0f})" if right else ""
        print(f"{app!s:72} {len(right)} of {len(times)} right  {spread}")
    return int(any(None in times for times in results.values()))


if __name__ == "__main__":
    sys.exit(main())
