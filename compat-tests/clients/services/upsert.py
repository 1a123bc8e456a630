"""Correct: upserts each order into a table, and waits for the database while it is away."""

import asyncio
import sqlite3

from aiokafka import AIOKafkaConsumer
from aiokafka.errors import CommitFailedError
from common import BROKER, parse_order

database = sqlite3.connect("service.db", isolation_level=None)


async def store(order: dict[str, int]) -> None:
    while True:
        try:
            database.execute("INSERT INTO payments VALUES (:order, :cents) ON CONFLICT (id) DO UPDATE SET cents = :cents", order)
            return
        except sqlite3.OperationalError as error:
            print("Waiting for the database:", error, flush=True)
            await asyncio.sleep(0.5)


async def main() -> None:
    async with AIOKafkaConsumer("orders", bootstrap_servers=BROKER, group_id="payments", auto_offset_reset="earliest", enable_auto_commit=False) as consumer:
        async for record in consumer:
            if order := parse_order(record.value):
                await store(order)
            try:
                await consumer.commit()
            except CommitFailedError as error:
                print("The group has rebalanced:", error, flush=True)


asyncio.run(main())
