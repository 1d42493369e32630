"""kafka-transactions.sh, the consume commands and the dump tool on transactional data."""

import pytest
from cluster import NO_RETENTION, Cluster, eventually, probe
from codec import batch
from confluent_kafka import KafkaException, Producer
from runner import minikafka

TRANSACTIONAL = 0x10


@pytest.fixture(scope="module")
def c():
    # Without verification, a write can open a transaction that no coordinator knows.
    config = {"transaction.partition.verification.enable": "false", "transaction.state.log.num.partitions": 1}
    config |= {"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}
    with Cluster("--brokers=1", "--controllers=1", timers={}, config=config | NO_RETENTION) as cluster:
        yield cluster


def tool(c, line, code=0):
    """Returns the standard output of the transactions tool, or its standard error if it must fail."""
    result = minikafka(f"kafka-transactions.sh --bootstrap-server {c.bootstrap} {line}", code=code)
    return result.stderr if code else result.stdout


def rows(c, line, columns):
    header, *lines = ([cell.strip() for cell in row.split("\t")] for row in tool(c, line).splitlines())
    return [" ".join(cells[header.index(name)] for name in columns.split()) for cells in lines]


def consume(c, topic, flags):
    return minikafka(f"consume {topic} -b {c.bootstrap} --from beginning {flags}").stdout.split()


def write(c, topic, *endings):
    """Runs one transaction per ending, with the ending as its only value."""
    c.create(topic, [[1]])
    config = {"bootstrap.servers": c.bootstrap, "transactional.id": topic, "transaction.timeout.ms": 600_000}
    producer = Producer(config | {"log_level": 0})
    producer.list_topics(topic, 60)
    producer.init_transactions(60)
    for ending in endings:
        producer.begin_transaction()
        producer.produce(topic, ending)
        assert producer.flush(60) == 0
        if ending != "open":
            getattr(producer, f"{ending}_transaction")(60)
    return producer


def test_isolation_levels_and_the_dump_tool(c, topic):
    write(c, topic, "abort", "commit", "abort", "open")
    assert consume(c, topic, "-e") == ["abort", "commit", "abort", "open"]
    for flags in ("-e", "--to end", f"-e --group {topic}"):
        assert consume(c, topic, f"--isolation-level read_committed {flags}") == ["commit"]
    console = f"kafka-console-consumer.sh --bootstrap-server {c.bootstrap} --topic {topic} --from-beginning"
    assert minikafka(f"{console} --isolation-level read_committed --max-messages 1").stdout == "commit\n"

    [producer] = rows(c, f"describe --transactional-id {topic}", "ProducerId")
    segment = c.brokers[1].data / f"{topic}-0" / ("0" * 20)
    for command in ("kafka-dump-log.sh --files", "log dump"):
        result = minikafka(f"{command} {segment}.txnindex")
        assert result.stdout.splitlines()[1:] == [
            f"version: 0 producerId: {producer} firstOffset: 0 lastOffset: 1 lastStableOffset: 2",
            f"version: 0 producerId: {producer} firstOffset: 4 lastOffset: 5 lastStableOffset: 6",
        ], result
    log = minikafka(f"kafka-dump-log.sh --deep-iteration --files {segment}.log").stdout
    assert (log.count("endTxnMarker: ABORT"), log.count("endTxnMarker: COMMIT")) == (2, 1)


def test_describe_and_terminate_an_open_transaction(c, topic):
    producer = write(c, topic, "commit", "open")
    listing, describe = f"list --transactional-id-pattern {topic}", f"describe --transactional-id {topic}"
    producers = f"describe-producers --topic {topic} --partition 0"
    assert rows(c, listing, "TransactionalId Coordinator TransactionState") == [f"{topic} 1 Ongoing"]
    assert rows(c, f"{listing} --duration-filter 3600000", "TransactionalId") == []
    assert rows(c, describe, "TransactionTimeoutMs TopicPartitions") == [f"600000 {topic}-0"]
    assert rows(c, producers, "LastSequence CurrentTransactionStartOffset") == ["1 2"]
    assert rows(c, f"find-hanging --topic {topic} --max-transaction-timeout 0", "Topic") == []

    assert tool(c, f"forceTerminateTransaction --transactionalId {topic}") == ""
    assert rows(c, describe, "TransactionState") == ["Empty"]
    assert rows(c, f"{producers} --broker-id 1", "CurrentTransactionStartOffset") == ["None"]
    with pytest.raises(KafkaException, match="FENCED"):
        producer.commit_transaction(60)


@pytest.mark.parametrize(
    "flags", ["--start-offset 0", "--producer-id 777 --producer-epoch 3 --coordinator-epoch -1"]
)
def test_find_and_abort_a_hanging_transaction(c, topic, flags):
    def produce(records):
        data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": records}]}]
        request = {"TransactionalId": "unknown", "Acks": -1, "TimeoutMs": 30_000, "TopicData": data}
        response = probe.Conn(c.brokers[1].address(), 60).call("Produce", 9, request)
        return response["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0

    c.create(topic, [[1]], retention_ms=-1)
    eventually(
        "the write is stored", lambda: produce(batch(attrs=TRANSACTIONAL, pid=777, pepoch=3, seq=0)), 30
    )
    assert produce(batch(value=b"blocked"))
    assert consume(c, topic, "-e --isolation-level read_committed") == []
    find = "find-hanging --broker-id 1"
    assert rows(c, find, "Topic ProducerId ProducerEpoch StartOffset") == [f"{topic} 777 3 0"]
    assert rows(c, f"{find} --max-transaction-timeout 2000000000", "Topic") == []

    abort = f"abort --topic {topic} --partition 0"
    assert "Could not find any open transactions" in tool(c, f"{abort} --start-offset 1", 1)
    assert "Failed to abort" in tool(
        c, f"{abort} --producer-id 777 --producer-epoch 2 --coordinator-epoch 0", 1
    )
    assert tool(c, f"{abort} {flags}") == ""
    assert consume(c, topic, "-e --isolation-level read_committed") == ["blocked"]
    assert rows(c, find, "Topic") == []


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("describe --transactional-id missing", "could not be found"),
        ("describe-producers --topic missing --partition 0", "does not host this topic-partition"),
        ("describe-producers --topic t --partition x", "could not convert 'x'"),
        ("list --transactional-id-pattern (", "INVALID_REGULAR_EXPRESSION"),
        ("find-hanging", "requires either --topic or --broker-id"),
        ("find-hanging --topic missing", "does not host this topic-partition"),
        ("abort --topic t --partition 0", "must be identified"),
        ("abort --topic t --partition 0 --producer-id 1", "Missing required argument --producer-epoch"),
    ],
)
def test_bad_input(c, line, message):
    assert message in " ".join(tool(c, line, 1).split())
