"""Runs `minikafka up --json`, and reads from its events how nodes have exited."""

import contextlib
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from minikafka import command

POLL_INTERVAL = 0.02
# The results of SIGHUP, SIGINT, SIGQUIT, SIGKILL and SIGTERM, which a node never sends to itself.
# It exits with 0 after a controlled shutdown, and with 130 or 143 if a second signal cuts that short.
STOPPED = re.compile(r"\b(exit code (0|130|143)|signal (1|2|3|9|15))\b")


@dataclass(frozen=True)
class NodeExit:
    role: str
    node: int
    how: str
    log: Sequence[str]
    is_by_lab: bool

    @property
    def is_crash(self) -> bool:
        return not STOPPED.search(self.how)

    def complaint(self) -> str:
        headline = f"minikafka node {self.node} crashed: it {self.how}. Its last lines:"
        return "\n  | ".join([headline, *self.log])


class Supervisor:
    def __init__(self, words: Sequence[str], directory: Path) -> None:
        # Found once, because a test may change its environment or its working directory.
        name = command.executable()
        self.program = os.path.abspath(shutil.which(name) or name)
        self._words = words
        # Files, because nobody would empty a pipe while the test runs.
        self._events = directory / "events"
        self._errors = directory / "errors"
        self._exits_taken = 0
        with self._events.open("w") as stdout, self._errors.open("w") as stderr:
            self._process = subprocess.Popen(
                [self.program, *words],
                env=command.environment(),
                stdin=subprocess.PIPE,
                stdout=stdout,
                stderr=stderr,
                text=True,
                start_new_session=True,
            )

    def wait_until_ready(self) -> dict[str, Any]:
        """Returns the event `ready`."""
        while not (ready := self._read("ready")):
            if not self.is_running():
                raise command.CommandError(self._words, self._process.wait(), self._errors.read_text())
            time.sleep(POLL_INTERVAL)
        return ready[0]

    def is_running(self) -> bool:
        return self._process.poll() is None

    def crash(self) -> str | None:
        """Describes a crash of the supervisor itself. Its nodes then exit too, without any event."""
        code = self._process.poll()
        if code is None:
            return None
        how = f"signal {-code}" if code < 0 else f"exit code {code}"
        if STOPPED.search(how):
            return None
        errors = self._errors.read_text(errors="replace").splitlines()
        return "\n  | ".join([f"`minikafka up` crashed with {how}, which ended all nodes", *errors])

    def take_exits(self) -> list[NodeExit]:
        """Returns the exits since the last call."""
        events = self._read("ended")[self._exits_taken :]
        self._exits_taken += len(events)
        return [NodeExit(it["role"], it["id"], it["how"], it["log"], it["requested"]) for it in events]

    def stop(self) -> None:
        assert self._process.stdin
        # Closing is not enough, because a forked child of the test may keep the pipe open.
        with contextlib.suppress(BrokenPipeError, ValueError), self._process.stdin as stdin:
            stdin.write("\n")
        self._process.wait()

    def kill_nodes(self, data_dir: Path) -> None:
        """Kills the nodes that have outlived the supervisor, and waits until they can no longer write.

        Such nodes shut down by themselves, but a broker takes seconds for that without a controller.
        """
        for path in data_dir.glob("*/.lock"):
            with path.open("rb") as lock, contextlib.suppress(ProcessLookupError, PermissionError):
                # On a full disk the pid is missing, and the node is only waited for.
                if (pid := lock.read().strip()).isdigit():
                    # The pid may be stale, or that of a process which the test has started.
                    is_own_node = os.getsid(int(pid)) == self._process.pid
                    if not is_own_node:
                        continue
                    os.kill(int(pid), signal.SIGKILL)
                fcntl.flock(lock, fcntl.LOCK_SH)

    def _read(self, kind: str) -> list[dict[str, Any]]:
        *complete_lines, _ = self._events.read_bytes().split(b"\n")
        return [event for event in map(json.loads, complete_lines) if event["event"] == kind]
