"""The images themselves: any user, process 1, the environment's defaults, the small one without a shell."""
import json, os, pathlib, subprocess, sys, uuid

import pytest

from built_images import FULL, SLIM, docker, node
from lab import eventually

ROOT = pathlib.Path(__file__).resolve().parents[2]


@pytest.mark.parametrize("image", [FULL, SLIM])
@pytest.mark.parametrize("user", [(), ("--user", "23456:7")])
def test_one_node_without_settings(node, image, user):
    """A fresh volume is writable for whoever runs it; SIGTERM is a controlled shutdown with exit code 0 or 143."""
    name = node(*user, image)
    docker("exec", name, "minikafka" if image == FULL else "/usr/bin/minikafka", "topic", "create", "t")
    docker("stop", "-t", "30", name)
    state = json.loads(docker("inspect", "--format", "{{json .State}}", name))
    assert state["ExitCode"] in (0, 143), state
    assert "controlled shutdown" in docker("logs", name).lower()


@pytest.mark.parametrize("image", [FULL, SLIM])
@pytest.mark.expects_panic
def test_an_image_has_the_licences_and_a_binary_that_prints_backtraces(image, tmp_path):
    name = f"minikafka-test-{uuid.uuid4().hex[:8]}"
    docker("create", "--name", name, image)
    try:
        docker("cp", f"{name}:/usr/share/doc/minikafka", str(tmp_path / "doc"))
        docker("cp", f"{name}:/usr/bin/minikafka", str(tmp_path))
    finally:
        docker("rm", "-v", name, check=False)
    for file in ("LICENSE", "THIRD-PARTY-NOTICES"):
        assert (tmp_path / "doc" / file).read_bytes() == (ROOT / file).read_bytes()
    assert list((tmp_path / "doc" / "glibc").iterdir())
    subprocess.run([sys.executable, ROOT / "packaging" / "check_backtrace.py", tmp_path / "minikafka"], check=True)


def test_process_one_reaps(node):
    name = node(FULL)
    orphan = int(docker("exec", name, "sh", "-c", "sleep 600 >/dev/null 2>&1 & echo $!"))
    assert "PPid:\t1\n" in docker("exec", name, "cat", f"/proc/{orphan}/status"), "process 1 has adopted it"
    docker("exec", name, "sh", "-c", f"kill -9 {orphan}")
    # A zombie stays in /proc until its parent reaps it.
    eventually("the orphan is reaped", lambda: str(orphan) not in docker("exec", name, "ls", "/proc").split(), 30)


def test_defaults_stay_beside_what_is_said(node):
    """One variable does not throw the others' defaults away; what a JVM would need is named once and has no effect."""
    name = node("-e", "KAFKA_NUM_PARTITIONS=7", "-e", "KAFKA_CFG_LOG_RETENTION_HOURS=5", "-e", "KAFKA_HEAP_OPTS=-Xmx1g", FULL)
    said = docker("logs", name)
    assert "num.partitions = 7" in said and "log.retention.hours = 5" in said and "process.roles" in said
    assert said.count("KAFKA_HEAP_OPTS") == 1
    docker("exec", name, "minikafka", "topic", "create", "seven")
    assert "PartitionCount: 7" in docker("exec", name, "minikafka", "topic", "describe", "seven")
