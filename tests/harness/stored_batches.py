"""Reads the batch headers that consumers hide."""

from clients import codec
from cluster import eventually, probe


def producer_epochs(client, topic, partition):
    """Returns the producer epoch at each offset. `client` is any confluent-kafka client of the cluster."""

    def read():
        metadata = client.list_topics(topic, timeout=30)
        leader = metadata.brokers.get(metadata.topics[topic].partitions[partition].leader)
        if not leader:
            return None
        connection, epochs = probe.Conn((leader.host, leader.port), 30), []
        with connection.s:
            while True:
                wanted = [{"Partition": partition, "FetchOffset": len(epochs), "PartitionMaxBytes": 1 << 20}]
                body = {"MaxBytes": 1 << 20, "Topics": [{"Topic": topic, "Partitions": wanted}]}
                [found] = connection.call("Fetch", 12, body)["Responses"][0]["Partitions"]
                if found["ErrorCode"]:
                    return None
                epochs += [it["pepoch"] for it in codec.batches(found["Records"]) for _ in range(it["count"])]
                if len(epochs) >= found["HighWatermark"]:
                    return epochs

    return eventually("the leader serves the partition", read, 60)
