"""Reads the memory of a node, and makes the bursts of reads that raise it."""

import pathlib
import re
import subprocess

from cluster import Node
from metrics import Metrics
from runner import minikafka

MB = 1_000_000


def anonymous_bytes(node: Node) -> int:
    """The memory that the kernel cannot drop, whether it is resident or in swap."""
    status = pathlib.Path(f"/proc/{node.pid}/status").read_text()
    return 1024 * sum(map(int, re.findall(r"(?:RssAnon|VmSwap):\s+(\d+)", status)))


def live_bytes(node: Node) -> int | None:
    """What malloc has handed out, if the node reports it."""
    live = Metrics(node)("minikafka_heap_live_bytes")
    return None if live is None else int(live)


def write_backlog(bootstrap: str, topic: str, megabytes: int, record_bytes: int) -> None:
    count = megabytes * MB // record_bytes
    line = f"bench produce {topic} --record-size {record_bytes} --num-records {count}"
    minikafka(line, bootstrap=bootstrap, timeout=None)


def read_at_once(bootstrap: str, topic: str, readers: int, timeout: float = 300) -> None:
    """Reads the whole topic with several kcat consumers that have default settings."""
    command = ["kcat", "-C", "-b", bootstrap, "-t", topic, "-o", "beginning", "-e", "-q"]
    processes = [subprocess.Popen(command, stdout=subprocess.DEVNULL) for _ in range(readers)]
    try:
        for process in processes:
            if process.wait(timeout):
                raise subprocess.CalledProcessError(process.returncode, command)
    finally:
        for process in processes:
            process.kill()
            process.wait()
