"""Outages, backups, and lost and full volumes, by docs/operating/kubernetes.md."""

import contextlib
import shutil
import time

import confluent_kafka
import images
import pytest
from charts import CHART
from helm_release import (
    FIRST_TAG,
    ONE_NODE,
    Release,
    blocks,
    containers,
    follow,
    install,
    minikafka,
)
from local_kubernetes import attempt, disk_of, get, shell
from maintenance import stock_clients
from waiting import eventually

pytestmark = pytest.mark.usefixtures("clone")

# Longer than the default registration timeout, and than six failed liveness probes.
OUTAGE_SECONDS = 75


def write(first, last):
    shell(f"seq {first} {last} | kubectl exec -i kafka-0 -- minikafka produce orders")


def records():
    text = minikafka("consume orders --from beginning --exit-eof")
    return sorted(int(line) for line in text.split())


def lose_volume(*pods):
    """Kills the nodes and erases their files. They freeze first, so that none notices another's end."""
    disks = [disk_of(pod) for pod in pods]
    ids = [containers()[pod].removeprefix("containerd://") for pod in pods]
    kill = "ctr --namespace k8s.io tasks kill --signal"
    shell("; ".join(f"{kill} STOP {container}" for container in ids))
    for container, disk in zip(ids, disks, strict=True):
        shell(f"{kill} KILL {container}; chmod 0 {disk}; rm -r {disk}/logs")


@contextlib.contextmanager
def stopped():
    follow("Stop the cluster")
    yield
    follow("Start the cluster")


def test_the_records_survive_one_lost_volume_then_two_then_all():
    follow("Install the chart")
    with stock_clients(Release()) as advance:
        lost = disk_of("kafka-1")
        minikafka("topic create sole --assignment 1")
        lose_volume("kafka-1")
        # The pod becomes ready while that partition waits, or the rollout would not end.
        follow("Replace a lost volume")
        minikafka("topic delete sole")
        assert disk_of("kafka-1") != lost
        assert list(disk_of("kafka-1").glob("logs/orders-0/*.log"))
        advance()
    written = records()

    lose_volume("kafka-1", "kafka-2")
    give_up_volumes, mark_controller, release_partitions = blocks("Force a recovery")
    shell(give_up_volumes)
    follow("Stop the cluster")
    shell(mark_controller)
    # All three were in sync. The controller fences the intact broker first, which makes it ineligible.
    with pytest.raises(AssertionError, match="have started on new data directories"):
        follow("Start the cluster")
    shell(release_partitions)
    minikafka("wait healthy")
    assert "forced recovery kept the metadata" in shell("kubectl logs kafka-0")
    assert records() == written

    follow("Stop the cluster")
    follow("Back up")
    # Neither slip may destroy a copy.
    assert "File exists" in attempt("BACKUP=backup\n" + blocks("Back up")[0]).stderr
    assert "No such file" in attempt("BACKUP=misspelled\n" + blocks("Restore")[0]).stderr
    assert (disk_of("kafka-0") / "logs/orders-0").exists()

    follow("Uninstall")
    shell(f"kubectl delete pvc --all; helm install kafka {CHART} --values backup/values.yaml --wait")
    follow("Restore")
    # The sparse indexes of a killed node would take 1 GB if the archive had lost their holes.
    assert max(shutil.disk_usage(disk_of(pod)).used for pod in containers()) < 100_000_000
    follow("Start the cluster")
    assert records() == written


def test_brokers_exit_when_the_only_controller_is_empty_until_the_loss_is_accepted():
    assert "only copy of the metadata" in install("layout=separate,controllers.count=1")
    minikafka("topic create orders")
    write(1, 10)
    before = containers()
    shell("kubectl delete pvc data-kafka-controller-0 --wait=false; kubectl delete pod kafka-controller-0")
    eventually("the brokers exit", lambda: not before.items() & containers().items(), 90, every=1)
    assert (disk_of("kafka-0") / "logs/orders-0").exists()

    with stopped():
        follow("Accept older metadata")
    assert "orders" not in minikafka("topic list")
    assert list(disk_of("kafka-0").glob("logs/orders-0*-stray"))
    minikafka("topic create orders")
    write(11, 12)
    assert records() == [11, 12]


def test_a_full_volume_is_freed_or_enlarged_without_a_restart():
    install(ONE_NODE)
    minikafka("topic create orders")
    before = containers()
    disk = disk_of("kafka-0")
    shell(f"mount -o remount,size={shutil.disk_usage(disk).used + 2**24} {disk}")

    def is_written(age_seconds=0):
        producer = confluent_kafka.Producer({"bootstrap.servers": Release.bootstrap, "retries": 0})
        errors = []
        timestamp = int(time.time() - age_seconds) * 1000
        producer.produce(
            "orders", bytes(500_000), timestamp=timestamp, on_delivery=lambda error, _: errors.append(error)
        )
        return producer.flush(5) == 0 and errors[0] is None

    eventually("old records fill the volume", lambda: not is_written(7200), 60, every=0)
    assert "is full" in follow("Free a full volume")
    eventually("writes resume", is_written, 60)

    eventually("new records fill the volume", lambda: not is_written(), 60, every=0)
    follow("Enlarge the volumes")
    [template] = get("statefulsets")["kafka"]["spec"]["volumeClaimTemplates"]
    for claim in (template, get("pvc")["data-kafka-0"]):
        assert claim["spec"]["resources"]["requests"]["storage"] == "20Gi"
    # A storage driver would do this.
    shell(f"mount -o remount,size=20G {disk}; kubectl rollout status statefulset kafka")
    eventually("writes resume", is_written, 60)
    assert containers() == before


@pytest.fixture(scope="module", autouse=True)
def outage(kubernetes):
    """Takes two voters from a cluster and restarts its other pods. Yields their containers and the time.

    It has a namespace of its own, so that the outage passes while the other tests run.
    """
    values = f"image.repository={images.REPOSITORY},image.tag={FIRST_TAG},brokers.count=4"
    shell(f"helm install kafka {CHART} -n outage --create-namespace --set {values} --wait")
    minikafka("topic create orders", "outage")
    before = containers("outage")
    shell("kubectl create quota no-pods -n outage --hard pods=0")
    shell("kubectl delete pod -n outage kafka-1 kafka-2 --now")
    kubernetes.kill_containers("outage")
    eventually(
        "a voter and a broker restart",
        lambda: len(containers("outage").items() - before.items()) == 2,
        60,
        every=1,
    )
    yield containers("outage"), time.monotonic()
    shell("kubectl delete statefulset -n outage kafka")
    kubernetes.kill_containers("outage")


def test_pods_outwait_a_long_outage_of_the_quorum(outage):
    waiting, began = outage
    time.sleep(max(0, began + OUTAGE_SECONDS - time.monotonic()))
    statuses = [it["status"]["containerStatuses"][0] for it in get("pods -n outage").values()]
    assert [(it["started"], it["ready"]) for it in statuses] == [(True, False)] * 2

    # The annotation ends the StatefulSet controller's backoff from the quota.
    shell("""
        kubectl delete quota -n outage no-pods
        kubectl annotate statefulset -n outage kafka quota=lifted
        kubectl rollout status statefulset -n outage kafka
    """)
    minikafka("wait healthy", "outage")
    assert waiting.items() < containers("outage").items()
    assert "orders" in minikafka("topic list", "outage")
