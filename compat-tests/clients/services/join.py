"""Joins each order with its shipment. The argument says where a record waits for its partner.

With `table` and `uncommitted` it is correct. With `memory`, the bug is that it commits records that it has only in memory."""

import json
import sqlite3
import sys

from common import BROKER, parse_order, raise_failure
from confluent_kafka import Consumer, Producer, TopicPartition

[store] = sys.argv[1:]
database = sqlite3.connect("service.db" if store == "table" else ":memory:", isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS halves (id, topic, cents, PRIMARY KEY (id, topic))")
producer = Producer({"bootstrap.servers": BROKER})
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "join", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders", "shipments"])
# The offset of each record that waits, by its order, and the next offset of each partition.
waiting: dict[int, TopicPartition] = {}
positions: dict[tuple[str, int], int] = {}
while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    positions[record.topic(), record.partition()] = record.offset() + 1
    if half := parse_order(record.value()):
        database.execute("INSERT OR IGNORE INTO halves VALUES (?, ?, ?)", [half["order"], record.topic(), half["cents"]])
        cents = dict(database.execute("SELECT topic, cents FROM halves WHERE id = ?", [half["order"]]))
        if len(cents) == 2:
            producer.produce("invoices", json.dumps({"order": half["order"], **cents}), record.key(), on_delivery=raise_failure)
            producer.flush()
            waiting.pop(half["order"], None)
        elif store == "uncommitted":
            waiting[half["order"]] = TopicPartition(record.topic(), record.partition(), record.offset())
    offsets = dict(positions)
    for place in waiting.values():
        offsets[place.topic, place.partition] = min(offsets[place.topic, place.partition], place.offset)
    consumer.commit(offsets=[TopicPartition(*partition, offset) for partition, offset in offsets.items()], asynchronous=False)
