"""At least once: a share consumer accepts a batch after its delivery, and otherwise releases it."""

import os

from confluent_kafka import AcknowledgeType, Message, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType


def deliver(records: list[Message]) -> bool:
    errors = []
    for record in records:
        producer.produce(
            "out", record.value(), record.key(), on_delivery=lambda error, _: errors.append(error)
        )
    producer.flush()
    return not any(errors)


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
# Where a share group starts is a setting of the group, not of its members.
earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
resource = ConfigResource(ResourceType.GROUP, "billing", incremental_configs=[earliest])
admin = AdminClient({"bootstrap.servers": servers})
admin.incremental_alter_configs([resource])[resource].result()

group = {"group.id": "billing", "share.acknowledgement.mode": "explicit"}
consumer = ShareConsumer({"bootstrap.servers": servers, **group})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer.subscribe(["in"])
while True:
    records = [record for record in consumer.poll(0.1) if not record.error()]
    outcome = AcknowledgeType.ACCEPT if deliver(records) else AcknowledgeType.RELEASE
    for record in records:
        consumer.acknowledge(record, outcome)
    if records:
        consumer.commit_sync()
