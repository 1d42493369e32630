"""Mistakes: by default, FastStream commits without waiting for the handler, and writes with acks=1."""

import asyncio
import os

from faststream import FastStream
from faststream.kafka import KafkaBroker

broker = KafkaBroker(os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(","))


@broker.subscriber("in", group_id="billing")
async def relay(order: dict[str, str]) -> None:
    await broker.publish(order, "out")


asyncio.run(FastStream(broker).run())
