"""At least once: FastStream commits after the handler, and reads a record again if the handler fails."""

import asyncio
import os

from faststream import AckPolicy, FastStream
from faststream.kafka import KafkaBroker

broker = KafkaBroker(os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(","), acks="all")


@broker.subscriber("in", group_id="billing", ack_policy=AckPolicy.NACK_ON_ERROR, auto_offset_reset="earliest")
async def relay(order: dict[str, str]) -> None:
    await broker.publish(order, "out")


asyncio.run(FastStream(broker).run())
