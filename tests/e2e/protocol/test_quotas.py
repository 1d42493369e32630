"""Client quotas. The probe's `quotas.*` cases compare the admin APIs and the throttled responses with Kafka's."""

import contextlib
import socket
import time

import acl_cases
import clients
import pytest
from cluster import eventually, probe
from config_support import covers, restart, small_cluster
from confluent_kafka import Consumer, Producer, TopicPartition
from error_codes import ErrorCode
from metrics import Metrics
from runner import FAILURE, minikafka
from sharing import cluster_fixtures, on_shared_cluster
from standalone import Standalone

PRODUCE, FETCH = "producer_byte_rate", "consumer_byte_rate"
REQUEST, MUTATION = "request_percentage", "controller_mutation_rate"
DEFAULT = None


# Two brokers with a burst of one second.
cluster, shared_cluster = cluster_fixtures(lambda _: small_cluster({"quota.window.num": 2}, brokers=2))


@pytest.fixture
def broker(cluster, topic):
    """The leader of `topic`. The tests also use the topic's name as their client id."""
    cluster.create(topic, [[1]])
    return cluster.brokers[1]


def connect(node, user=None):
    connection = probe.Conn(node.address(), 60)
    if user:
        connection.call("SaslHandshake", 1, {"Mechanism": "PLAIN"})
        assert not connection.call("SaslAuthenticate", 2, {"AuthBytes": f"\0{user}\0pw".encode()})[
            "ErrorCode"
        ]
    return connection


def quotas(connection, entity):
    wanted = [
        {"EntityType": kind, "MatchType": int(name is DEFAULT), "Match": name}
        for kind, name in entity.items()
    ]
    entries = connection.call("DescribeClientQuotas", 1, {"Components": wanted, "Strict": True})["Entries"]
    return {it["Key"]: it["Value"] for entry in entries for it in entry["Values"]}


def alter(connection, entity, values):
    entry = {
        "Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity.items()],
        "Ops": [{"Key": key, "Value": value or 0, "Remove": value is None} for key, value in values.items()],
    }
    return connection.call("AlterClientQuotas", 1, {"Entries": [entry]})["Entries"][0]


def limit(node, entity, values, user=None):
    """Changes quotas and waits until the node has them. A string is a client id."""
    connection, entity = connect(node, user), {"client-id": entity} if isinstance(entity, str) else entity
    assert alter(connection, entity, values)["ErrorCode"] == 0
    eventually(
        "the quota", lambda: all(quotas(connection, entity).get(k) == v for k, v in values.items()), 20
    )


def write(topic, size, acks=1):
    records = probe.codec.batch(value=b"v" * size, ts=int(time.time() * 1000))
    return {
        "Acks": acks,
        "TimeoutMs": 30000,
        "TopicData": [{"Name": topic, "PartitionData": [{"Records": records}]}],
    }


def throttle_seconds(connection, topic, size, client):
    response = connection.call("Produce", 12, write(topic, size), client=client)
    assert acl_cases.values(response, "ErrorCode") == [0]
    return response["ThrottleTimeMs"] / 1000


def create(node, name, partitions, client):
    body = {"Topics": [acl_cases.new_topic(name) | {"NumPartitions": partitions}], "timeoutMs": 30000}
    response = connect(node).call("CreateTopics", 7, body, client=client)
    return response["Topics"][0]["ErrorCode"], response["ThrottleTimeMs"] / 1000


def test_the_most_specific_quota_of_an_authenticated_user_applies(tmp_path):
    with Standalone(tmp_path) as nodes:
        node = nodes.add("node", acl_cases.config(nodes.base) | {"authorizer.class.name": None})
        with acl_cases.Connection(nodes.base, "admin") as admin:
            admin.retry("CreateTopics", 7, Topics=[acl_cases.new_topic("t")])
            admin.retry("ListOffsets", 1, ReplicaId=-1, Topics=[{"Name": "t", "Partitions": [{}]}])
        users = [{"user": "alice"}, {"user": DEFAULT}, {}]
        entities = [
            user | client for user in users for client in ({"client-id": "c"}, {"client-id": DEFAULT}, {})
        ][:-1]
        for rate, entity in enumerate(entities, 1):
            limit(node, entity, {PRODUCE: rate}, "admin")
        for rate, entity in enumerate(entities, 1):
            assert round(100_000 / throttle_seconds(connect(node, "alice"), "t", 100_000, "c")) == rate, (
                entity
            )
            limit(node, entity, {PRODUCE: None}, "admin")
        assert throttle_seconds(connect(node, "alice"), "t", 100_000, "c") == 0

        limit(node, {"user": DEFAULT}, {PRODUCE: 1000}, "admin")
        assert throttle_seconds(connect(node, "alice"), "t", 100_000, "one") > 0
        assert throttle_seconds(connect(node, "alice"), "t", 1, "another") > 0, "a user's clients share it"
        assert throttle_seconds(connect(node, "admin"), "t", 1, "one") == 0, "each user has its own"

        limit(node, {"user": "ANONYMOUS"}, {REQUEST: 1e-6}, "admin")
        assert connect(node).call("ApiVersions", 2)["ThrottleTimeMs"] == 0, "nobody is known before SASL"


@on_shared_cluster
@pytest.mark.parametrize(("acks", "more"), [(1, {}), (-1, {REQUEST: 1000}), (0, {})])
def test_pipelined_writes_keep_their_order_and_the_rate(broker, topic, acks, more):
    limit(broker, topic, {PRODUCE: 20_000, **more})
    connection, key, started = connect(broker), probe.BY_NAME["Produce"], time.monotonic()
    # The first has no quota, so it waits in the connection for the others.
    senders = ["free"] + [topic] * 40
    body = probe.body(key, 12, write(topic, 1000, acks))
    connection.raw(b"".join(probe.frame(probe.header(key, 12, 1, client) + body) for client in senders))
    if acks:
        responses = [connection.answer("Produce", 12) for _ in senders]
        assert acl_cases.values(responses, "BaseOffset") == list(range(len(senders)))
        assert not any(it["ThrottleTimeMs"] for it in responses[:15]), "they are within the burst"
    last = connection.call("Produce", 12, write(topic, 1), client="free")
    assert acl_cases.values(last, "BaseOffset") == [len(senders)]
    assert time.monotonic() - started >= 1


def test_an_open_connection_follows_changes(broker, topic):
    connection = connect(broker)
    assert throttle_seconds(connection, topic, 100_000, topic) == 0
    limit(broker, topic, {PRODUCE: 80_000})
    assert 0.2 < throttle_seconds(connection, topic, 100_000, topic) < 0.3
    limit(broker, topic, {PRODUCE: None})
    assert throttle_seconds(connection, topic, 100_000, topic) == 0


@on_shared_cluster
def test_a_muted_connection_is_released_when_its_client_leaves(broker, topic):
    def connections():
        listed = minikafka("clients -o json", bootstrap=broker.kafka, code=None).json()["clients"]
        return sum(it["connections"] for it in listed if it["client_id"] == topic)

    limit(broker, topic, {PRODUCE: 1})
    connection = connect(broker)
    assert throttle_seconds(connection, topic, 100_000, topic) > 100_000
    assert connections() == 1
    connection.s.close()
    eventually("the broker closes it too", lambda: connections() == 0, 20)


def stored(broker, topic):
    body = {"ReplicaId": -1, "Topics": [{"Name": topic, "Partitions": [{"Timestamp": -1}]}]}
    return acl_cases.values(connect(broker).call("ListOffsets", 1, body), "Offset")[0]


def muted_write(broker, topic, acks=1):
    """Returns a connection that has stored one record, and whose second write waits for 100 s."""
    limit(broker, topic, {PRODUCE: 1000})
    connection = connect(broker)
    assert throttle_seconds(connection, topic, 100_000, topic) > 80
    connection.send("Produce", 12, write(topic, 1, acks), client=topic)
    return connection


def test_usage_is_forgotten_after_the_window_and_a_changed_quota_unmutes(broker, topic):
    for number, value in enumerate([10**9, None]):
        connection = muted_write(broker, topic)
        limit(broker, "another", {PRODUCE: 1 + number})
        assert stored(broker, topic) == 2 * number + 1
        limit(broker, topic, {PRODUCE: value})
        eventually("the write is stored", lambda n=number: stored(broker, topic) == 2 * n + 2, 20)
        assert connection.answer("Produce", 12)["ThrottleTimeMs"] == 0

    limit(broker, topic, {PRODUCE: 10_000})
    assert max(throttle_seconds(connect(broker), topic, 100_000, topic) for _ in range(12)) > 30
    eventually("no debt", lambda: throttle_seconds(connect(broker), topic, 1, topic) == 0, 20, every=0.1)


@on_shared_cluster
@pytest.mark.parametrize("acks", [1, 0])
def test_a_muted_write_is_dropped_if_its_client_gives_up_on_the_response(broker, topic, acks):
    connection = muted_write(broker, topic, acks)
    connection.send("Produce", 12, write(topic, 100_000, acks), client=topic)
    connection.s.shutdown(socket.SHUT_WR)
    connection.s.settimeout(20)
    if acks:
        assert connection.s.recv(1) == b""
    limit(broker, topic, {PRODUCE: None})
    assert connection.s.recv(1) == b""
    assert stored(broker, topic) == (1 if acks else 3)


def test_a_connection_that_is_muted_beyond_the_idle_limit_runs_nothing_more():
    with small_cluster({"connections.max.idle.ms": 1500}) as c:
        c.create("t", [[1]])
        assert muted_write(c.brokers[1], "t", acks=0).s.recv(1) == b""
        assert stored(c.brokers[1], "t") == 1


def test_a_client_without_an_id_is_exempt_from_the_default_of_client_ids(broker, topic):
    limit(broker, {"client-id": DEFAULT}, {PRODUCE: 1000})
    throttled = [throttle_seconds(connect(broker), topic, 100_000, it) > 0 for it in ("", None, "named")]
    assert throttled == [False, False, True]


@pytest.mark.parametrize(
    ("assignments", "partition_bytes"),
    [([[0, 1], [2]], 42_000), pytest.param([[0, 1, 2, 3]], 1 << 20, marks=pytest.mark.slow)],
)
def test_every_consumer_and_partition_gets_a_share_of_a_quota(cluster, topic, assignments, partition_bytes):
    broker, seen = cluster.brokers[1], set()
    cluster.create(topic, [[1]] * 4)
    config = {"bootstrap.servers": broker.kafka, "client.id": topic}
    producer = Producer(config | {"batch.size": 25_000})
    for number in range(1000):
        producer.produce(topic, b"v" * 20_000, partition=number % 4)
    assert producer.flush(60) == 0
    limit(broker, topic, {FETCH: 100_000})
    config |= {"group.id": topic, "enable.auto.commit": False, "max.partition.fetch.bytes": partition_bytes}
    with contextlib.ExitStack() as stack:
        consumers = [stack.enter_context(contextlib.closing(Consumer(config))) for _ in assignments]
        for consumer, partitions in zip(consumers, assignments, strict=True):
            consumer.assign([TopicPartition(topic, it, 0) for it in partitions])

        def all_advance():
            seen.update(it.partition() for c in consumers for it in c.consume(100, 0.05) if it.offset() >= 2)
            return len(seen) == sum(map(len, assignments))

        eventually("every partition advances", all_advance, 30)


def fetch_first_batch(connection, topic, *partitions):
    """Returns the partitions that have records in the response."""
    wanted = [{"Partition": it, "PartitionMaxBytes": 1} for it in partitions]
    body = {"MaxBytes": 1, "Topics": [{"Topic": topic, "Partitions": wanted}]}
    topics = connection.call("Fetch", 12, body, client=topic)["Responses"]
    return [it["PartitionIndex"] for found in topics for it in found["Partitions"] if it["Records"]]


@on_shared_cluster
def test_a_fetch_under_a_quota_starts_with_the_partition_that_the_last_one_left_out(cluster, topic):
    broker = cluster.brokers[1]
    cluster.create(topic, [[1]] * 3)
    for partition in range(3):
        clients.produce_all(broker.kafka, topic, [b"v"], partition)
    limit(broker, topic, {FETCH: 10**9})
    connection = connect(broker)
    assert [fetch_first_batch(connection, topic, 0, 1, 2) for _ in range(4)] == [[0], [1], [2], [0]]


def test_a_refused_fetch_keeps_its_place_for_as_long_as_its_connection_is_open():
    with small_cluster({"quota.window.num": 1001}) as c:
        broker = c.brokers[1]
        c.create("t", [[1]] * 2)
        for partition, size in enumerate([20_000, 99_000]):
            clients.produce_all(broker.kafka, "t", [bytes(size)], partition)
        limit(broker, "t", {FETCH: 100})
        small, large = connect(broker), connect(broker)
        assert fetch_first_batch(small, "t", 0) == [0]
        assert fetch_first_batch(large, "t", 1) == []
        assert fetch_first_batch(small, "t", 0) == [], "it would fit, but leave no space for the large one"
        large.s.close()
        eventually("the small fetch is served", lambda: fetch_first_batch(small, "t", 0) == [0], 20)


@on_shared_cluster
def test_librdkafka_is_throttled_and_loses_nothing(broker, topic):
    limit(broker, topic, {PRODUCE: 100_000, FETCH: 100_000})
    values, throttles = [b"%1000d" % number for number in range(300)], []
    config = {"bootstrap.servers": broker.kafka, "client.id": topic, "throttle_cb": throttles.append}
    producer, started = (
        Producer(config | {"batch.size": 10_000, "enable.idempotence": True}),
        time.monotonic(),
    )
    for value in values:
        producer.produce(topic, value)
    assert producer.flush(60) == 0
    assert time.monotonic() - started >= 1.9
    assert any(it.throttle_time for it in throttles)

    consumer, read, started = Consumer(config | {"group.id": topic}), [], time.monotonic()
    consumer.assign([TopicPartition(topic, 0, 0)])
    eventually("all records", lambda: read.extend(consumer.consume(300, 0.1)) or len(read) >= len(values), 60)
    assert time.monotonic() - started >= 2
    consumer.close()
    assert [it.value() for it in read] == values
    metrics, name = Metrics(broker), "kafka_server_brokertopicmetrics_bytes%s_total"
    assert metrics(name % "out", topic=topic) == metrics(name % "in", topic=topic), (
        "discarded reads do not count"
    )


@on_shared_cluster
def test_a_batch_above_the_burst_is_fetched_after_its_throttle_time(broker, topic):
    limit(broker, topic, {FETCH: 10_000})
    connection, started = connect(broker), time.monotonic()
    connection.call("Produce", 12, write(topic, 15_000))
    body = {"MaxBytes": 1 << 20, "Topics": [{"Topic": topic, "Partitions": [{"PartitionMaxBytes": 1 << 20}]}]}
    first, second = (connection.call("Fetch", 12, body, client=topic) for _ in range(2))
    assert (first["Responses"], second["ThrottleTimeMs"]) == ([], 0)
    assert len(second["Responses"][0]["Partitions"][0]["Records"]) > 15_000
    assert time.monotonic() - started >= first["ThrottleTimeMs"] / 1000 >= 0.5


@on_shared_cluster
def test_a_waiting_fetch_uses_no_request_time(broker, topic):
    limit(broker, topic, {REQUEST: 50})
    partitions = [{"PartitionMaxBytes": 1000}]
    body = {"MaxWaitMs": 1000, "MinBytes": 1, "Topics": [{"Topic": topic, "Partitions": partitions}]}
    assert connect(broker).call("Fetch", 12, body, client=topic)["ThrottleTimeMs"] == 0


def test_a_throttled_client_is_listed_explained_and_counted(broker, topic):
    name, counter = "bill\x1b[2Jing", "minikafka_quota_throttled_requests_total"
    limit(broker, name, {PRODUCE: 1000})
    before = Metrics(broker)(counter, quota=PRODUCE)
    connection = connect(broker)
    assert throttle_seconds(connection, topic, 100_000, name) > 90
    assert Metrics(broker)(counter, quota=PRODUCE) == before + 1
    assert Metrics(broker)("minikafka_quota_throttle_seconds_total", quota=PRODUCE) > 90

    cause = f'exceeds {PRODUCE}=1000 of client-id "bill\\u{{1b}}[2Jing"'
    explained = minikafka("explain", topic, "-o", "json", bootstrap=broker.kafka, code=None).json()
    assert explained["cause"] == "client_throttled" and cause in explained["text"]
    listed = minikafka("clients", bootstrap=broker.kafka, code=None).stdout
    assert cause in listed and "\x1b" not in listed
    broker.cluster.create(f"{topic}-other", [[1]])
    assert minikafka(f"explain {topic}-other -o json", bootstrap=broker.kafka).json()["cause"] == "nothing"

    limit(broker, name, {PRODUCE: None})
    assert throttle_seconds(connection, topic, 1, name) == 0
    assert minikafka(f"explain {topic} -o json", bootstrap=broker.kafka).json()["cause"] == "nothing"


def test_a_throttled_consumer_is_explained_for_its_topic_and_group(broker, topic):
    def explain(*args):
        return minikafka("explain", *args, "-o", "json", bootstrap=broker.kafka, code=None).json()

    limit(broker, topic, {FETCH: 1000})
    connect(broker).call("Produce", 12, write(topic, 100_000))
    config = {"bootstrap.servers": broker.kafka, "client.id": topic, "group.id": topic}
    with contextlib.closing(Consumer(config | {"auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe([topic])

        def is_throttled():
            assert consumer.poll(0.2) is None
            return explain("--group", topic)["cause"] == "client_throttled"

        eventually("the member is throttled", is_throttled, 60)
        assert f"exceeds {FETCH}=1000" in explain(topic)["text"]


def test_the_mutation_quota_covers_all_brokers_and_automatic_creation(cluster, broker, topic):
    limit(broker, topic, {MUTATION: 0.01})
    connect(broker).call("Metadata", 12, {"Topics": [{"Name": f"{topic}-auto"}]}, client=topic)
    eventually(
        "the first topic",
        lambda: f"{topic}-auto" in minikafka("topic list", bootstrap=broker.kafka, code=None).stdout,
        20,
    )
    code, seconds = create(cluster.brokers[2], f"{topic}-second", 1, topic)
    assert code == ErrorCode.THROTTLING_QUOTA_EXCEEDED and 0 < seconds <= 100 - 11
    assert create(cluster.brokers[2], f"{topic}-second", 1, "another") == (0, 0)


def test_a_command_above_the_mutation_quota_names_the_quota(broker, topic):
    limit(broker, topic, {MUTATION: 0.001})
    assert create(broker, f"{topic}-first", 1, topic)[0] == 0
    line = f"topic create {topic}-second --timeout=2s -Xclient.id={topic}"
    done = minikafka(line, bootstrap=broker.kafka, code=FAILURE)
    assert "used up its controller_mutation_rate" in done.stderr, done.stderr


@covers(
    "quota.window.num",
    "quota.window.size.seconds",
    "controller.quota.window.num",
    "controller.quota.window.size.seconds",
)
def test_quotas_survive_a_restart_and_the_windows_set_the_burst():
    with small_cluster({"metadata.log.max.record.bytes.between.snapshots": 1}) as c:
        (broker,), (controller,) = c.brokers.values(), c.controllers.values()
        values = {PRODUCE: 1000, MUTATION: 0.001, REQUEST: 1e-6}
        c.create("t", [[1]])
        limit(broker, "app", values)
        broker.stop()
        restart(controller, {"controller.quota.window.num": 5, "controller.quota.window.size.seconds": 100})
        restart(broker, {"quota.window.num": 11, "quota.window.size.seconds": 4})
        assert quotas(connect(broker), {"client-id": "app"}) == values
        eventually("t is led", lambda: clients.Raw(broker).produce("t", b"v")[0] == 0, 20)

        assert 60 <= throttle_seconds(connect(broker), "t", 100_000, "app") < 61
        assert connect(broker).call("Metadata", 12, {"Topics": []}, client="app")["ThrottleTimeMs"] == 4000
        assert create(broker, "first", 1, "app")[0] == 0
        code, seconds = create(broker, "second", 1, "app")
        assert code == ErrorCode.THROTTLING_QUOTA_EXCEEDED and 440 < seconds <= 500


@on_shared_cluster
def test_our_client_waits_out_throttle_times_beyond_its_request_timeout(broker, topic):
    limit(broker, topic, {PRODUCE: 10_000})
    settings = [
        f"client.id={topic}",
        "request.timeout.ms=1000",
        "batch.size=1",
        "max.in.flight.requests.per.connection=1",
    ]
    started = time.monotonic()
    flags = [f"-X{it}" for it in settings]
    minikafka("produce", topic, *flags, bootstrap=broker.kafka, stdin=("v" * 25_000 + "\n") * 2)
    assert time.monotonic() - started >= 1.5
    assert len(clients.read_all(broker.kafka, topic)) == 2


@on_shared_cluster
@pytest.mark.parametrize(
    ("args", "message"),
    [
        ("--client c --add-config producer_byte_rate=-1", "must be greater than 0"),
        ("--client c --add-config request_percentage=NaN", "must be a finite number"),
        ("--ip 127.0.0.1 --add-config connection_creation_rate=1", "not supported"),
        ("--user u --add-config producer_byte_rate=1,SCRAM-SHA-256=[password=p]", "separate calls"),
        ("--user-defaults --add-config SCRAM-SHA-256=[password=p]", "default user"),
    ],
)
def test_the_tool_reports_invalid_changes(cluster, args, message):
    done = minikafka(f"kafka-configs.sh --alter {args}", bootstrap=cluster.brokers[1].kafka, code=1)
    assert message in done.stderr, done.stderr


@on_shared_cluster
def test_a_name_that_clients_could_not_decode_is_refused(cluster):
    entry = {
        "Entity": [{"EntityType": "user", "EntityName": "u" * 40_000}],
        "Ops": [{"Key": FETCH, "Value": 1}],
    }
    (result,) = clients.ask(cluster.brokers[1], "AlterClientQuotas", 1, {"Entries": [entry]})["Entries"]
    assert (result["ErrorCode"], result["ErrorMessage"]) == (
        ErrorCode.INVALID_REQUEST,
        "The user has 40000 bytes; the limit is 32767.",
    )
