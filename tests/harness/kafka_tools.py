"""Runs Apache Kafka's own command-line tools."""

import programs
from cluster import ROOT
from runner import run_program

TOOLS = {
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
    "kafka-verifiable-producer.sh": "org.apache.kafka.tools.VerifiableProducer",
    "kafka-producer-perf-test.sh": "org.apache.kafka.tools.ProducerPerformance",
    "kafka-cluster.sh": "org.apache.kafka.tools.ClusterTool",
    "kafka-features.sh": "org.apache.kafka.tools.FeatureCommand",
    "kafka-get-offsets.sh": "org.apache.kafka.tools.GetOffsetShell",
    "kafka-console-consumer.sh": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-reassign-partitions.sh": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "kafka-broker-api-versions.sh": "org.apache.kafka.tools.BrokerApiVersionsCommand",
}


def install():
    return programs.maven_jars(ROOT / "tests/kafka-tools/pom.xml", ROOT / "target/kafka-tools")


def tool(name, *words, timeout=90):
    return run_program(
        "java", *programs.JVM, "-cp", install(), TOOLS[name], *words, timeout=timeout, code=None
    )
