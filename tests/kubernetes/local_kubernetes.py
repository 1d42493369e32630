"""A Kubernetes of one node, in the namespaces of tests/kubernetes/run."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import Any

import images
from waiting import eventually

HOME = Path("/run/kubernetes")
NODE = "worker"
ADDRESS = "10.88.0.1"
RUNC = "runc --root /run/containerd/runc/k8s.io"
VOLUMES = 80
DISKS = Path("/var/lib/volumes")
STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "kubernetes.io/no-provisioner",
    "allowVolumeExpansion": True,
}
API_SERVER = f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir {HOME}
    --bind-address {ADDRESS} --advertise-address {ADDRESS} --service-cluster-ip-range 10.89.0.0/24
    --token-auth-file tokens.csv --disable-admission-plugins ServiceAccount --service-account-issuer test
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
    --kubelet-preferred-address-types InternalIP"""
API_CLIENTS = [
    """kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0
        --flex-volume-plugin-dir volume-plugins --kube-api-qps 200""",
    "kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0",
    f"kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip {ADDRESS}",
    # The size of the connection table is a setting of the whole machine.
    "kube-proxy --kubeconfig kubeconfig --conntrack-max-per-core 0 --oom-score-adj 0",
    "coredns -conf Corefile",
]


def attempt(script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    command = ["bash", "-euo", "pipefail", "-c", script]
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=400, check=False)


def shell(script: str, stdin: str = "") -> str:
    done = attempt(script, stdin)
    assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
    return done.stdout


def get(kind: str) -> dict[str, Any]:
    """Returns the objects of a kind by name."""
    return {it["metadata"]["name"]: it for it in json.loads(shell(f"kubectl get {kind} -o json"))["items"]}


def import_image(archive: Path) -> None:
    shell(f"ctr --namespace k8s.io images import {archive}")


def disk_of(pod: str) -> Path:
    return DISKS / get("pvc")[f"data-{pod}"]["spec"]["volumeName"]


def local_volume(name: str) -> dict[str, Any]:
    """Like a new disk, the volume belongs to root and contains lost+found."""
    path = DISKS / name
    shell(f"mount --mkdir -t tmpfs -o mode=755 tmpfs {path}")
    (path / "lost+found").mkdir(0o700)
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}]}
    spec = {
        "storageClassName": "local",
        "capacity": {"storage": "10Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(path)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}


class Kubernetes:
    def __init__(self) -> None:
        assert os.environ.get("MINIKAFKA_TEST_KUBERNETES"), "start these tests with `tests/run kubernetes`"
        self.processes: list[subprocess.Popen[bytes]] = []

    def spawn(self, command: str) -> None:
        words = command.split()
        with open(HOME / f"{words[0]}.out", "w") as log:
            self.processes.append(subprocess.Popen(words, cwd=HOME, stdout=log, stderr=log))

    def start(self) -> None:
        shutil.copytree(Path(__file__).with_name("config"), HOME)
        for name in [it for it in os.environ if it.startswith(("HELM_", "KUBE", "CONTAINERD_", "XDG_"))]:
            del os.environ[name]
        os.environ.update(HOME=str(HOME), KUBECONFIG=str(HOME / "kubeconfig"))
        shell(f"openssl ecparam -name prime256v1 -genkey -noout -out {HOME}/accounts.key")
        for command in ("etcd", "containerd --config containerd.toml", API_SERVER):
            self.spawn(command)
        eventually("containerd responds", lambda: shell("ctr version"), 60)
        with tempfile.TemporaryDirectory(dir=HOME) as directory:
            for build in (images.sandbox, images.slim, images.with_shell):
                import_image(build(Path(directory)))
        eventually("the API server is ready", lambda: shell("kubectl get --raw /readyz"), 120, every=1)
        for command in API_CLIENTS:
            self.spawn(command)
        shell("kubectl create -f -", json.dumps(STORAGE_CLASS))
        shell("kubectl create -f -", "".join(json.dumps(local_volume(f"disk-{n}")) for n in range(VOLUMES)))
        eventually("the node takes pods", lambda: "taints" not in get("nodes")[NODE]["spec"], 120, every=1)

    def kill_containers(self, namespace: str = "default") -> None:
        """Sends SIGKILL to everything in every pod of a namespace."""
        # runc fails if a container is removed while it makes the list.
        listed = eventually("a list of the containers", lambda: shell(f"{RUNC} list --format json"), 30)
        for container in json.loads(listed) or []:
            if (
                container["pid"]
                and container["annotations"]["io.kubernetes.cri.sandbox-namespace"] == namespace
            ):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(container["pid"], signal.SIGKILL)

    def diagnostics(self) -> dict[str, str]:
        files = {it.name: it.read_text(errors="replace") for it in HOME.glob("*.out")}
        for log in Path("/var/log/pods").glob("*/*/*.log"):
            with contextlib.suppress(FileNotFoundError):
                files[f"{log.parts[-3]}-{log.name}"] = log.read_text(errors="replace")
        files["pods.log"] = attempt("kubectl get pods -o wide").stdout
        files["events.log"] = attempt("kubectl events").stdout
        return files

    def close(self) -> None:
        for process in reversed(self.processes):
            process.kill()
            process.wait()
        # The containers would end with the namespaces, but their cgroups would stay.
        shell(f"{RUNC} list --quiet | xargs -r -n 1 {RUNC} delete --force")
