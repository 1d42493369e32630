"""The images of the Dockerfile, compiled by BuildKit: `tests/compose/run --images`."""

import os
import subprocess

import pytest
from built_images import assert_has_public_cas, docker
from lab import FILES, ROOT, Compose
from readme_compose import readme_commands, run_readmes_block

IMAGE = "minikafka-test/minikafka:source"
BUILD_SECONDS = 3600

pytestmark = pytest.mark.timeout(BUILD_SECONDS + 600)


@pytest.fixture(autouse=True)
def buildkit(monkeypatch):
    monkeypatch.setenv("DOCKER_BUILDKIT", "1")


def version(image):
    return docker("run", "--rm", "--entrypoint", "/usr/bin/minikafka", image, "--version").strip()


@pytest.mark.parametrize("layout", FILES)
@pytest.mark.parametrize(
    ("use_buildkit", "its_output"),
    [("1", "load build definition from Dockerfile"), ("0", "Step 1/")],
    ids=["BuildKit", "classic"],
)
def test_a_wrong_profile_is_refused_before_compiling(layout, use_buildkit, its_output):
    compose = Compose(layout, MINIKAFKA_IMAGE=IMAGE, MINIKAFKA_PROFILE="debug", DOCKER_BUILDKIT=use_buildkit)
    code, printed = compose.run("docker", "compose", "build")
    assert code != 0
    assert its_output in printed
    assert "MINIKAFKA_PROFILE is 'debug'; set it to dev" in printed
    assert "Compiling" not in printed


@pytest.mark.parametrize(
    ("profile", "ending"), [("dev", ") unoptimised"), ("", ")")], ids=["unoptimised", "optimised"]
)
def test_the_readmes_commands_work_with_either_build(profile, ending, tmp_path):
    compose = Compose("separate", MINIKAFKA_IMAGE=IMAGE, MINIKAFKA_PROFILE=profile)
    printed, log = run_readmes_block(compose, readme_commands(), within=BUILD_SECONDS)
    assert "load build definition from Dockerfile" in printed, "BuildKit has built it"
    assert ("this build is unoptimised" in log) == (profile == "dev")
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
