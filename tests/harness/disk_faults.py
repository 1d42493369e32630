"""Full disks and power loss for a node with fault injection: `Cluster("--lab")`, or any `Standalone`."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Literal

from cluster import Node
from error_codes import ErrorCode
from runner import minikafka
from waiting import eventually

WRITES = "pwrite64,pwritev,pwritev2"


def _disk(node: Node, *flags: object) -> Any:
    node.cluster.allow_fault()
    return minikafka("lab disk", node.data, "-o", "json", *flags).json()


def limit(node: Node, free: int = 0) -> None:
    """Shrinks the disk so that `free` bytes are left. The node may be down, and the limit survives restarts."""
    _disk(node, "--free", free)


def unlimit(node: Node) -> None:
    _disk(node, "--unlimited")


def used_bytes(node: Node) -> int:
    return int(_disk(node)["used_bytes"])


def free_bytes(node: Node) -> int:
    """The free space of a limited disk."""
    return int(_disk(node)["free_bytes"])


def power_loss(node: Node, loss: Literal["all", "zeroed-page", "random"] = "all", seed: int = 0) -> int:
    """Kills the node if it runs, drops unsynced changes and returns the bytes lost. The node stays down."""
    if node.alive():
        node.kill()
    return int(_disk(node, "--power-loss", loss, "--seed", seed)["lost"]["bytes"])


def segment(node: Node, topic: str) -> Path:
    """The first segment of partition 0."""
    return Path(node.data, f"{topic}-0", f"{0:020}.log")


@contextlib.contextmanager
def failing_calls(node: Node, path: Path | list[Path] | None, calls: str, fault: str) -> Iterator[Path]:
    """Injects one of strace's faults into the node's system calls on these files or all. Yields their log."""
    node.cluster.allow_fault()
    trace = node.cluster.data / f"calls-{node.id}"
    # A node names its files relative to its directory, and strace compares names as they are.
    paths = path if isinstance(path, list) else [path] if path else []
    inside = [it.relative_to(node.data) for it in paths if it.is_relative_to(node.data)]
    with injected_calls(node.pid, paths + inside, calls, fault, trace):
        yield trace


@contextlib.contextmanager
def injected_calls(
    pid: int, path: Path | list[Path] | None, calls: str, fault: str, trace: Path
) -> Iterator[None]:
    """Like `failing_calls`, for any process. Delayed calls go on when the block ends."""
    flags = f"-f -e trace={calls} -e inject={calls}:{fault} -p {pid}".split()
    paths = path if isinstance(path, list) else [path]
    with subprocess.Popen(
        ["strace", *flags, "--quiet=path-resolution", "-o", trace, *(f"-P{it}" for it in paths if it)],
        stderr=subprocess.PIPE,
        text=True,
    ) as strace:
        try:
            assert strace.stderr and "attached" in strace.stderr.readline()
            yield
        finally:
            strace.terminate()
            # It cannot detach from a process that has exited during a delay.
            with contextlib.suppress(subprocess.TimeoutExpired):
                strace.wait(5)
            strace.kill()


def await_call(trace: Path) -> None:
    """Waits until the log of `failing_calls` shows a call."""
    eventually("the call has started", lambda: "(" in trace.read_text(), 30)


def write_until_refused(raw, topic):
    for written in range(10000):
        code, _, message = raw.produce(topic, b"x" * 1000)
        if code:
            assert code == ErrorCode.KAFKA_STORAGE_ERROR, message
            return written
    raise AssertionError("no write was refused")
