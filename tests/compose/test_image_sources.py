"""Where Compose 2, Compose 1.29 and podman-compose get the image: which they build, and which they pull."""

import hashlib
import http.server
import json
import re
import sys
import tarfile
import threading

import pytest
from built_images import FULL, docker
from lab import FILES, Compose

MEDIA_TYPE = "application/vnd.docker.distribution.manifest.v2+json"
# The values of `podman create --pull`.
PODMAN_POLICIES = {"always", "missing", "never", "newer"}
# Records its arguments. It has no image and no container.
PODMAN = """#!/bin/sh
echo "$*" >>"$0.calls"
case $1 in
--version) echo "podman version 5.8.2" ;;
ps) echo "[]" ;;
inspect) exit 125 ;;
esac
"""

pytestmark = pytest.mark.parametrize("layout", FILES)


@pytest.fixture(params=["2", "1.29"])
def compose_version(request):
    if request.param == "1.29":
        request.getfixturevalue("compose_v1")
    return request.param


def digest(content):
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def registry_contents(archive):
    """Returns the manifest of an image from `docker save`, and its blobs by their digests."""
    blobs = {}

    def describe(name, kind):
        content = archive.extractfile(name).read()
        blobs[digest(content)] = content
        return {
            "mediaType": f"application/vnd.docker.{kind}",
            "size": len(content),
            "digest": digest(content),
        }

    [image] = json.load(archive.extractfile("manifest.json"))
    manifest = {
        "schemaVersion": 2,
        "mediaType": MEDIA_TYPE,
        "config": describe(image["Config"], "container.image.v1+json"),
        "layers": [describe(layer, "image.rootfs.diff.tar") for layer in image["Layers"]],
    }
    return json.dumps(manifest).encode(), blobs


@pytest.fixture
def remote_image(tmp_path):
    """The name of the full image in a registry on the loopback."""
    docker("save", "--output", str(tmp_path / "image.tar"), FULL)
    with tarfile.open(tmp_path / "image.tar") as archive:
        manifest, blobs = registry_contents(archive)

    class Registry(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = manifest if "/manifests/" in self.path else blobs.get(self.path.split("/")[-1], b"{}")
            self.send_response(200)
            self.send_header("Content-Type", MEDIA_TYPE)
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Docker-Content-Digest", digest(body))
            self.end_headers()
            if self.command == "GET":
                self.wfile.write(body)

        do_HEAD = do_GET

        def handle(self):
            # Docker tries TLS first, and falls back once the response is not TLS.
            if self.rfile.peek(1).startswith(b"\x16"):
                self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
            else:
                super().handle()

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        name = f"127.0.0.1:{server.server_port}/minikafka-test:remote"
        yield name
        server.shutdown()
    docker("image", "rm", name, check=False)


def podman_calls(compose, directory, *flags):
    """Returns the arguments with which `podman-compose up` runs Podman, by subcommand."""
    podman = directory / "podman"
    podman.write_text(PODMAN)
    podman.chmod(0o755)
    code, printed = compose.run(sys.executable, "-m", "podman_compose", "--podman-path", podman, "up", *flags)
    assert code == 0, printed

    calls = {}
    for line in (directory / "podman.calls").read_text().splitlines():
        subcommand, *arguments = line.split()
        calls.setdefault(subcommand, []).append(arguments)
    return calls


@pytest.mark.parametrize(("profile", "image"), [("", "minikafka:latest"), ("dev", "minikafka:latestdev")])
def test_each_profile_has_its_own_tag(layout, compose_version, profile, image):
    config = Compose(layout, MINIKAFKA_IMAGE="", MINIKAFKA_PROFILE=profile)("config")
    assert set(re.findall(r"(?m)^ +image: (.*)", config)) == {image}
    assert [it.strip("'\"") for it in re.findall(r"MINIKAFKA_PROFILE: (.*)", config)] == [profile]


def test_an_image_from_a_registry_is_pulled_and_not_built(layout, compose_version, remote_image):
    # A build would fail.
    compose = Compose(layout, MINIKAFKA_IMAGE=remote_image, MINIKAFKA_DOCKERFILE="missing")
    try:
        if compose_version == "1.29":
            # It ignores pull_policy, and builds whatever it can build.
            compose("pull")
        compose("up", "--no-start")
        containers = [compose.environment["MINIKAFKA_PREFIX"] + node for node in compose.nodes]
        assert set(docker("inspect", "--format={{.Config.Image}}", *containers).split()) == {remote_image}
    finally:
        compose("down", "-v")


def test_podman_compose_builds_once_and_passes_only_podmans_policies(layout, tmp_path):
    compose = Compose(layout, MINIKAFKA_IMAGE="", MINIKAFKA_PROFILE="dev")
    calls = podman_calls(compose, tmp_path, "--build", "-d")
    [build] = calls["build"]
    assert {"minikafka:latestdev", "MINIKAFKA_PROFILE=dev"} <= set(build)
    assert "pull" not in calls
    assert len(calls["create"]) == len(calls["start"]) == len([*compose.nodes, "lab"])
    flags = [flag for arguments in calls["create"] for flag in arguments]
    assert {it.removeprefix("--pull=") for it in flags if it.startswith("--pull=")} <= PODMAN_POLICIES


def test_podman_compose_pulls_an_image_from_a_registry(layout, tmp_path):
    image = "registry.invalid/minikafka:1"
    calls = podman_calls(Compose(layout, MINIKAFKA_IMAGE=image), tmp_path, "-d")
    assert calls["pull"] == [["--policy", "missing", image]]
