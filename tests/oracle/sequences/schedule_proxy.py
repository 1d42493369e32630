"""A TCP proxy on the loopback interface that can delay what it forwards."""

import collections
import contextlib
import selectors
import socket
import threading
import time


class DelayProxy:
    def __init__(self, port: int, target_port: int) -> None:
        # In seconds, for each direction.
        self.delay = 0.0
        self.target = ("127.0.0.1", target_port)
        self.listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=[self.listener.accept()[0]], daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(self.target) as server:
            responses = threading.Thread(target=self.forward, args=[server, client], daemon=True)
            responses.start()
            self.forward(client, server)
            responses.join()

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        held: collections.deque[tuple[float, bytes]] = collections.deque()
        with contextlib.suppress(OSError), selectors.DefaultSelector() as selector:
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            selector.register(source, selectors.EVENT_READ)
            while True:
                if not held or selector.select(held[0][0] - time.monotonic()):
                    if not (data := source.recv(1 << 16)):
                        break
                    held.append((time.monotonic() + self.delay, data))
                while held and held[0][0] <= time.monotonic():
                    sink.sendall(held.popleft()[1])
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
