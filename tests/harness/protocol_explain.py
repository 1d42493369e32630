"""Asks `explain` on an `AnyCluster`. minikafka's brokers are used only through the standard protocol."""

import json
import os
import subprocess
import time
from typing import Any

import pytest
from any_cluster import IS_KAFKA
from cluster import BINARY
from findings import assert_contains, describe
from waiting import eventually

# The marks of every test that starts an `AnyCluster`.
MARKS = [pytest.mark.slow] if IS_KAFKA else []


def run(bootstrap: str, command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    environment = os.environ | ({} if IS_KAFKA else {"MINIKAFKA_EXPLAIN_EVIDENCE": "protocol"})
    words = [str(BINARY), *command.split(), "--bootstrap-server", bootstrap]
    return subprocess.run(
        words, input=stdin, capture_output=True, text=True, timeout=180, env=environment, check=False
    )


def explain(bootstrap: str, subject: str = "") -> Any:
    """Prints each answer with its time, which `pytest -rP` shows."""
    started = time.monotonic()
    result = run(bootstrap, f"explain {subject} -o json")
    assert result.returncode == 0, result
    answer = json.loads(result.stdout)
    print(f"$ explain {subject}: {answer['cause']} in {time.monotonic() - started:.1f} s\n{describe(answer)}")
    assert "standard Kafka protocol" in answer["details"][-1]
    return answer


def verdict(bootstrap: str, subject: str) -> Any:
    """The first answer that is complete. A starved machine may delay that, but must not make it false."""

    def complete() -> Any:
        answer = explain(bootstrap, subject)
        return answer["cause"] != "not_checked" and answer

    return eventually(f"`explain {subject}` has a verdict", complete, 90, every=0.5)


def await_first(bootstrap: str, subject: str, finding: str, *words: str) -> Any:
    """Waits until the first finding is, for example, `problem no_leader`, and has these words."""

    def check() -> Any:
        answer = explain(bootstrap, subject)
        assert codes(answer)[:1] == [finding], describe(answer)
        assert_contains("{seen} {effect} {fix}".format(**answer["findings"][0]), words)
        return answer

    return eventually(f"`explain {subject}` begins with {finding}", check, 90, every=0.5)


def codes(answer: Any) -> list[str]:
    return [f"{it['severity']} {it['code']}" for it in answer["findings"]]


def assert_not_checked(answer: Any, step: str, *words: str) -> None:
    assert step not in answer["checked"]
    assert_contains("\n".join(it["reason"] for it in answer["not_checked"] if step in it["steps"]), words)
