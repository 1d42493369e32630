"""An HTTP server that answers in place of a schema registry, from a table or from a real one's recording."""

import contextlib
import http.client
import json
import os
import ssl
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

RECORDING = Path(__file__).with_name("registry_recording.json")
Respond = Callable[[BaseHTTPRequestHandler, bytes], tuple[int, Any]]


@contextlib.contextmanager
def serve(respond: Respond, tls: ssl.SSLContext | None = None) -> Iterator[int]:
    """Yields the port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, content = respond(self, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            body = json.dumps(content).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            with contextlib.suppress(ConnectionError):
                self.wfile.write(body)

        def do_POST(self) -> None:
            self.do_GET()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@contextlib.contextmanager
def recorded() -> Iterator[str]:
    """Yields a URL that replays the responses of Karapace 6.2.

    With MINIKAFKA_TEST_REGISTRY=HOST:PORT, it forwards to that registry, and replaces the recording.
    """
    real = os.environ.get("MINIKAFKA_TEST_REGISTRY")
    responses = {} if real else json.loads(RECORDING.read_text())

    def respond(request: BaseHTTPRequestHandler, body: bytes) -> tuple[int, Any]:
        key = f"{request.command} {request.path}"
        if real:
            with contextlib.closing(http.client.HTTPConnection(real, timeout=60)) as connection:
                connection.request(request.command, request.path, body, dict(request.headers))
                response = connection.getresponse()
                responses[key] = response.status, json.load(response)
        # The recording lacks the queries that select a context or a deleted version, of which it has none.
        return responses.get(key) or responses[key.partition("?")[0]]

    with serve(respond) as port:
        yield f"http://127.0.0.1:{port}"
    if real:
        RECORDING.write_text(json.dumps(responses, indent=1, sort_keys=True) + "\n")
