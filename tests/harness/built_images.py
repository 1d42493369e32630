"""The images that tests/compose/run has built, and their containers."""

import os
import ssl
import subprocess
import uuid

import pytest
from waiting import eventually

FULL = os.environ["MINIKAFKA_IMAGE"]
SLIM = FULL.rsplit(":", 1)[0] + ":slim"
BUNDLE = "/etc/ssl/certs/ca-certificates.crt"


def docker(*words, check=True):
    ran = subprocess.run(
        ["docker", *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=120,
        check=False,
    )
    assert ran.returncode == 0 or not check, f"docker {' '.join(words)}\n{ran.stdout}"
    return ran.stdout


@pytest.fixture
def node():
    """Starts a container with these flags and image, and waits until its health check passes."""
    names = []

    def start(*words):
        names.append(f"minikafka-test-{uuid.uuid4().hex[:8]}")
        docker("run", "-d", "--name", names[-1], *words)
        eventually(
            "it is healthy",
            lambda: '"healthy"' in docker("inspect", "--format", "{{json .State.Health.Status}}", names[-1]),
            90,
            every=0.5,
        )
        return names[-1]

    yield start
    for name in names:
        print(docker("logs", "--tail=200", name, check=False))
        docker("rm", "-f", "-v", name, check=False)


def assert_has_public_cas(image, directory):
    container = docker("create", image).strip()
    try:
        docker("cp", f"{container}:{BUNDLE}", str(directory))
        docker("cp", f"{container}:/usr/share/doc/minikafka/ca-certificates", str(directory))
    finally:
        docker("rm", "-v", container)

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(directory / "ca-certificates.crt")
    names = [value for ca in context.get_ca_certs() for part in ca["subject"] for _, value in part]
    assert "ISRG Root X1" in names, "the root of Let's Encrypt"
    licences = "".join(path.read_text() for path in (directory / "ca-certificates").iterdir())
    assert "Mozilla Public License" in licences
