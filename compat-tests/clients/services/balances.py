"""Keeps each customer's total in a table and in a cache. The first argument is the kind of group.

It is correct without a second argument. With keeps-cache, the bug is that it trusts its cache when a partition comes back from another
instance. With overwrites, the bug is that a zombie replaces a newer total with its own."""

import os
import sqlite3
import sys

from common import BROKER, parse_order
from confluent_kafka import Consumer, KafkaException

kind, *flaws = sys.argv[1:]
settings = {
    "cooperative": {"partition.assignment.strategy": "cooperative-sticky"},
    "kip-848": {"group.protocol": "consumer"},
    "static": {"group.instance.id": f"balances-{os.environ['OTTLA_INSTANCE']}"},
}[kind]
database = sqlite3.connect("service.db", timeout=60, isolation_level=None)
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "balances", "auto.offset.reset": "earliest", "enable.auto.commit": False, **settings})
cache: dict[bytes, tuple[int, int]] = {}
consumer.subscribe(["orders"], on_assign=lambda *_: None if "keeps-cache" in flaws else cache.clear())
condition = "" if "overwrites" in flaws else "WHERE excluded.position > position"
while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    if order := parse_order(record.value()):
        key = record.key()
        total, position = cache.get(key) or database.execute("SELECT cents, position FROM payments WHERE id = ?", [key.decode()]).fetchone() or (0, -1)
        if record.offset() > position:
            cache[key] = (total + order["cents"], record.offset())
            database.execute(f"INSERT INTO payments VALUES (?, ?, ?) ON CONFLICT (id) DO UPDATE SET cents = excluded.cents, position = excluded.position {condition}",
                             [key.decode(), *cache[key]])
    try:
        consumer.commit(record, asynchronous=False)
    except KafkaException as error:
        print("The group has rebalanced:", error, flush=True)
