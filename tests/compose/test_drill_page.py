"""The guide's drill works in Compose."""

from drill import COMPOSE_LINES, run_drill
from lab import Compose


def adapt(script):
    # tests/compose/run has built the image.
    script = script.replace(" --build", "")
    # Docker carries standard output and standard error apart, and may change their order.
    return script.replace("kafka1 minikafka", """kafka1 sh -c 'minikafka "$@" 2>&1' sh""")


def test_the_drill_prints_what_the_page_shows():
    compose = Compose("combined", MINIKAFKA_FETCHERS="3")
    try:
        run_drill(COMPOSE_LINES, lambda script: compose.run("bash", "-c", adapt(script)))
        configs = compose.inside("kafka1", "minikafka", "configs", "describe", "--broker", "1")
        assert ["num.replica.fetchers", "3"] in [line.split()[:2] for line in configs.splitlines()]
    finally:
        compose.__exit__()
