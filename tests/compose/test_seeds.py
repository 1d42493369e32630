"""The three scripts of the seed documents, byte for byte as their readers have them. They are no part of this repository."""
import os, pathlib, re, sys

import pytest

from lab import OUTSIDE, ROOT, Compose

SEEDS = pathlib.Path(os.environ["MINIKAFKA_SEEDS"])


@pytest.fixture
def c():
    with Compose("separate") as running:
        yield running


def seed(c, name, *flags):
    code, said = c.run(sys.executable, SEEDS / name, *flags)
    print(said)
    assert code == 0, f"{name} ended with exit code {code}"
    return said


def test_kill_leader_demo_and_observe_isr(c):
    said = seed(c, "kill_leader_demo.py", "--compose-dir", ROOT, "--bootstrap", OUTSIDE)
    assert re.search(r"全程 produce 成功 [1-9]\d+ 条，失败 0 条", said), "no delivery failed"
    moves = [int(leader) for leader in re.findall(r"Leader=(\d+)", said)]
    assert moves[0] != moves[-2] or len(set(moves)) > 1, "the leader moved"
    assert moves[-1] == moves[0], "and moved back"
    said = seed(c, "observe_isr.py", "--once", "--topic", "learn.09.killdemo", "--bootstrap", OUTSIDE.split(",")[0])
    assert "alive brokers  : [1, 2, 3]" in said
    assert said.count("3/3") == 3 and "under-replicated" not in said and "ERROR" not in said


def test_min_isr_demo(c):
    said = seed(c, "min_isr_demo.py", "--compose-dir", ROOT, "--bootstrap", OUTSIDE)
    assert "[stat:steady] 成功=50  失败=0" in said
    assert "[stat:after-shrink] 成功=0  失败=50  错误明细={'NOT_ENOUGH_REPLICAS': 50}" in said
    assert "[stat:recovered] 成功=50  失败=0" in said
