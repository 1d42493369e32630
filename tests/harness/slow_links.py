"""A TCP relay on the loopback interface that delays both directions, for kernels without netem."""

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Callable


def start(function: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=function, args=arguments, daemon=True).start()


class SlowLink:
    """Connections to `port` reach `target_port`. Set `delay`, in seconds each way, at any time."""

    def __init__(self, port: int, target_port: int) -> None:
        self.target_port = target_port
        self.delay = 0.0
        self.listener = socket.create_server(("127.0.0.1", port))
        start(self.accept)

    def close(self) -> None:
        # Closing alone would not wake the thread that accepts.
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                start(self.relay, self.listener.accept()[0])

    def relay(self, client: socket.socket) -> None:
        # The round trip of TCP's own handshake.
        time.sleep(2 * self.delay)
        with (
            contextlib.suppress(OSError),
            client,
            socket.create_connection(("127.0.0.1", self.target_port)) as server,
        ):
            start(self.carry, client, server)
            self.carry(server, client)

    def carry(self, source: socket.socket, destination: socket.socket) -> None:
        """Returns when the end of the source has been passed on."""
        under_way: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        start(self.read, source, under_way)
        with contextlib.suppress(OSError):
            destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                due, data = under_way.get()
                time.sleep(max(0, due - time.monotonic()))
                if not data:
                    destination.shutdown(socket.SHUT_RDWR)
                    return
                destination.sendall(data)

    def read(self, source: socket.socket, under_way: queue.SimpleQueue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                under_way.put((time.monotonic() + self.delay, data))
        under_way.put((time.monotonic() + self.delay, b""))
