"""The images of the Dockerfile, compiled inside Docker: `tests/compose/run --images`."""

import os
import re
import subprocess

import pytest
from lab import FILES, ROOT, Compose
from test_image import docker
from test_readme import BROKER_3_LEADS, readme_commands
from test_trust_store import assert_has_public_cas

IMAGE = "minikafka-test/minikafka:source"
BUILD_SECONDS = 3600

pytestmark = pytest.mark.timeout(BUILD_SECONDS + 600)


def version(image):
    return docker("run", "--rm", "--entrypoint", "/usr/bin/minikafka", image, "--version").strip()


@pytest.mark.parametrize("layout", FILES)
def test_a_wrong_profile_is_refused_before_compiling(layout):
    compose = Compose(layout, MINIKAFKA_IMAGE=IMAGE, MINIKAFKA_PROFILE="debug")
    code, printed = compose.run("docker", "compose", "build")
    assert code != 0
    assert "MINIKAFKA_PROFILE is 'debug'; set it to dev" in printed
    assert "Compiling" not in printed


@pytest.mark.parametrize(
    ("profile", "ending"), [("dev", ") unoptimised"), ("", ")")], ids=["unoptimised", "optimised"]
)
def test_the_readmes_commands_work_with_either_build(profile, ending, tmp_path):
    compose = Compose("separate", MINIKAFKA_IMAGE=IMAGE, MINIKAFKA_PROFILE=profile)
    try:
        printed = "".join(compose(*words, within=BUILD_SECONDS) for words in readme_commands())
    finally:
        compose.__exit__()
    assert re.search(BROKER_3_LEADS, printed), printed[-4000:]
    assert version(IMAGE + profile).endswith(ending)
    assert_has_public_cas(IMAGE + profile, tmp_path)


def test_the_slim_image(tmp_path):
    """Unoptimised, to reuse the layers of the build above."""
    arguments = [f"{name}={os.environ[name]}" for name in ("RUST_IMAGE", "BASE_IMAGE")]
    flags = [f"--build-arg={argument}" for argument in [*arguments, "MINIKAFKA_PROFILE=dev"]]
    image = f"{IMAGE}-slim"
    subprocess.run(["docker", "build", "--target=slim", *flags, "-t", image, ROOT], check=True)
    assert version(image).endswith(") unoptimised")
    assert_has_public_cas(image, tmp_path)
