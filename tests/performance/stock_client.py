"""How fast confluent-kafka writes to a cluster of ours: one JSON report on standard output, for `minikafka bench report`.

As in `minikafka bench`, nothing counts before every partition has deleted its oldest segment (docs/internals/decisions/0008)."""
import argparse, json, pathlib, statistics, sys, time

import confluent_kafka
from confluent_kafka.admin import AdminClient, NewTopic

sys.path[:0] = [str(pathlib.Path(__file__).parents[1] / it) for it in ("harness", "e2e")]
import cluster as lab  # noqa: E402

TOPIC, PARTITIONS, RECORD_BYTES = "load", range(6), 1024
SMALL = {"segment.bytes": "16777216", "retention.bytes": "16777216", "file.delete.delay.ms": "0", "min.insync.replicas": "2"}


def offsets(consumer):
    """First and last offset of every partition."""
    return [consumer.get_watermark_offsets(confluent_kafka.TopicPartition(TOPIC, p), timeout=10) for p in PARTITIONS]


def write(producer, seconds):
    """Writes as fast as the client takes records; how many, and the time until all have their verdict."""
    value, begun, count = b"x" * RECORD_BYTES, time.monotonic(), 0
    while time.monotonic() < begun + seconds:
        try:
            for _ in range(1000):
                producer.produce(TOPIC, value)
                count += 1
        except BufferError:
            producer.poll(0.005)
    left = producer.flush(60)
    assert left == 0, f"{left} records without a verdict"
    return count, time.monotonic() - begun


def main():
    asked = argparse.ArgumentParser(description=__doc__)
    asked.add_argument("--seconds", type=float, default=5)
    asked.add_argument("--repeat", type=int, default=5)
    asked = asked.parse_args()
    with lab.Cluster(timers={}, config={"log.retention.check.interval.ms": 200}) as cluster:
        servers = {"bootstrap.servers": cluster.bootstrap}
        topic = NewTopic(TOPIC, len(PARTITIONS), 3, config=SMALL)
        admin = AdminClient(servers)
        admin.create_topics([topic])[TOPIC].result(30)
        producer = confluent_kafka.Producer({**servers, "acks": "all"})
        consumer = confluent_kafka.Consumer({**servers, "group.id": "unused"})
        while not all(first > 0 for first, _ in offsets(consumer)):
            write(producer, 1)
        rates = []
        for _ in range(asked.repeat):
            before = sum(last for _, last in offsets(consumer))
            count, took = write(producer, asked.seconds)
            stored = sum(last for _, last in offsets(consumer)) - before
            assert stored == count, f"{count} records were sent, {stored} are stored"
            rates.append(count / took)
            print(f"{rates[-1]:.0f} records/s", file=sys.stderr)
        consumer.close()

    def spread(values):
        return {"median": statistics.median(values), "min": min(values), "max": max(values)}
    spreads = {"records_per_s": spread(rates), "mb_per_s": spread([rate * RECORD_BYTES / 1e6 for rate in rates])}
    print(json.dumps({"schema": 1, "bench": "stock-client", "client": f"confluent-kafka {confluent_kafka.__version__}", "record_bytes": RECORD_BYTES,
                      "repeat": asked.repeat, "seconds": asked.seconds, "spread": spreads}))


main()
