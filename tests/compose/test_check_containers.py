"""`minikafka check` on applications in containers."""

import json
import os
import subprocess

import pytest

CONSUME = "minikafka consume in --group archive --from beginning"
# The pipe holds records that the consumer has committed.
SLOW_WRITER = 'while read -r row; do sleep 0.02; echo "$row"; done'


@pytest.mark.parametrize(
    ("script", "scenarios", "mistakes"),
    [
        (f"exec {CONSUME}", "kill-before-commit,zombie,sigterm", []),
        (f"{CONSUME} | {SLOW_WRITER}", "backlog", ["commit-before-write"]),
    ],
    ids=["correct", "lossy"],
)
def test_signals_reach_the_container_and_none_is_left(tmp_path, script, scenarios, mistakes):
    label = f"minikafka-test={tmp_path}"
    flags = [
        "--input=in",
        '--results=cat "$MINIKAFKA_CHECK_DIR/rows"',
        "--env=MINIKAFKA_BOOTSTRAP={bootstrap}",
    ]
    check = [os.environ["MINIKAFKA_BIN"], "check", *flags, "--drain=10s", "--only", scenarios, "-o", "json"]
    run = ["docker", "run", "--no-healthcheck", "--label", label, os.environ["MINIKAFKA_IMAGE"]]
    result = subprocess.run(
        [*check, "--", *run, "sh", "-c", script + " >>{dir}/rows"],
        cwd=tmp_path,
        capture_output=True,
        check=False,
    )
    found = [
        it["mistake"] for scenario in json.loads(result.stdout)["scenarios"] for it in scenario["findings"]
    ]
    assert (result.returncode, found) == (len(mistakes), mistakes), result.stdout
    assert not subprocess.check_output(["docker", "ps", "-aq", "--filter", f"label={label}"])
