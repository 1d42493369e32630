"""Installing, changing and scaling by docs/operating/kubernetes.md, on a real Kubernetes."""

import contextlib
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import images
import pytest
from charts import CHART, CHART_0_3_0, previous_chart
from cluster import BINARY, processes_with
from confluent_kafka.admin import AdminClient
from helm_release import (
    DOMAIN,
    FIRST_TAG,
    INSTALL,
    ONE_NODE,
    SECOND_TAG,
    UPGRADE,
    ZONE,
    Release,
    await_replaced,
    containers,
    follow,
    install,
    minikafka,
)
from local_kubernetes import NODE, attempt, get, import_image, shell
from maintenance import stock_clients
from previous_release import PREVIOUS
from waiting import eventually

pytestmark = pytest.mark.usefixtures("clone")

TIMED_OUT = 5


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
        assert "log.retention.hours=24" in minikafka(
            "kafka-configs.sh --bootstrap-server localhost:9092 --describe --all --broker 0"
        )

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


def node_commands():
    """How the entry point of each pod has started its node."""
    lines = (
        Path(f"/proc/{pid}/cmdline").read_text() for pid in processes_with("cmdline", "\0--mounted=/etc/mini")
    )
    return sorted(line.split("\0--config\0")[0].replace("\0", " ") for line in lines)


def test_the_full_image_runs_the_binary_of_each_role_and_the_slim_one_its_own(tmp_path):
    import_image(images.with_role_binaries(tmp_path, "roles"))
    install(f"{ONE_NODE},layout=separate")
    assert node_commands() == ["/usr/bin/minikafka broker", "/usr/bin/minikafka controller"]
    minikafka("topic create orders")

    before = containers()
    shell(f"{UPGRADE} --set image.tag=roles --wait")
    await_replaced(before)
    minikafka("wait healthy")
    assert node_commands() == ["/usr/bin/minikafka-broker", "/usr/bin/minikafka-controller"]
    assert minikafka("topic list").split() == ["orders"]


def test_an_upgrade_cannot_change_what_is_fixed():
    shell(f"kubectl cordon {NODE}; {INSTALL}")
    before = get("configmaps")["kafka"]
    for values, what in {
        "controllers.count=5,brokers.count=5": "voters",
        "layout=separate": "voters",
        "clusterDomain=other.local": "voters",
        "fullnameOverride=other": "name",
        "clusterId=other": "clusterId",
        "tls.secretName=a,tls.subject=CN=a,metrics.secretName=a": "protocol",
    }.items():
        assert f"cannot change the {what} from" in attempt(f"{UPGRADE} --set {values}").stderr
    assert "Work on the volumes" in attempt(f"{UPGRADE} --set maintenanceImage=shell").stderr
    assert get("configmaps")["kafka"] == before

    assert "--all-brokers min.insync.replicas=3" in shell(f"{UPGRADE} --set config.min.insync.replicas=3")
    assert "WARNING" not in shell(UPGRADE)


def test_a_required_spread_leaves_one_pod_without_a_quorum_which_still_uninstalls():
    text = 'a: "b"\n---\n{{ .Release.Name }} $(POD_NAME)'
    values = {"spread": "required", "shutdown": {"safeWaitSeconds": 2}, "podAnnotations": {"note": text}}
    shell(f"{INSTALL} --set image.tag={FIRST_TAG} --values -", json.dumps(values))

    def refused():
        return sum("anti-affinity" in str(it["status"]) for it in get("pods").values())

    eventually("two pods find no node", lambda: refused() == 2, 60, every=1)
    [pod] = eventually("the third runs", containers, 60, every=1)
    assert get("pods")[pod]["metadata"]["annotations"]["note"] == text
    shell("helm uninstall kafka --cascade foreground")
    eventually("the pods are gone", lambda: get("pods") == {}, 120, every=1)


def test_the_previous_release_upgrades_with_its_data(tmp_path):
    if not PREVIOUS.binary.exists():
        pytest.skip(PREVIOUS.why_missing)
    chart = previous_chart(tmp_path)
    import_image(images.slim(tmp_path, PREVIOUS.binary, (PREVIOUS.version,)))
    shell(f"helm install kafka {chart} --set image.repository={images.REPOSITORY} --wait")
    assert PREVIOUS.version in minikafka("cluster info")
    claims = get("pvc")

    with stock_clients(Release()) as advance:
        before = containers()
        shell(f"helm upgrade kafka {CHART} --reuse-values --set image.tag={FIRST_TAG} --wait")
        await_replaced(before)
        advance()
    eventually("all nodes are upgraded", lambda: PREVIOUS.version not in minikafka("cluster info"), 30)
    assert get("pvc") == claims
    assert failed_hooks() == []


def test_a_confirmation_covers_one_scale_down():
    def refusal(values):
        done = attempt(f"{UPGRADE} --set {values}")
        assert "brokers.count would fall" in done.stderr, done
        return done.stderr

    shell(f"kubectl cordon {NODE}; {INSTALL} --set brokers.count=5")
    assert "cluster drain 3 4`" in refusal("brokers.count=3,scaleDown.drained=true")
    confirmation = refusal("brokers.count=4").split()[-1]
    refusal(f"brokers.count=3,{confirmation}")
    shell(f"{UPGRADE} --set brokers.count=4,{confirmation}")
    refusal("brokers.count=3")
    shell("helm rollback kafka 1")
    refusal(f"brokers.count=4,{confirmation}")
    assert get("statefulsets")["kafka"]["spec"]["replicas"] == 5

    # The manual warns of this.
    shell("helm rollback kafka 2")
    assert get("statefulsets")["kafka"]["spec"]["replicas"] == 4


def test_an_installation_from_before_the_guard_scales_down_until_it_opts_in(tmp_path):
    shell(f"kubectl cordon {NODE}")
    chart = previous_chart(tmp_path, CHART_0_3_0)
    shell(f"helm install kafka {chart} --set image.repository=none,brokers.count=6")
    assert "cannot change the name" in attempt(f"{UPGRADE} --set fullnameOverride=other").stderr
    for count in (5, 4):
        assert "Set scaleDown.guard=true" in shell(f"{UPGRADE} --set brokers.count={count}")
    shell(f"{UPGRADE} --set scaleDown.guard=true")
    forgetful = f"helm upgrade kafka {CHART} --set image.repository=none"
    assert "would fall from 4 to 3" in attempt(forgetful).stderr
    shell(f"{forgetful},scaleDown.guard=false")


def test_a_dependency_serves_beside_its_parent_and_an_alias():
    shell("helm create shop; sed -i 's/^replicaCount: 1/replicaCount: 0/' shop/values.yaml")
    follow("Install as a dependency")
    minikafka("topic create orders")
    before = containers()

    with open("shop/Chart.yaml", "a") as file:
        file.write('  - {name: minikafka, version: "*", alias: audit}\n')
    values = f"{ONE_NODE},fullnameOverride=audit,image.repository={images.REPOSITORY},image.tag={FIRST_TAG}"
    upgrade = "helm upgrade shop ./shop --set " + ",".join(f"audit.{it}" for it in values.split(","))
    shell(f"{upgrade} --wait")
    assert "orders" not in shell("kubectl exec audit-0 -- minikafka topic list")
    assert before.items() < containers().items()
    assert {"shop", "kafka", "audit"} < get("services").keys()
    assert "name from audit to other" in attempt(f"{upgrade},audit.fullnameOverride=other").stderr


def rack():
    [broker] = json.loads(minikafka("cluster info -o json"))["brokers"]
    return broker["rack"]


def await_in_status(text):
    eventually(f"the pod shows {text}", lambda: text in str(get("pods")["kafka-0"]["status"]), 60, every=0.5)


def test_the_rack_comes_from_the_list_of_nodes():
    install(ONE_NODE)
    assert "no node with the label" in attempt(f"{UPGRADE} --set rackFrom=nodeList").stderr
    shell(f"kubectl label node {NODE} {ZONE}=zone-a")
    follow("Spread replicas over zones")
    assert rack() == "zone-a"

    # The pod now lands on a node that Helm has not seen.
    rename = json.dumps({"data": {NODE: None, "retired": "broker.rack=zone-a"}})
    shell(f"kubectl patch configmap kafka-zones -p '{rename}'")
    shell(f"kubectl label node {NODE} {ZONE}=zone-b --overwrite; kubectl delete pod kafka-0")
    await_in_status(f"/zones-at-last-helm-upgrade/{NODE}: No such file or directory")
    shell(f"{UPGRADE} --wait")
    assert rack() == "zone-b"


def test_a_pod_waits_for_its_zone_label_and_has_its_account_priority_and_volumes():
    shell("""
        kubectl create serviceaccount streaming
        kubectl create priorityclass streaming --value 1000
        kubectl create configmap extra --from-literal extra.properties=num.partitions=7
    """)
    values = {
        "rackFrom": "podLabel",
        "serviceAccountName": "streaming",
        "priorityClassName": "streaming",
        "extraVolumes": [{"name": "extra", "configMap": {"name": "extra"}}],
        "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}],
    }
    shell(f"{INSTALL} --set image.tag={FIRST_TAG},{ONE_NODE} --values -", json.dumps(values))
    await_in_status("node affinity")
    shell(f"kubectl label node {NODE} {ZONE}=zone-c")
    await_in_status("missing value for ZONE_LABEL_OF_POD")
    # Kubernetes 1.35 does this when it schedules the pod.
    shell(f"kubectl label pod kafka-0 {ZONE}=zone-c; kubectl rollout status statefulset kafka")
    assert rack() == "zone-c"

    spec = get("pods")["kafka-0"]["spec"]
    assert (spec["serviceAccountName"], spec["priority"]) == ("streaming", 1000)
    assert "num.partitions=7" in minikafka("container --print --config /extra/extra.properties")
