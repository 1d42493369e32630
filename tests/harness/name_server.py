"""A DNS server for nodes that run with their own /etc/resolv.conf."""

import contextlib
import shlex
import socket
import socketserver
import struct
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from cluster import BINARY

HEADER_BYTES = 12
TYPE_A = 1
RESPONSE, SERVER_FAILURE, NO_SUCH_NAME = 0x8180, 2, 3


class NameServer(socketserver.ThreadingUDPServer):
    """Answers after `delay` seconds from `addresses`, which maps names to IPv4 addresses."""

    daemon_threads = True

    def __init__(self, host: str, directory: Path) -> None:
        super().__init__((host, 53), Query)
        self.addresses: dict[str, str] = {}
        self.delay = 0.0
        # The response code for every query, if it is not 0.
        self.error = 0
        # The clients that have received an address, each with the name.
        self.answered: set[tuple[str, str]] = set()
        # Takes the place of the binary, for a node that should use this server.
        self.launcher = directory / "minikafka"
        self.config = config = directory / "resolv.conf"
        config.write_text(f"nameserver {host}\noptions timeout:20\n")
        script = f'mount --bind {shlex.quote(str(config))} /etc/resolv.conf && exec "$@"'
        command = shlex.join(["unshare", "-rm", "sh", "-c", script, "sh", str(BINARY)])
        self.launcher.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        self.launcher.chmod(0o755)


class Query(socketserver.BaseRequestHandler):
    server: NameServer

    def handle(self) -> None:
        query, connection = self.request
        labels, at = [], HEADER_BYTES
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        (kind,) = struct.unpack_from("!H", query, at + 1)
        error = self.server.error
        address = None if error else self.server.addresses.get(".".join(labels))
        answer = b""
        if address and kind == TYPE_A:
            self.server.answered.add((self.client_address[0], ".".join(labels)))
            # The name is a pointer to the question.
            answer = struct.pack("!HHHIH", 0xC000 | HEADER_BYTES, TYPE_A, 1, 0, 4) + socket.inet_aton(address)
        header = struct.pack(
            "!5H", RESPONSE | (0 if address else error or NO_SUCH_NAME), 1, bool(answer), 0, 0
        )
        time.sleep(self.server.delay)
        with contextlib.suppress(OSError):
            connection.sendto(query[:2] + header + query[HEADER_BYTES : at + 5] + answer, self.client_address)


@contextlib.contextmanager
def name_server(number: int, directory: Path) -> Iterator[NameServer]:
    """`number` must be unique among the running tests, and below 65536."""
    with NameServer(f"127.53.{number >> 8}.{number & 255}", directory) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
