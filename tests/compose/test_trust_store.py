"""Both images trust the public CAs, and say so if their trust store is gone."""

import http.server
import ssl
import subprocess
import threading

import pytest
from built_images import FULL, SLIM, assert_has_public_cas, docker


@pytest.fixture
def tls_port(tmp_path):
    """A server on the loopback with a certificate that no CA has signed."""
    certificate, key = tmp_path / "certificate.pem", tmp_path / "key.pem"
    request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext basicConstraints=CA:FALSE"
    subprocess.run(["openssl", *request.split(), "-out", certificate, "-keyout", key], check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with http.server.HTTPServer(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


@pytest.mark.parametrize("image", [FULL, SLIM])
def test_an_image_has_the_public_cas_and_their_licence(image, tmp_path):
    assert_has_public_cas(image, tmp_path)


@pytest.mark.parametrize("image", [FULL, SLIM])
@pytest.mark.parametrize(
    ("mounts", "reason"),
    [
        ([], "the peer's certificate is not signed by a trusted CA"),
        (["--tmpfs", "/etc/ssl/certs"], "the system's trust store has no CA certificates"),
    ],
    ids=["present", "hidden"],
)
def test_the_error_tells_an_unknown_ca_from_a_missing_store(image, mounts, reason, tls_port, tmp_path):
    settings = tmp_path / "client.properties"
    settings.write_text("security.protocol=SSL\n")
    settings.chmod(0o644)
    flags = ["--rm", "--network=host", "--entrypoint=/usr/bin/minikafka", f"--volume={settings}:/client:ro"]
    command = ["topic", "list", "-b", f"127.0.0.1:{tls_port}", "--command-config", "/client"]
    assert reason in docker("run", *flags, *mounts, image, *command, check=False)
