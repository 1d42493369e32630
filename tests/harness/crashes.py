"""Finds the panics and exits of nodes that a test did not ask for. Failover hides them from its assertions.

node_logs.py fails the test with them. Outside pytest, `Cluster.close` raises them.
"""

import collections
import contextlib
import os
import re
import signal
import subprocess
import sys

PANIC_CODE = 101
# Rust's own words for a panic, a stack overflow and a failed allocation.
PANIC = re.compile(r"panicked at |fatal runtime error: |memory allocation of \d+ bytes failed")
# The last words of a node that gives up, and `up`'s for one that SIGILL, SIGABRT, SIGBUS, SIGFPE or SIGSEGV ended.
LOGGED_EXIT = re.compile(r"(?m)^(error: |.* was ended by signal (4|6|7|8|11)\b).*")
STOP_SIGNALS = {signal.SIGTERM, signal.SIGINT}

Crash = collections.namedtuple("Crash", "kind text")

# The signals that this process has sent, by process id.
sent_signals = collections.defaultdict(set)
# The ids of the processes whose exit a test has waited for.
awaited = set()


class NodeCrashedError(Exception):
    """Not an `AssertionError`, which `eventually` would take for "not yet"."""


def record_signal(event, arguments):
    if event in ("os.kill", "os.killpg") and is_alive(arguments[0]):
        sent_signals[arguments[0]].add(arguments[1])


def is_alive(pid):
    """A signal to a zombie succeeds, but has not caused its exit."""
    return os.path.exists(f"/proc/{pid}/exe")


sys.addaudithook(record_signal)


def forget(pid):
    """Call this for a new process, whose id may have been another's."""
    sent_signals.pop(pid, None)
    awaited.discard(pid)


def in_log(name, text):
    """The first panic of a log, with its message. A panic ends the process, so later ones add little."""
    if not (found := PANIC.search(text)):
        return []
    start = text.rfind("\n", 0, found.start()) + 1
    lines = text[start:].split("\n", 2)[:2]
    return [Crash("panic", f"{name}: {' '.join(lines)[:600]}")]


def exits_in_log(name, text):
    """For the nodes of a command, whose exit codes the test cannot see."""
    return [Crash("exit", f"{name}: {found[0][:600]}") for found in LOGGED_EXIT.finditer(text)]


def in_exit(name, pid, code):
    """Judges an exit code, which is negative for a signal as in `Popen.returncode`."""
    if code is None:
        return []
    if code == PANIC_CODE:
        return [Crash("panic", f"{name} (pid {pid}) has panicked, with exit code {code}")]

    sent = sent_signals[pid]
    if code < 0:
        # Waiting for an exit does not excuse a segmentation fault.
        is_explained = -code in sent & {signal.SIGKILL, *STOP_SIGNALS}
        how = f"was ended by {signal.Signals(-code).name}"
    else:
        has_stopped_cleanly = code == 0 and sent & STOP_SIGNALS
        is_explained = has_stopped_cleanly or pid in awaited
        how = f"has exited with code {code}"
    return [] if is_explained else [Crash("exit", f"{name} (pid {pid}) {how}")]


def in_event(event):
    """Judges an `ended` event of `up --json`."""
    if event["requested"]:
        return []
    cause, number = re.search(r"(code|signal) (\d+)", event["how"]).groups()
    code = int(number) if cause == "code" else -int(number)
    return in_exit(f"{event['role']} {event['id']}", event["pid"], code)


def report(crashes):
    """node_logs.py replaces this."""
    if crashes:
        raise NodeCrashedError("\n".join(crash.text for crash in crashes))


def await_exit(process, within):
    """Waits for an expected exit of a node that belongs to no `Cluster`, and returns its code."""
    awaited.add(process.pid)
    return process.wait(within)


def end(process):
    """Kills a node that belongs to no `Cluster`, and reports it if it had exited by itself."""
    process.kill()
    report(in_exit("a node", process.pid, process.wait()))


@contextlib.contextmanager
def node_process(command, **options):
    """Runs a node that belongs to no `Cluster` until the end of the block."""
    with subprocess.Popen(command, **options) as process:
        forget(process.pid)
        try:
            yield process
        finally:
            end(process)
