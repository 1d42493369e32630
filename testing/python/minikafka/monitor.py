"""Notices what lets a test pass by accident: a node that crashed, or a rule that never hit."""

import contextlib
import json
import threading
from collections.abc import Callable, Iterator, Sequence

from minikafka.command import CommandError
from minikafka.rule_hits import RuleHits
from minikafka.supervisor import NodeExit, Supervisor

CHANGES_RULES = {"fail", "clear", "heal", "scenario"}


class Monitor:
    def __init__(self, supervisor: Supervisor, run: Callable[[Sequence[str]], str]) -> None:
        self.rules = RuleHits()
        self.may_crash: set[int] = set()
        self._supervisor = supervisor
        self._run = run
        self._crashes: list[NodeExit] = []
        self._supervisor_crash: str | None = None
        self._has_reported_supervisor = False
        # An application's restart runs lab commands from another thread.
        self._lock = threading.RLock()

    @contextlib.contextmanager
    def lab_command(self, words: Sequence[str]) -> Iterator[None]:
        """Reads the hits before a command that may remove their rule, or kill the broker that counted them."""
        if self.rules.listed():
            self.collect()
        else:
            self._collect_exits()

        if CHANGES_RULES.isdisjoint(words):
            yield
            return
        with self._lock:
            try:
                yield
            finally:
                self._collect_rules(doubt_if_gone=None)

    def clear_rules(self, *only: int) -> None:
        with self._lock:
            cleared = json.loads(self._run(["lab", "clear", *map(str, only), "--output=json"]))
            self._collect_exits()
            for status in cleared["rules"]:
                self.rules.record(status).is_listed = False

    def collect(self) -> None:
        # This order gives the supervisor time to report a node that has only just exited.
        self._collect_rules(doubt_if_gone="it was removed by another program")
        self._collect_exits()

    def _collect_rules(self, doubt_if_gone: str | None) -> None:
        # The test may have ended the whole cluster. The hits then stay as they are.
        with self._lock, contextlib.suppress(CommandError):
            if self._supervisor.is_running():
                listing = json.loads(self._run(["lab", "rules", "--output=json"]))
                self.rules.update(listing["rules"], doubt_if_gone)

    def _collect_exits(self) -> None:
        # A closed cluster has no files.
        with self._lock, contextlib.suppress(FileNotFoundError):
            self._supervisor_crash = self._supervisor.crash()
            for ended in self._supervisor.take_exits():
                if ended.is_crash:
                    self._crashes.append(ended)
                if not ended.is_by_lab and ended.role != "controller":
                    for rule in self.rules.listed():
                        rule.doubt = f"broker {ended.node} may have exited before it reported one"

    def _take_crashes(self) -> list[str]:
        """Describes each collected crash once, unless the test allows it."""
        with self._lock:
            crashes = [it.complaint() for it in self._crashes if it.node not in self.may_crash]
            self._crashes.clear()
            if self._supervisor_crash and not self._has_reported_supervisor:
                crashes.append(self._supervisor_crash)
                self._has_reported_supervisor = True
        return crashes

    def verify_nodes(self) -> None:
        __tracebackhide__ = True
        self.collect()
        if crashes := self._take_crashes():
            raise AssertionError("\n".join(crashes))

    def verify(self, strict: bool) -> None:
        __tracebackhide__ = True
        self.collect()
        failures = self._take_crashes()
        for rule in self.rules.take_unused():
            # After a crash, a warning that a filter turns into an error would hide it.
            if failures or (strict and not rule.doubt):
                failures.append(rule.complaint())
            else:
                rule.warn()
        if failures:
            raise AssertionError("\n".join(failures))
