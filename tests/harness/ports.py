"""Reserves the ports of a cluster, so that parallel tests never share one."""

import random
import socket

# A cluster uses the first ports of four blocks of 100, and one for its web UI. Two fit side by side.
# Commands that choose their own ports start at 20000, and brokers in containers listen on 19092.
BASES = [block + slot for block in range(10000, 18800, 400) for slot in (1, 26)]
OFFSETS = [block + index for block in (0, 100, 200, 300) for index in range(20)] + [350]

claimed = {}


def free_base():
    """Claims a range whose ports are unused, and returns its first port."""
    for base in random.sample(BASES, len(BASES)):
        guard = socket.socket()
        try:
            # This keeps the range reserved while every node is down.
            guard.bind(("127.0.0.1", base - 1))
            guard.listen()
            for offset in OFFSETS:
                with socket.socket() as probe:
                    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    probe.bind(("127.0.0.1", base + offset))
        except OSError:
            guard.close()
        else:
            claimed[base] = guard
            return base
    raise AssertionError(f"all {len(BASES)} port ranges are in use")


def release(base):
    if base in claimed:
        claimed.pop(base).close()
