"""Gives each worker its own Compose project and ports, so that no test reaches another cluster."""
import os

import pytest
from ports import free_base

base = free_base()
os.environ.update(COMPOSE_PROJECT_NAME=f"minikafka-test-{base}", MINIKAFKA_PREFIX=f"minikafka-test-{base}-", MINIKAFKA_IMAGE="minikafka-test/minikafka:full",
                  KAFKA1_PORT=str(base), KAFKA2_PORT=str(base + 2), KAFKA3_PORT=str(base + 4), MINIKAFKA_UI_PORT=str(base + 6))


@pytest.fixture
def compose_v1(monkeypatch):
    """Makes `docker compose` run docker-compose 1.29."""
    monkeypatch.setenv("DOCKER_CONFIG", os.environ["MINIKAFKA_TEST_COMPOSE_V1"])
