"""`/metrics` of every node: the names of docs/reference/metrics.md and no others, with Kafka's meanings."""
import clients
import pytest
from cluster import LAB, Cluster, eventually
from metrics import Metrics, listed

SESSION = LAB["broker.session.timeout.ms"] / 1000
MANAGER = "kafka_server_replicamanager_"
CONTROLLER = "kafka_controller_kafkacontroller_"
# Told only where there is something to tell.
RARE = {"minikafka_fetcher_cpu_ratio", "minikafka_fault_active", "minikafka_produce_failures_total", "minikafka_straggler_hold_remaining_seconds"}


def test_every_listed_metric_is_told_by_its_role_and_no_other(c, topic):
    c.create(topic, [[1, 2, 3], [2, 3, 1], [3, 1, 2]], min_insync_replicas=2)
    clients.produce_all(c.bootstrap, topic, [b"%d" % n for n in range(100)], acks="all")
    assert len(clients.read_all(c.bootstrap, topic)) == 100
    names = listed()
    for nodes, role in ((c.brokers.values(), "brokers"), (c.controllers.values(), "controllers")):
        told = set().union(*(Metrics(node).types for node in nodes))
        wanted = {name for name, (who, _) in names.items() if who in (role, "every node")}
        assert told <= wanted, told - wanted
        assert wanted - RARE <= told, wanted - told


def test_what_is_written_and_read_is_counted(c, topic):
    c.create(topic, [[1, 2, 3]], min_insync_replicas=2)
    raw = clients.Raw(c.brokers[1])
    before = Metrics(c.brokers[1])
    assert [raw.produce(topic, b"x" * 100)[0] for _ in range(5)] == [0] * 5
    # A request is timed after its response is sent, but before the next response on that connection.
    raw.c.call("ApiVersions", 0)
    after = Metrics(c.brokers[1])
    assert after("kafka_server_brokertopicmetrics_messagesin_total", topic=topic) == 5
    assert after("kafka_server_brokertopicmetrics_bytesin_total", topic=topic) > 500
    assert after("kafka_log_log_logendoffset", topic=topic) == 5 and after("minikafka_partition_high_watermark", topic=topic) == 5
    times = "kafka_network_requestmetrics_{}_count"
    for part in ("requestqueuetimems", "localtimems", "remotetimems", "responsesendtimems", "totaltimems"):
        assert after(times.format(part), request="Produce") - (before(times.format(part), request="Produce") or 0) >= 5, part
    assert after("kafka_server_brokertopicmetrics_replicationbytesout_total") - before("kafka_server_brokertopicmetrics_replicationbytesout_total") > 800
    follower = eventually("followers fetched it", lambda: (lambda m: m("kafka_log_log_logendoffset", topic=topic) == 5 and m)(Metrics(c.brokers[2])), 20)
    assert follower("kafka_server_fetcherstats_bytes_total", source="1") > 500 and follower("kafka_server_fetcherlagmetrics_consumerlag", topic=topic) == 0


@pytest.mark.short_timers
def test_a_dead_broker_in_the_numbers(c, topic):
    """Kafka's meanings: leaders report, the controller's own removals are no shrinks, a leaderless partition is reported by no broker."""
    c.create(topic, [[1, 3], [3, 1]], min_insync_replicas=2)
    c.create(topic + "-alone", [[3]])
    shrinks = Metrics(c.brokers[1])(MANAGER + "isrshrinks_total")
    c.brokers[3].kill()
    eventually("broker 3 is fenced", lambda: c.partition(topic, 1, at=1)["leader"] == 1, SESSION * 2 + 5)

    def settled():
        m = Metrics(c.brokers[1])
        return m("kafka_cluster_partition_underminisr", topic=topic) == 2 and m
    leader = eventually("the leader reports", settled, 20)
    assert leader("kafka_cluster_partition_underreplicated", topic=topic) == 2
    assert leader("kafka_cluster_partition_insyncreplicascount", topic=topic, partition="0") == 1
    assert leader(MANAGER + "underminisrpartitioncount") >= 2 and leader(MANAGER + "offlinereplicacount") == 0
    assert leader(MANAGER + "isrshrinks_total") == shrinks, "the controller removed it"
    for controller in c.controllers.values():
        m = eventually("the image is applied", lambda: (lambda m: m(CONTROLLER + "fencedbrokercount") == 1 and m)(Metrics(controller)), 20)
        assert (m(CONTROLLER + "activebrokercount"), m(CONTROLLER + "offlinepartitionscount")) == (2, 1)
        assert m(CONTROLLER + "brokerregistrationstate", broker="3") == 10
    assert sum(Metrics(node)(CONTROLLER + "activecontrollercount") for node in c.controllers.values()) == 1


def test_a_slow_follower_is_a_shrink_and_an_expansion(topic):
    with Cluster(config={"minikafka.lab.faults.enable": "true"}, timers=LAB) as c:
        c.create(topic, [[1, 2, 3]], min_insync_replicas=1)
        c.brokers[2].post("/v1/faults", {"kind": "fetching", "action": "stop", "for_ms": 60000})
        assert Metrics(c.brokers[2])("minikafka_fault_active", kind="fetching") == 1
        assert clients.Raw(c.brokers[1]).produce(topic, b"x", acks=1)[0] == 0
        eventually("broker 2 is out", lambda: c.partition(topic)["isr"] == [1, 3], LAB["replica.lag.time.max.ms"] / 1000 * 1.5 + 5)
        eventually("a shrink", lambda: Metrics(c.brokers[1])(MANAGER + "isrshrinks_total") == 1, 20)
        c.brokers[2].post("/v1/faults", {}, "DELETE")
        eventually("broker 2 is back", lambda: c.partition(topic)["isr"] == [1, 2, 3], 10)
        eventually("an expansion", lambda: Metrics(c.brokers[1])(MANAGER + "isrexpands_total") == 1, 20)


def test_a_combined_node_shows_both_roles():
    with Cluster("--combined", "--brokers", "1") as c:
        m = Metrics(c.brokers[1])
        assert (m(CONTROLLER + "activecontrollercount"), m(MANAGER + "partitioncount"), m("kafka_server_kafkaserver_brokerstate")) == (1, 0, 3)
