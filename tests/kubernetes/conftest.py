"""One Kubernetes for all tests, which each leaves empty."""

import contextlib

import node_logs
import pytest
from cluster import ROOT
from helm_release import ZONE
from local_kubernetes import NODE, Kubernetes, shell


@pytest.fixture(scope="session")
def kubernetes():
    with contextlib.closing(Kubernetes()) as kubernetes:
        node_logs.containers.add(kubernetes)
        node_logs.log_directories.append("/var/log/pods")
        kubernetes.start()
        shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
        yield kubernetes
        node_logs.containers.remove(kubernetes)


@pytest.fixture
def clone(kubernetes, tmp_path, monkeypatch):
    (tmp_path / "packaging").symlink_to(ROOT / "packaging")
    monkeypatch.chdir(tmp_path)
    yield
    shell(
        f"kubectl delete statefulsets,deployments,services,pdb,configmaps,secrets --all; kubectl uncordon {NODE}"
    )
    shell(f"kubectl label node {NODE} {ZONE}-")
    kubernetes.kill_containers()
    shell("kubectl delete pods,pvc --all --now; kubectl delete --raw /api/v1/namespaces/default/events")
