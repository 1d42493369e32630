"""A relay before a leader that lets a test decide when a follower's requests arrive."""

import contextlib
import socket
import threading

from relays import Relay, start

PREFACE_BYTES, FRAME_HEADER_BYTES, DATA_FRAME = 24, 9, 0
# Small, so that a leader whose responses are not read soon has to wait.
RECEIVE_BUFFER_BYTES = 256 << 10


class FetchGate(Relay):
    """Unless `is_open` is set, it holds all that gRPC clients send."""

    def __init__(self, port: int, target_port: int) -> None:
        self.lock = threading.Lock()
        self.is_open = True
        self.held: list[tuple[socket.socket, bytes]] = []
        self.reads_responses = threading.Event()
        self.reads_responses.set()
        super().__init__(port, target_port)

    def has_request(self) -> bool:
        with self.lock:
            return any(frame[3] == DATA_FRAME for _, frame in self.held)

    def release(self, stay_open: bool = False) -> None:
        """Passes on what is held now. What follows is held again, window updates too."""
        with self.lock:
            for server, frame in self.held:
                with contextlib.suppress(OSError):
                    server.sendall(frame)
            self.held.clear()
            self.is_open = stay_open

    def read_once(self) -> None:
        """While `reads_responses` is cleared, passes on one socket buffer of the responses."""
        self.reads_responses.set()
        self.reads_responses.clear()

    def stop(self) -> None:
        self.reads_responses.set()
        self.release(stay_open=True)
        self.close()

    def relay(self, client: socket.socket) -> None:
        with socket.socket() as server:
            server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
            server.connect(self.target)
            start(self.carry_requests, client, server)
            while self.reads_responses.wait() and (data := server.recv(1 << 20)):
                client.sendall(data)

    def carry_requests(self, client: socket.socket, server: socket.socket) -> None:
        with contextlib.suppress(OSError), client.makefile("rb") as incoming:
            server.sendall(incoming.read(PREFACE_BYTES))
            while header := incoming.read(FRAME_HEADER_BYTES):
                frame = header + incoming.read(int.from_bytes(header[:3], "big"))
                with self.lock:
                    if self.is_open:
                        server.sendall(frame)
                    else:
                        self.held.append((server, frame))
