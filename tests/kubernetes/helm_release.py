"""Installs and observes the release `kafka`, and runs the commands of its manual."""

import re
import time

import images
from cluster import ROOT
from local_kubernetes import get, shell
from waiting import eventually

MANUAL = ROOT / "docs/operating/kubernetes.md"
FIRST_TAG, SECOND_TAG = images.TAGS
DOMAIN = "kafka-nodes.default.svc.cluster.local"
INSTALL = f"helm install kafka packaging/helm/minikafka --set image.repository={images.REPOSITORY}"
UPGRADE = "helm upgrade kafka packaging/helm/minikafka --reset-then-reuse-values"
ONE_NODE = "brokers.count=1,controllers.count=1,config.default.replication.factor=1"
ZONE = "topology.kubernetes.io/zone"


class Release:
    """What `stock_clients` needs of a cluster."""

    bootstrap = "kafka.default.svc.cluster.local:9092"

    def create(self, topic, assignment, min_insync_replicas):
        config = f"min.insync.replicas={min_insync_replicas}"
        minikafka(f"topic create {topic} --partitions {len(assignment)} --config {config}")
        minikafka("wait healthy")
        return topic


def blocks(heading):
    section = MANUAL.read_text().split(f"## {heading}\n")[1].split("\n##")[0]
    found = re.findall(r"^```sh\n(.*?)^```", section, re.MULTILINE | re.DOTALL)
    assert found, f"no commands under {heading}"
    return found


def follow(heading, tag=FIRST_TAG):
    began = time.monotonic()
    output = shell(f"IMAGE={images.REPOSITORY} TAG={tag} BACKUP=backup\n" + "".join(blocks(heading)))
    print(f"== {heading}: {time.monotonic() - began:.0f} s\n{output}")
    return output


def install(values):
    notes = shell(f"{INSTALL} --set image.tag={FIRST_TAG},{values} --wait")
    minikafka("wait healthy")
    return notes


def minikafka(words, namespace="default"):
    return shell(f"kubectl exec -n {namespace} kafka-0 -- minikafka {words}")


def containers(namespace="default"):
    """The id of each running container, by pod."""
    return {
        name: status["containerID"]
        for name, pod in get(f"pods -n {namespace}").items()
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
