"""Records what Kafka 4.4 and its clients make of the batches in compressed_cases.py. Needs Java 25 and Maven.

    target/e2e-venv/bin/python tests/harness/record_compressed_batches.py

With HOST:PORT, it asks that broker instead, and prints the table without the batches.
"""

import multiprocessing
import os
import pathlib
import subprocess
import sys

import confluent_kafka

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / it) for it in ("e2e", "oracle/probe", "oracle/sequences", "compatibility")]
import kafka_cluster
import probe
from compressed_cases import cases
from waiting import eventually

RECORDED = TESTS.parent / "core/model/tests/data/compressed-batches.tsv"
COLUMNS = ("case", "error code", "Java", "librdkafka", "batch")
TOPIC = "compressed"
NOT_LED_YET = (3, 6)


def produce(connection, partition, batch):
    """The error code, in a list because `eventually` waits for a true value."""
    topics = [{"Name": TOPIC, "PartitionData": [{"Index": partition, "Records": batch}]}]
    request = {"TransactionalId": None, "Acks": -1, "TimeoutMs": 30_000, "TopicData": topics}
    code = connection.call("Produce", 8, request)["Responses"][0]["PartitionResponses"][0]["ErrorCode"]
    return None if code in NOT_LED_YET else [code]


def count_with_java(bootstrap, partitions):
    program = pathlib.Path(__file__).with_name("CountRecords.java")
    command = [*kafka_cluster.JAVA, program, bootstrap, TOPIC, *map(str, partitions)]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    return dict(zip(partitions, map(int, output.split()), strict=True))


def read_with_librdkafka(bootstrap, partition):
    """Exits with the number of records that the partition yields before its end or an error."""
    config = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0}
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "fetch.wait.max.ms": 10, **config})
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, partition, 0)])
    count = 0
    while (message := consumer.poll(5)) is not None and not message.error():
        count += 1
    os._exit(count)


def count_with_librdkafka(bootstrap, partition):
    """Reads in a process of its own, because some batches make librdkafka abort."""
    reader = multiprocessing.Process(target=read_with_librdkafka, args=(bootstrap, partition))
    reader.start()
    reader.join()
    return reader.exitcode


def table(address):
    """Writes each case to a partition of its own on the broker, whose id must be 1, and reads it back."""
    bootstrap = "{}:{}".format(*address)
    connection = probe.Conn(address, 60)
    assignments = [{"PartitionIndex": index, "BrokerIds": [1]} for index in range(len(cases()))]
    topic = {"Name": TOPIC, "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": assignments}
    # The records have a fixed date in the past.
    topic["Configs"] = [{"Name": "retention.ms", "Value": "-1"}]
    connection.call("CreateTopics", 7, {"Topics": [topic], "timeoutMs": 60_000})

    codes = [
        eventually("the partition is led", lambda it=it: produce(connection, it[0], it[1].batch), 60)[0]
        for it in enumerate(cases())
    ]
    java = count_with_java(bootstrap, [index for index, code in enumerate(codes) if code == 0])
    for index, case in enumerate(cases()):
        readers = ["-", "-"]
        if index in java:
            counts = (java[index], count_with_librdkafka(bootstrap, index))
            readers = ["reads" if count == case.records else "fails" for count in counts]
        yield (case.name, str(codes[index]), *readers, case.batch.hex())


def main():
    kafka_cluster.install()
    if len(sys.argv) > 1:
        host, port = sys.argv[1].split(":")
        for row in table((host, int(port))):
            print(*row[:-1], sep="\t")
        return

    with kafka_cluster.kafka_cluster({}) as brokers:
        rows = [COLUMNS, *table(dict(brokers)[1])]
    RECORDED.write_text("".join("\t".join(row) + "\n" for row in rows))


if __name__ == "__main__":
    main()
