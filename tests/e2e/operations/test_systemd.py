"""packaging/systemd/minikafka.service, as far as it can be checked without a running systemd."""

import re
import subprocess

import pytest
from cluster import BINARY, ROOT
from runner import minikafka

UNIT = (ROOT / "packaging/systemd/minikafka.service").read_text()


def setting(name):
    return re.search(rf"^{name}=(.*)", UNIT, re.MULTILINE)[1]


@pytest.mark.slow
def test_systemd_accepts_the_unit(tmp_path):
    unit = tmp_path / "minikafka.service"
    unit.write_text(UNIT.replace("/usr/local/bin/minikafka", f'"{BINARY}"'))
    done = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True, check=False)
    # A misspelled setting is only a warning.
    assert done.returncode == 0 and unit.name not in done.stderr, done.stderr


def test_an_invalid_configuration_is_not_restarted(tmp_path):
    config = tmp_path / "server.properties"
    config.write_text("process.roles=broker,controller\nnode.id=one\n")
    _, *words, _ = setting("ExecStart").split()
    done = minikafka(*words, config, code=None)
    assert "node.id" in done.stderr
    assert done.returncode == int(setting("RestartPreventExitStatus"))
