"""The bug: it marks an order as seen before its invoice is stored, so it skips the order when it reads it again."""

import json
import sqlite3

from common import BROKER, parse_order
from kafka import KafkaConsumer, KafkaProducer

database = sqlite3.connect("service.db", isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS seen (id INTEGER PRIMARY KEY)")
consumer = KafkaConsumer("orders", bootstrap_servers=BROKER, group_id="billing", auto_offset_reset="earliest", enable_auto_commit=False)
# Without the metadata, kafka-python 3.0 joins twice, and hangs if a poll times out during the second join.
consumer.partitions_for_topic("orders")
producer = KafkaProducer(bootstrap_servers=BROKER, acks="all")
while True:
    records = [record for batch in consumer.poll(timeout_ms=1000).values() for record in batch]
    for record in records:
        order = parse_order(record.value)
        if order and database.execute("INSERT OR IGNORE INTO seen VALUES (:order)", order).rowcount:
            producer.send("invoices", json.dumps(order).encode(), record.key).get()
    if records:
        consumer.commit()
