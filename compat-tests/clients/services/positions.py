"""Correct: has no group, and keeps its offsets in PostgreSQL, in the transaction of each payment. It uses the pool of asyncpg."""

import asyncio
import os

import asyncpg
from aiokafka import AIOKafkaConsumer, TopicPartition
from common import BROKER, parse_order

ADVANCE = "INSERT INTO positions VALUES ($1, $2) ON CONFLICT (partition) DO UPDATE SET next_offset = $2"


async def main() -> None:
    pool = await asyncpg.create_pool(os.environ["DATABASE_URL"], min_size=2)
    async with AIOKafkaConsumer(bootstrap_servers=BROKER, auto_offset_reset="earliest") as consumer:
        consumer.assign([TopicPartition("orders", number) for number in range(3)])
        for partition, offset in await pool.fetch("SELECT * FROM positions"):
            consumer.seek(TopicPartition("orders", partition), offset)
        async for record in consumer:
            async with pool.acquire() as database, database.transaction():
                if order := parse_order(record.value):
                    await database.execute("INSERT INTO payments (order_id, cents) VALUES ($1, $2)", order["order"], order["cents"])
                await database.execute(ADVANCE, record.partition, record.offset + 1)


asyncio.run(main())
