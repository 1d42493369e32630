"""Runs the application under test as a supervisor would."""

import contextlib
import os
import signal
import subprocess
import threading
from collections.abc import Callable, Mapping, Sequence

RESTART_DELAY = 0.2
# It kills its process group when its input closes, which also happens if the test's process is killed.
# It reads the application's process id, because a command such as `timeout` makes a group of its own.
WATCHDOG = "trap '' HUP INT TERM; read id && { read _; kill -s KILL -- -$id 2>/dev/null; }; kill -s KILL 0"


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
        self._watchdog = subprocess.Popen(["/bin/sh", "-c", WATCHDOG], stdin=subprocess.PIPE, process_group=0)
        try:
            self._process = subprocess.Popen(
                self._command, env=self._env, stdin=subprocess.DEVNULL, process_group=self._watchdog.pid
            )
        except BaseException:
            self._watchdog.kill()
            self._watchdog.communicate()
            raise
        assert self._watchdog.stdin
        os.write(self._watchdog.stdin.fileno(), b"%d\n" % self._process.pid)

    def _reap(self) -> None:
        # A forked child of the test may keep the watchdog's input open.
        self._signal(signal.SIGKILL)
        with self._lock:
            if self._watchdog.returncode is None:
                self._watchdog.communicate()

    def _supervise(self) -> None:
        while True:
            self._process.wait()
            if self._stopped.wait(RESTART_DELAY):
                return
            self._reap()
            self._before_restart()
            with self._lock:
                if self._stopped.is_set():
                    return
                self._start()
                self.restarts += 1

    def _signal(self, number: int) -> None:
        # Until the watchdog is reaped, the id of its group cannot be reused.
        with self._lock:
            for group in (self._process.pid, self._watchdog.pid) if self._watchdog.returncode is None else ():
                with contextlib.suppress(ProcessLookupError, PermissionError):
                    os.killpg(group, number)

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
        self._reap()
