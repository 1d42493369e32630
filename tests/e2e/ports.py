"""Ranges of 400 ports, claimed with file locks so that parallel test processes never share one."""

import fcntl
import os
import pathlib
import random
import socket
import tempfile

# Below the ephemeral ports, and between the multiples of 100 that `minikafka bench` picks.
BASES = range(10050, 32000, 400)
OFFSETS = [block + index for block in (0, 100, 200, 300) for index in range(10)]
LOCKS = pathlib.Path(tempfile.gettempdir()) / f"minikafka-test-ports-{os.getuid()}"

claimed = {}


def free_base():
    """Claims a range whose ports are unused, and returns its first port."""
    LOCKS.mkdir(exist_ok=True)
    for base in random.sample(BASES, len(BASES)):
        lock = os.open(LOCKS / str(base), os.O_CREAT | os.O_RDWR, 0o600)
        guard = socket.socket()
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            # The commands that choose their own ports reserve them in this way.
            guard.bind(("127.0.0.1", base - 1))
            guard.listen()
            for offset in OFFSETS:
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    probe.bind(("127.0.0.1", base + offset))
        except OSError:
            guard.close()
            os.close(lock)
        else:
            claimed[base] = lock, guard
            return base
    raise AssertionError(f"all {len(BASES)} port ranges are in use")


def release(base):
    if base in claimed:
        lock, guard = claimed.pop(base)
        guard.close()
        os.close(lock)
