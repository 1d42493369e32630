"""Mistake: after a failed write, stop() auto-commits the record that was being processed."""

import asyncio
import os

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer


async def main() -> None:
    servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
    consumer = AIOKafkaConsumer(
        "in", bootstrap_servers=servers, group_id="billing", auto_offset_reset="earliest"
    )
    producer = AIOKafkaProducer(bootstrap_servers=servers, acks="all")
    await producer.start()
    await consumer.start()
    try:
        async for record in consumer:
            await producer.send_and_wait("out", record.value, record.key)
    finally:
        await consumer.stop()
        await producer.stop()


asyncio.run(main())
