"""Reads the batch headers that consumers hide."""

from clients import ask, codec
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


def stored(log, node=None):
    """The offsets of the records that a broker serves."""
    found, position = [], 0
    while True:
        partition = {"Partition": 0, "FetchOffset": position, "PartitionMaxBytes": 1 << 20}
        request = {"SessionEpoch": -1, "Topics": [{"Topic": log.name, "Partitions": [partition]}]}
        response = ask(node or log.broker, "Fetch", 12, request)["Responses"][0]["Partitions"][0]
        assert response["ErrorCode"] == 0
        if not response["Records"]:
            return found
        for batch in codec.batches(response["Records"]):
            found += [batch["base"] + record[0] for record in batch["records"]]
            position = batch["base"] + batch["lastOffsetDelta"] + 1
