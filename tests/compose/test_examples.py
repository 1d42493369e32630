"""The exercises, as a learner starts them: each brings its cluster up, breaks it, and ends with the verdict that it went as it should."""
import sys

import pytest

from lab import Compose

EXERCISES = ["watch_isr", "watch_isr --way stop", "kill_leader", "kill_leader --way pause --lang zh", "min_isr", "min_isr --layout combined", "min_isr --layout combined --way stop",
             "unclean_election --lang zh", "fetcher_threads"]


@pytest.mark.parametrize("exercise", EXERCISES)
def test_exercise(exercise, compose_v1):
    name, *flags = exercise.split()
    c = Compose("combined" if "combined" in flags else "separate")
    try:
        code, said = c.run(sys.executable, f"examples/{name}.py", "--fast", *flags, within=900)
        print(said)
        assert code == 0 and "✗" not in said
        assert ("结论：与预期一致" if "zh" in flags else "VERDICT: it went as it should") in said
    finally:
        c.__exit__()
