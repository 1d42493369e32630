"""The examples of the client library: against our cluster, librdkafka's mock cluster, and Apache Kafka where Java and Maven are."""
import contextlib, subprocess, threading
from pathlib import Path

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

import check_apps
import cluster as lab
import kafka_cluster

EXAMPLES = lab.ROOT / "target" / "debug" / "examples"


def example(name, *words, within=60):
    """What an example prints; it has to end well."""
    done = subprocess.run([EXAMPLES / name, *words], capture_output=True, text=True, timeout=within)
    assert done.returncode == 0, done
    return done.stdout


@contextlib.contextmanager
def following(*words):
    """The lines of `follow`, which never ends by itself."""
    process = subprocess.Popen([EXAMPLES / "follow", *words], stdout=subprocess.PIPE, text=True)
    lines = []
    threading.Thread(target=lambda: lines.extend(line.rstrip() for line in process.stdout), daemon=True).start()
    try:
        yield lines
    finally:
        process.kill()
        process.wait()


@pytest.fixture(scope="module")
def mock():
    """Three brokers inside librdkafka. It makes topics when they are first asked for, and has no admin API."""
    producer = confluent_kafka.Producer({"test.mock.num.brokers": 3, "bootstrap.servers": "unused", "log_level": 0})
    brokers = producer.list_topics(timeout=10).brokers.values()
    yield ",".join(f"{broker.host}:{broker.port}" for broker in brokers)


def hello(bootstrap):
    said = example("hello", bootstrap)
    assert said.endswith("0: one\n1: two\n2: three\n"), said
    with following("hello", bootstrap) as lines:
        lab.eventually("the records are read again", lambda: len(lines) == 3, 30)
    assert lines == ["0: one (from the leader, 2 more)", "1: two (from the leader, 1 more)", "2: three (from the leader, 0 more)"]
    return said


def transform(bootstrap):
    """`transform` copies every record once, although it is killed while it works."""
    config = {"bootstrap.servers": bootstrap, "log_level": 0}
    producer = confluent_kafka.Producer(config | {"enable.idempotence": True})
    consumer = confluent_kafka.Consumer(config | {"group.id": "unused", "enable.auto.commit": False})
    admin, values, copied = AdminClient(config), [], []
    for created in admin.create_topics([NewTopic("lower", 1, 1), NewTopic("upper", 1, 1)]).values():
        created.result(60)
    consumer.assign([confluent_kafka.TopicPartition("upper", 0, 0)])

    def has_copied(count):
        copied.extend(record.value().decode() for record in consumer.consume(100, 0.01) if not record.error())
        return len(copied) >= count

    for count in (1, 3001, 9000):
        for _ in range(3000):
            values.append(f"v{len(values)}")
            producer.produce("lower", values[-1])
        assert producer.flush(60) == 0
        with subprocess.Popen([EXAMPLES / "transform", "lower", "upper", bootstrap], stdout=subprocess.DEVNULL) as process:
            try:
                lab.eventually(f"{count} records are copied", lambda: has_copied(count), 120, every=0)
            finally:
                process.kill()
    consumer.close()
    assert copied == [value.upper() for value in values]


def test_transform_copies_exactly_once(c):
    transform(c.bootstrap)


@pytest.mark.slow
@pytest.mark.cpu_bound
def test_transform_passes_every_scenario_of_check(tmp_path: Path) -> None:
    flags = (*check_apps.TOPICS, "--guarantee", "exactly-once", "--ordered")
    code, report = check_apps.check(tmp_path, *flags, "--", EXAMPLES / "transform", "in", "out", "{bootstrap}")
    others = [it for it in report["scenarios"] if it["status"] != "held" or it["warnings"]]
    assert (code, report["verdict"], others) == (0, "held", [])


def test_our_cluster(c):
    assert "made topic hello" in hello(c.bootstrap)
    c.create("orders", [[1, 2, 3]], min_insync_replicas=2)
    assert example("why", "orders", c.bootstrap) == "stored in orders-0 at offset 0\n"


def test_the_mock_cluster_of_librdkafka(mock):
    assert "does not offer CreateTopics at all" in hello(mock)


@pytest.fixture(scope="module")
def apache_kafka(tmp_path_factory):
    """Two brokers of Apache Kafka in two racks, whose leaders send readers to the replica in their rack."""
    java = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", kafka_cluster.install()]
    tmp_path = tmp_path_factory.mktemp("kafka")
    base, processes = lab.free_base(), []
    for node, rack, roles in [(1, "a", "broker,controller"), (2, "b", "broker")]:
        listeners = f"PLAINTEXT://127.0.0.1:{base + 2 * (node - 1)}" + (f",CONTROLLER://127.0.0.1:{base + 100}" if node == 1 else "")
        config = tmp_path / f"{node}.properties"
        config.write_text(f"process.roles={roles}\nnode.id={node}\nbroker.rack={rack}\nlisteners={listeners}\nlog.dirs={tmp_path / str(node)}\n"
                          f"controller.quorum.voters=1@127.0.0.1:{base + 100}\ncontroller.listener.names=CONTROLLER\n"
                          "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n"
                          "offsets.topic.num.partitions=1\noffsets.topic.replication.factor=1\ngroup.initial.rebalance.delay.ms=0\n"
                          "transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n"
                          "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n")
        subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", config], check=True, capture_output=True, timeout=120)
        processes.append(subprocess.Popen([*java, "kafka.Kafka", config], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    try:
        yield f"127.0.0.1:{base}"
    finally:
        for process in processes:
            process.kill()
            process.wait()


def count_brokers(admin):
    try:
        return len(admin.list_topics(timeout=5).brokers)
    except confluent_kafka.KafkaException as error:
        return error


@pytest.mark.slow
def test_apache_kafka_sends_readers_to_the_replica_in_their_rack(apache_kafka):
    admin = AdminClient({"bootstrap.servers": apache_kafka, "log_level": 0})
    lab.eventually("both brokers are there", lambda: count_brokers(admin) == 2, 120)
    admin.create_topics([NewTopic("hello", 1, replica_assignment=[[1, 2]])])["hello"].result(60)
    assert "TOPIC_ALREADY_EXISTS" in hello(apache_kafka)
    with following("hello", apache_kafka, "b") as lines:
        lab.eventually("the records are read", lambda: len(lines) == 3, 60)
    assert lines[-1] == "2: three (from broker 2, 0 more)"


@pytest.mark.slow
def test_transform_copies_exactly_once_on_apache_kafka(apache_kafka):
    transform(apache_kafka)
