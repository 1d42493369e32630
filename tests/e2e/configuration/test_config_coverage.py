"""Every key that the manual says works names a test of its behaviour.

docs/reference/configuration.md is generated from the key tables, and a Rust test keeps it current.
"""

import re
import runpy

from broker_config_cases import LIMITS
from cluster import ROOT
from topic_config_cases import CASES

TEST_FILES = {it.name: it for it in (ROOT / "tests/e2e").rglob("test_*.py")}


def working_keys():
    """Maps each working key to its enumerated values, if it has any."""
    keys = {}
    for line in (ROOT / "docs/reference/configuration.md").read_text().splitlines():
        if line.startswith("| `") and "No effect in minikafka" not in line:
            key, kind, _, values = (cell.strip(" `") for cell in line.split("|")[1:5])
            values = "true, false" if kind == "boolean" else values.removeprefix("a list of ")
            keys[key] = set(values.split(", ")) if re.fullmatch(r"\w+(, \w+)+", values) else set()
    return keys


def test_every_working_key_has_a_test():
    files = [it for it in TEST_FILES.values() if "\n@covers(" in it.read_text()]
    tests = [
        test for it in files for name, test in runpy.run_path(str(it)).items() if name.startswith("test_")
    ]
    covered = {key for test in tests for key in getattr(test, "config_keys", ())}
    assert set(working_keys()) == covered


def test_the_tables_have_every_enumerated_value():
    keys = working_keys()
    for case in CASES:
        assert keys[case.key] <= set(case.modes), case.key
    for key, _, modes in LIMITS:
        assert keys[key] <= set(modes), key
