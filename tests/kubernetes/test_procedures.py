"""The procedures in docs/operating/kubernetes.md, on a real Kubernetes."""

import contextlib
import json
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import images
import node_logs
import pytest
from cluster import BINARY, ROOT
from confluent_kafka.admin import AdminClient
from local_kubernetes import NODE, Kubernetes, attempt, get, shell
from maintenance import stock_clients
from waiting import eventually

MANUAL = ROOT / "docs/operating/kubernetes.md"
FIRST_TAG, SECOND_TAG = images.TAGS
DOMAIN = "kafka-nodes.default.svc.cluster.local"
INSTALL = f"helm install kafka packaging/helm/minikafka --set image.repository={images.REPOSITORY}"
UPGRADE = "helm upgrade kafka packaging/helm/minikafka --reset-then-reuse-values"
TIMED_OUT = 5


@pytest.fixture(scope="module")
def kubernetes():
    with contextlib.closing(Kubernetes()) as kubernetes:
        node_logs.containers.add(kubernetes)
        kubernetes.start()
        shell("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
        yield kubernetes
        node_logs.containers.remove(kubernetes)


@pytest.fixture(autouse=True)
def clone(kubernetes, tmp_path, monkeypatch):
    (tmp_path / "packaging").symlink_to(ROOT / "packaging")
    monkeypatch.chdir(tmp_path)
    yield
    shell(f"kubectl delete statefulsets,services,pdb,configmaps,secrets --all; kubectl uncordon {NODE}")
    kubernetes.kill_containers()
    shell("kubectl delete pods,pvc --all --now; kubectl delete --raw /api/v1/namespaces/default/events")


class Release:
    """What `stock_clients` needs of a cluster."""

    bootstrap = "kafka.default.svc.cluster.local:9092"

    def create(self, topic, assignment, min_insync_replicas):
        config = f"min.insync.replicas={min_insync_replicas}"
        minikafka(f"topic create {topic} --partitions {len(assignment)} --config {config}")
        minikafka("wait healthy")
        return topic


def blocks(heading):
    section = MANUAL.read_text().split(f"\n## {heading}\n")[1].split("\n##")[0]
    found = re.findall(r"^```sh\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
    assert found, f"no commands under {heading}"
    return found


def follow(heading, tag=FIRST_TAG):
    print(heading, shell(f"IMAGE={images.REPOSITORY} TAG={tag}\n" + "".join(blocks(heading))), sep="\n")


def minikafka(words):
    return shell(f"kubectl exec kafka-0 -- minikafka {words}")


def containers():
    """The id of each running container, by pod."""
    return {
        name: status["containerID"]
        for name, pod in get("pods").items()
        for status in pod["status"].get("containerStatuses", [])
        if "running" in status["state"]
    }


def await_replaced(before):
    def are_new():
        now = containers()
        return all(now[pod] != before[pod] for pod in before)

    eventually("new containers run", are_new, 120, every=1)
    shell("kubectl wait --for condition=Ready pods --all --timeout 2m")
    minikafka("wait healthy")


def brokers_with_replicas():
    admin = AdminClient({"bootstrap.servers": Release.bootstrap})
    topics = admin.list_topics(timeout=60).topics.values()
    return {broker for topic in topics for it in topic.partitions.values() for broker in it.replicas}


def failed_hooks():
    return [
        it["involvedObject"]["name"]
        for it in get("events --field-selector reason=FailedPreStopHook").values()
    ]


@contextlib.contextmanager
def kept_down(pod):
    """Deletes a pod, and keeps its successor from being scheduled."""
    shell(f"kubectl cordon {NODE}; kubectl delete pod {pod}")
    try:
        yield
    finally:
        shell(f"kubectl uncordon {NODE}")


def roll_out_while_a_pod_is_down(stateful_set, advance):
    """The rollout begins with pod 2, which must keep serving until pod 0 is back."""
    before = containers()
    needed = f"{stateful_set}-2"
    with ThreadPoolExecutor() as pool:
        with kept_down(f"{stateful_set}-0"):
            advance()
            eviction = json.dumps(
                {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": needed}}
            )
            route = f"/api/v1/namespaces/default/pods/{needed}/eviction"
            assert "disruption budget" in attempt(f"kubectl create --raw {route} -f -", eviction).stderr
            rollout = pool.submit(follow, "Roll out a change", SECOND_TAG)
            shell(f"kubectl wait pod/{needed} --for jsonpath={{.metadata.deletionTimestamp}} --timeout 1m")
            wait = attempt(f"kubectl exec {needed} -- minikafka wait safe-to-stop --at 9644 --timeout 5s")
            assert wait.returncode == TIMED_OUT, wait
            advance()
            assert containers()[needed] == before[needed]
        rollout.result()
    await_replaced(before)
    assert all(it["spec"]["containers"][0]["image"].endswith(SECOND_TAG) for it in get("pods").values())
    advance()


def test_combined_nodes_roll_out_scale_and_die_without_losing_a_record(kubernetes):
    follow("Install the chart")
    assert "minikafka_build_info" in shell(f"curl -fsS http://kafka-1.{DOMAIN}:9644/metrics")
    with stock_clients(Release()) as advance:
        roll_out_while_a_pod_is_down("kafka", advance)

        before = containers()
        follow("Scale up")
        assert before.items() < containers().items()
        assert brokers_with_replicas() == {0, 1, 2, 3, 4}
        advance()

        shell("kubectl delete pod kafka-1")
        await_replaced({"kafka-1": before["kafka-1"]})
        advance()

        before = containers()
        follow("Scale down")
        assert containers().items() < before.items()
        assert brokers_with_replicas() == {0, 1, 2}
        minikafka("wait healthy")
        assert failed_hooks() == []
        advance()

        before = containers()
        kubernetes.kill_containers()
        await_replaced(before)
        advance()

    offsets = minikafka("offsets orders")
    with kept_down("kafka-0"):
        follow("Uninstall")
    follow("Install the chart")
    assert minikafka("offsets orders") == offsets


def test_separate_controllers_roll_out_with_tls_and_sasl(monkeypatch):
    follow("Install with TLS and SASL")
    for pod in ("kafka-0", "kafka-controller-0"):
        scrape = f"curl -fsS --cacert ca.crt https://{pod}.{DOMAIN}:9644/metrics"
        assert "401" in attempt(scrape).stderr
        assert "minikafka_build_info" in shell(f'{scrape} -H "Authorization: Bearer $(cat token)"')
    login = {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": "ca.crt",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "admin",
        "sasl.password": Path("password").read_text().strip(),
    }
    wrong = " ".join(f"-X {key}={value}" for key, value in (login | {"sasl.password": "wrong"}).items())
    assert "authentication" in attempt(f"{BINARY} topic list -b kafka-0.{DOMAIN}:9092 {wrong}").stderr.lower()
    for client in (confluent_kafka.Producer, confluent_kafka.Consumer):
        for module in (confluent_kafka, sys.modules[stock_clients.__module__]):
            monkeypatch.setattr(module, client.__name__, lambda config, client=client: client(config | login))

    with stock_clients(Release()) as advance:
        # During the rollout, pods with the old certificate meet pods with the renewed one.
        shell("""
            openssl x509 -x509toreq -in tls.crt -key tls.key -copy_extensions copy \
                | openssl x509 -req -CA ca.crt -CAkey ca.key -copy_extensions copy -out renewed.crt
            kubectl create secret generic kafka-tls --from-file tls.crt=renewed.crt --from-file tls.key \
                --from-file ca.crt --dry-run=client -o json | kubectl replace -f -
        """)
        roll_out_while_a_pod_is_down("kafka-controller", advance)
        assert failed_hooks() == []


def test_an_upgrade_cannot_change_what_is_fixed():
    shell(f"kubectl cordon {NODE}; {INSTALL}")
    before = get("configmaps")["kafka"]
    for values, what in {
        "controllers.count=5,brokers.count=5": "voters",
        "layout=separate": "voters",
        "clusterDomain=other.local": "voters",
        "clusterId=other": "clusterId",
        "tls.secretName=a,tls.subject=CN=a,metrics.secretName=a": "protocol",
    }.items():
        assert f"cannot change the {what} from" in attempt(f"{UPGRADE} --set {values}").stderr
    assert get("configmaps")["kafka"] == before


def test_a_required_spread_leaves_one_pod_without_a_quorum_which_still_uninstalls():
    text = 'a: "b"\n---\n{{ .Release.Name }} $(POD_NAME)'
    values = {"spread": "required", "shutdown": {"safeWaitSeconds": 2}, "podAnnotations": {"note": text}}
    shell(f"{INSTALL} --set image.tag={FIRST_TAG} --values -", json.dumps(values))

    def refused():
        return sum("anti-affinity" in str(it["status"]) for it in get("pods").values())

    eventually("two pods find no node", lambda: refused() == 2, 60, every=1)
    [pod] = eventually("the third runs", containers, 60, every=1)
    assert get("pods")[pod]["metadata"]["annotations"]["note"] == text
    shell("helm uninstall kafka --cascade foreground --wait --timeout 2m")
    assert get("pods") == {}
