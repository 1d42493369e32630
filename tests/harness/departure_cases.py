"""Cases for the claims in docs/reference/differences.md that one node can show. They run against Kafka and minikafka.

PYTHONPATH=tests/e2e:tests/oracle/sequences python tests/harness/departure_cases.py   # starts Kafka and records its results
"""

import contextlib
import json
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import confluent_kafka
from clients import BROKER, DELETE, SET, TOPIC, codec
from cluster import BINARY, ROOT, eventually, probe
from config_support import now
from ports import free_base, release

RECORDED = ROOT / "tests" / "oracle" / "departures" / "answers-kafka-4.4.json"
CONFIG = {
    "process.roles": "broker,controller",
    "node.id": 1,
    "controller.listener.names": "CONTROLLER",
    "broker.heartbeat.interval.ms": 200,
    "log.cleaner.backoff.ms": 50,
    "log.cleaner.dedupe.buffer.size": 2 << 20,
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
}
# The coordinator is loading or busy.
RETRIABLE = (14, 15, 16, 51)


def wait(what, condition):
    return eventually(what, condition, 120, every=0.01)


def name(response):
    return response if isinstance(response, str) else codec.ERRORS[response["ErrorCode"]]


class Server:
    """One combined node. `x` sends it raw requests."""

    def __init__(self, directory, command, config=None):
        self.base = free_base()
        self.address, self.bootstrap = ("127.0.0.1", self.base), f"127.0.0.1:{self.base}"
        self.data, self.file, self.command = directory / "data", directory / "node.properties", command
        own = {
            "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://127.0.0.1:{self.base + 100}",
            "controller.quorum.voters": f"1@127.0.0.1:{self.base + 100}",
            "log.dirs": self.data,
        }
        self.file.write_text("".join(f"{key}={it}\n" for key, it in (CONFIG | own | (config or {})).items()))

    def start(self):
        """Returns as soon as the port accepts a connection."""
        self.process = subprocess.Popen([*self.command, self.file])
        self.x = probe.Ctx([(1, self.address)] * 3, "departure")
        eventually("the port is open", self.x.b, 180, every=0.0005)

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def close(self):
        self.process.kill()
        self.process.wait()
        release(self.base)

    def call(self, api, version, **request):
        return self.x.b().call(api, version, request)

    def configure(self, kind, resource, key, value):
        change = {"Name": key, "ConfigOperation": SET if value else DELETE, "Value": value}
        resources = [{"ResourceType": kind, "ResourceName": resource, "Configs": [change]}]
        response = self.call("IncrementalAlterConfigs", 1, Resources=resources)
        return name(response if isinstance(response, str) else response["Responses"][0])

    def coordinated(self, api, version, **request):
        def attempt():
            self.call("FindCoordinator", 3, Key="any", KeyType=1)
            response = self.call(api, version, **request)
            return response["ErrorCode"] not in RETRIABLE and response

        return wait(api, attempt)

    def init_producer(self, id, previous=None):
        identity = {key: previous[key] for key in ("ProducerId", "ProducerEpoch")} if previous else {}
        return self.coordinated(
            "InitProducerId", 4, TransactionalId=id, TransactionTimeoutMs=600_000, **identity
        )

    def write(self, topic, records=1, **fields):
        return name(self.x.produce(topic, codec.batch(records, **{"ts": now()} | fields)))

    def batches(self, topic):
        return codec.batches(self.x.fetch(topic, 0, wait=0)["Records"])


def first_connection(s):
    brokers = s.call("Metadata", 12, Topics=[])["Brokers"]
    topics = [{"Name": "first", "NumPartitions": 1, "ReplicationFactor": 1}]
    return [len(brokers), name(s.call("CreateTopics", 7, Topics=topics, timeoutMs=30_000)["Topics"][0])]


def connection_limit(s):
    """The errors that a producer reports until a slot is free."""
    errors = set()

    def is_limited():
        connection = probe.Conn(s.address, 0.5)
        with connection.s:
            return isinstance(connection.call("ApiVersions", 0), str)

    s.configure(BROKER, "", "max.connections", "1")
    wait("the limit applies", is_limited)
    config = {"bootstrap.servers": s.bootstrap, "error_cb": lambda it: errors.add(it.name()), "log_level": 0}
    producer = confluent_kafka.Producer(config)
    producer.produce("first", b"v")
    assert producer.flush(0.5) == 1
    s.configure(BROKER, "", "max.connections", None)
    assert producer.flush(60) == 0
    return sorted(errors)


def idle_compacted_log(s):
    """The log ends in a tombstone. An application reads until its position is the log end, 3."""
    topic = s.x.topic(rf=1, cleanup_policy="compact", delete_retention_ms=0, max_compaction_lag_ms=100)
    timestamp = now()
    for key, value in [(b"a", b"v"), (b"b", b"v"), (b"b", None)]:
        s.write(topic, key=key, value=value, ts=timestamp)
    # Kafka does nothing, so there is no condition to wait for.
    time.sleep(1)
    config = {"bootstrap.servers": s.bootstrap, "group.id": "unused", "enable.partition.eof": True}
    with contextlib.closing(confluent_kafka.Consumer(config | {"fetch.wait.max.ms": 10})) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic.name, 0, 0)])
        while not consumer.poll(60).error():
            pass
        return consumer.position(consumer.assignment())[0].offset


def null_records(s):
    response = s.x.new().call("Produce", 12, s.x.produce_body(s.x.topic(rf=1), {0: None}))
    return name(response if isinstance(response, str) else response["Responses"][0]["PartitionResponses"][0])


def partition_twice(s):
    topic = s.x.topic(rf=1)
    request = s.x.produce_body(topic, {0: codec.batch(1, ts=now())})
    request["TopicData"][0]["PartitionData"].append({"Index": 0, "Records": codec.batch(2, ts=now())})
    response = s.call("Produce", 12, **request)["Responses"][0]["PartitionResponses"][0]
    return [name(response), [batch["count"] for batch in s.batches(topic)]]


def inner_offsets(s):
    topic = s.x.topic(rf=1)
    result = s.write(topic, [codec.record(0), codec.record(1, off=7)])
    return [result, [record[0] for batch in s.batches(topic) for record in batch["records"]]]


def limit_inside_a_batch(s):
    """The bytes that a fetch gets without waiting, if its minimum and its limit are 100."""
    topic = s.x.topic(rf=1)
    assert [s.write(topic), s.write(topic)] == ["NONE"] * 2
    return len(s.x.fetch(topic, 0, part_bytes=100, min_bytes=100, wait=600_000)["Records"])


def long_config_value(s):
    replicas = ",".join(f"{partition}:1" for partition in range(6000))
    return s.configure(TOPIC, "first", "leader.replication.throttled.replicas", replicas)


def offsets_topic_grows(s):
    wait("the offsets topic", lambda: not s.call("FindCoordinator", 3, Key="g")["ErrorCode"])
    topics = [{"Name": "__consumer_offsets", "Count": 2, "Assignments": None}]
    return name(s.call("CreatePartitions", 3, Topics=topics, TimeoutMs=30_000)["Results"][0])


def named_twice(s):
    """The number of results for a group, a partition and a transactional id."""

    def offsets():
        response = s.call(
            "OffsetFetch", 7, GroupId="g", Topics=[{"Name": "first", "PartitionIndexes": [0, 0]}]
        )
        return not response["ErrorCode"] and response["Topics"][0]["Partitions"]

    groups = s.call("DescribeGroups", 5, Groups=["g", "g"])["Groups"]
    transactions = s.call("DescribeTransactions", 0, TransactionalIds=["t", "t"])["TransactionStates"]
    return [len(groups), len(wait("the offsets", offsets)), len(transactions)]


def init_with_an_old_epoch(s):
    """The old producer's error, and that of the current producer's commit."""
    old, current = s.init_producer("shared"), s.init_producer("shared")
    identity = {"TransactionalId": "shared"} | {key: current[key] for key in ("ProducerId", "ProducerEpoch")}
    assert name(s.coordinated("AddOffsetsToTxn", 3, GroupId="g", **identity)) == "NONE"
    return [
        name(s.init_producer("shared", old)),
        name(s.coordinated("EndTxn", 3, Committed=True, **identity)),
    ]


def restart(s):
    """Retries after a restart, and partitions whose files have changed meanwhile."""
    retried, missing, damaged = (s.x.topic(rf=1) for _ in range(3))
    for topic, sequence in [(retried, 0), (retried, 1), (missing, 0), (damaged, 0)]:
        assert s.write(topic, pid=4711, pepoch=0, seq=sequence, value=b"intact") == "NONE"
    first = s.init_producer("bumped")
    s.init_producer("bumped", first)
    s.stop()
    shutil.rmtree(s.data / f"{missing.name}-0")
    [segment] = (s.data / f"{damaged.name}-0").glob("*.log")
    segment.write_bytes(segment.read_bytes().replace(b"intact", b"broken"))
    s.start()
    wait("a leader", lambda: not s.x.list_offsets(retried, -1)["ErrorCode"])
    return {
        "InitProducerId": name(s.init_producer("bumped", first)),
        "batches": [s.write(retried, pid=4711, pepoch=0, seq=sequence) for sequence in (0, 1)],
        "writes without the directory": s.write(missing) == "NONE",
        "serves damage": b"broken" in (s.x.fetch(damaged, 0, wait=0)["Records"] or b""),
    }


CASES = [
    first_connection,
    connection_limit,
    idle_compacted_log,
    null_records,
    partition_twice,
    inner_offsets,
    limit_inside_a_batch,
    long_config_value,
    offsets_topic_grows,
    named_twice,
    init_with_an_old_epoch,
    restart,
]


def run(server):
    results = {}
    with contextlib.closing(server):
        server.start()
        for case in CASES:
            results[case.__name__] = case(server)
            server.x.close()
            server.x.conns.clear()
    return results


def minikafka(directory):
    return Server(directory, [BINARY, "node", "--config"], {"minikafka.cluster.id": "departures"})


def record():
    from kafka_cluster import CLUSTER_ID, JAVA, install

    install()
    with tempfile.TemporaryDirectory() as directory:
        server = Server(Path(directory), [*JAVA, "kafka.Kafka"])
        format_storage = ["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", server.file]
        subprocess.run([*JAVA, *format_storage], check=True)
        lines = (f"{json.dumps(case)}: {json.dumps(result)}" for case, result in run(server).items())
    RECORDED.write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    record()
