"""Remembers the hits of request rules, because the lab forgets a rule that is cleared."""

import contextlib
import os
import traceback
import warnings
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any


class UnusedRuleWarning(UserWarning):
    """A request rule never hit, so the application did not meet its fault."""


def _calling_line() -> tuple[str, int]:
    """The file and line that have called this package."""
    own = (os.path.dirname(__file__) + os.sep, contextlib.__file__)
    lines = [(frame.filename, frame.lineno or 0) for frame in traceback.extract_stack()]
    return next(line for line in reversed(lines) if not line[0].startswith(own))


@dataclass
class TrackedRule:
    id: int
    description: str
    added_at: tuple[str, int]
    hits: int = 0
    # Whether the lab still has the rule, which may have expired.
    is_listed: bool = True
    # False if the rule is optional, or has been reported.
    needs_hit: bool = True
    # Why a hit may be missing from `hits`.
    doubt: str | None = None

    def warn(self) -> None:
        warnings.warn_explicit(self.complaint(), UnusedRuleWarning, *self.added_at)

    def complaint(self) -> str:
        if self.doubt:
            return f"rule {self.id} ({self.description}) has no known hit, but {self.doubt}"
        return (
            f"rule {self.id} ({self.description}) never hit a request; "
            "check its selectors, wait() for it, or pass optional=True"
        )


class RuleHits:
    """All rules that the lab has listed, whoever added them."""

    def __init__(self) -> None:
        self._rules: dict[int, TrackedRule] = {}

    def __getitem__(self, rule_id: int) -> TrackedRule:
        return self._rules[rule_id]

    def listed(self) -> list[TrackedRule]:
        return [rule for rule in list(self._rules.values()) if rule.is_listed]

    def record(self, status: Mapping[str, Any]) -> TrackedRule:
        """Takes in one rule of the lab's JSON output."""
        rule_id = status["id"]
        if rule_id not in self._rules:
            fields = [f"{name}={value}" for name, value in status["rule"].items() if value is not None]
            self._rules[rule_id] = TrackedRule(rule_id, ", ".join(fields), _calling_line())
        rule = self._rules[rule_id]
        rule.hits = max(rule.hits, status["hits"])
        return rule

    def update(self, statuses: Iterable[Mapping[str, Any]], doubt_if_gone: str | None) -> None:
        """Takes in the lab's complete list."""
        ids = {self.record(status).id for status in statuses}
        for rule in self.listed():
            if rule.id not in ids:
                rule.is_listed = False
                rule.doubt = rule.doubt or doubt_if_gone

    def take_unused(self) -> list[TrackedRule]:
        """Returns each rule without a hit once."""
        unused = [rule for rule in self._rules.values() if rule.needs_hit and not rule.hits]
        for rule in unused:
            rule.needs_hit = False
        return unused
