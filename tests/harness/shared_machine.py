"""The clock and the disk of a machine that several processes share. See shared_machine.c."""

import ctypes
import mmap
import os
import shlex
import subprocess
from pathlib import Path

SOURCE = Path(__file__).with_suffix(".c")
PATH_MAX = 4096


class State(ctypes.Structure):
    _fields_ = (
        ("wall_offset_seconds", ctypes.c_int64),
        ("slept_seconds", ctypes.c_int64),
        ("is_stalled", ctypes.c_int64),
        ("slow_percent", ctypes.c_int64),
        ("max_delay_ms", ctypes.c_int64),
        ("bytes_per_s", ctypes.c_int64),
        ("stalled_path", ctypes.c_char * PATH_MAX),
    )


def refuse_static_binary() -> None:
    """A static binary ignores the library, so a test would see neither a jump nor a stall."""
    binary = os.environ.get("MINIKAFKA_BIN")
    if binary and "libc.so" not in subprocess.getoutput(shlex.join(["ldd", binary])):
        raise RuntimeError(f"{binary} is linked statically; `tests/run build` links it again")


class SharedMachine:
    """Acts at once on all processes that were started with `environment`, and on their children.

    File modification times keep following the real clock.
    """

    def __init__(self, directory: Path) -> None:
        """Builds the library in `directory`, which must outlive the processes."""
        refuse_static_binary()
        state_file, library = directory / "machine.state", directory / "machine.so"
        state_file.write_bytes(bytes(State()))
        flags = ["-shared", "-fPIC", f'-DSTATE_FILE="{state_file}"']
        subprocess.run(["cc", *flags, "-o", library, SOURCE, "-ldl", "-lpthread"], check=True)

        with state_file.open("r+b") as file:
            self.state = State.from_buffer(mmap.mmap(file.fileno(), 0))
        self.library = str(library)

    @property
    def environment(self) -> dict[str, str]:
        """For `Cluster`, which takes none, set LD_PRELOAD to `library` while it starts."""
        return os.environ | {"LD_PRELOAD": self.library}

    def move_clock(self, seconds: int) -> None:
        """Sets the wall clock ahead, or back, as an operator or NTP does."""
        self.state.wall_offset_seconds += seconds

    def sleep(self, seconds: int) -> None:
        """Suspends and wakes the machine.

        This takes no time: nothing runs during a suspend and the monotonic clock stands still, so all that a
        process can observe is the jump of the wall clock and of CLOCK_BOOTTIME.
        """
        self.state.slept_seconds += seconds
        self.move_clock(seconds)

    def stall_disk(self, path: Path) -> None:
        """Blocks every call that changes this file, or anything below this directory."""
        self.state.stalled_path = os.fsencode(path.resolve())
        self.state.is_stalled = 1

    def slow_down_brokers(self, path: Path, percent: int, max_delay_ms: int) -> None:
        """Delays this share of the writes and syncs in `path/broker-*`, each by a random time."""
        self.state.stalled_path = os.fsencode(path.resolve())
        self.state.max_delay_ms = max_delay_ms
        self.state.slow_percent = percent

    def limit_disk(self, path: Path, bytes_per_s: int) -> None:
        """Limits the appends of each process below this directory."""
        self.state.stalled_path = os.fsencode(path.resolve())
        self.state.bytes_per_s = bytes_per_s

    def resume_disk(self) -> None:
        self.state.bytes_per_s = 0
        self.state.slow_percent = 0
        self.state.is_stalled = 0
