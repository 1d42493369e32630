"""Runs the application under test as a supervisor would."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any

RESTART_DELAY = 0.2
# It kills its process group when its input closes, which also happens if the test's process is killed.
WATCHDOG = ["/bin/sh", "-c", "trap '' HUP INT TERM; read _; kill -s KILL 0"]


def _in_group(leader: int) -> dict[str, Any]:
    """The arguments that start a process in a process group. Python has `process_group` since 3.11."""
    if sys.version_info >= (3, 11):  # noqa: UP036
        return {"process_group": leader}
    return {"preexec_fn": lambda: os.setpgid(0, leader)}


class Application:
    """A process that is started again whenever it exits. `Cluster.spawn` creates it."""

    def __init__(
        self, command: Sequence[str], env: Mapping[str, str], before_restart: Callable[[], None]
    ) -> None:
        self.restarts = 0
        self._command, self._env, self._before_restart = command, env, before_restart
        self._lock, self._stopped = threading.Lock(), threading.Event()
        self._start()
        self._supervisor = threading.Thread(target=self._supervise, daemon=True)
        self._supervisor.start()

    def _start(self) -> None:
        self._watchdog = subprocess.Popen(WATCHDOG, stdin=subprocess.PIPE, **_in_group(0))
        try:
            self._process = subprocess.Popen(
                self._command, env=self._env, stdin=subprocess.DEVNULL, **_in_group(self._watchdog.pid)
            )
        except BaseException:
            self._watchdog.communicate()
            raise

    def _supervise(self) -> None:
        while True:
            self._process.wait()
            if self._stopped.wait(RESTART_DELAY):
                return
            with self._lock:
                self._watchdog.communicate()
            self._before_restart()
            with self._lock:
                if self._stopped.is_set():
                    return
                self._start()
                self.restarts += 1

    def _signal(self, number: int) -> None:
        # Until the watchdog is reaped, the id of its group cannot be reused.
        with self._lock, contextlib.suppress(ProcessLookupError, PermissionError):
            if self._watchdog.returncode is None:
                os.killpg(self._watchdog.pid, number)

    def kill(self) -> None:
        """Crashes the application with SIGKILL. It is started again."""
        self._signal(signal.SIGKILL)

    def stop(self, timeout: float = 10) -> None:
        """Ends the application for good: with SIGTERM, and with SIGKILL after `timeout` seconds."""
        self._stopped.set()
        self._signal(signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout)
        self._signal(signal.SIGKILL)
        self._supervisor.join()
        if self._watchdog.returncode is None:
            self._watchdog.communicate()
