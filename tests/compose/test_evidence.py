"""The lab chapter's seven pieces of evidence (tests/e2e/evidence.py), against containers that are really killed, stopped and paused, in both layouts,
at Kafka's own timers."""
import evidence
import pytest

from lab import INSIDE, OUTSIDE, Compose


class Containers(evidence.Lab):
    outside, inside = OUTSIDE.split(",")[0], INSIDE.split(",")[0]

    def __init__(self, compose):
        self.compose = compose

    def run(self, tool, *words, check=True):
        path = "/opt/kafka/bin/" if tool == "kafka-cli.sh" else ""
        return self.compose.inside("kafka1", path + tool, *words, check=check)

    def take(self, way, *brokers):
        for broker in brokers:
            self.compose(way, f"kafka{broker}")

    def back(self, way, *brokers):
        self.compose("unpause" if way == "pause" else "start", *(f"kafka{broker}" for broker in brokers))


@pytest.fixture(params=["separate", "combined"])
def lab(request):
    with Compose(request.param) as running:
        containers = Containers(running)
        containers.create()
        yield containers


def test_one_to_seven(lab):
    print(f"{lab.compose.layout}:")
    evidence.one_to_seven(lab)


def test_three(lab):
    """Two of three are killed. tests/e2e/test_matrix.py also stops and pauses them."""
    evidence.three(lab, "kill", {"separate": "19", "combined": "7"}[lab.compose.layout])
