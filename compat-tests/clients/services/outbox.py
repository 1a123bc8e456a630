"""Correct: stores each invoice in an outbox table, commits, and sends the invoice three seconds later."""

import json
import sqlite3
import time

from common import BROKER, parse_order
from kafka import KafkaConsumer, KafkaProducer

DELAY_SECONDS = 3

database = sqlite3.connect("service.db", isolation_level=None)
database.execute("CREATE TABLE IF NOT EXISTS outbox (id INTEGER PRIMARY KEY, key BLOB, value TEXT, due REAL, sent INTEGER DEFAULT 0)")
consumer = KafkaConsumer("orders", bootstrap_servers=BROKER, group_id="billing", auto_offset_reset="earliest", enable_auto_commit=False)
# Without the metadata, kafka-python 3.0 joins twice, and hangs if a poll times out during the second join.
consumer.partitions_for_topic("orders")
producer = KafkaProducer(bootstrap_servers=BROKER, acks="all")
while True:
    records = [record for batch in consumer.poll(timeout_ms=200).values() for record in batch]
    for record in records:
        if order := parse_order(record.value):
            row = (order["order"], record.key, json.dumps(order), time.time() + DELAY_SECONDS)
            database.execute("INSERT OR IGNORE INTO outbox (id, key, value, due) VALUES (?, ?, ?, ?)", row)
    if records:
        consumer.commit()
    for number, key, value in database.execute("SELECT id, key, value FROM outbox WHERE NOT sent AND due < ?", [time.time()]).fetchall():
        producer.send("invoices", value.encode(), key).get()
        database.execute("UPDATE outbox SET sent = 1 WHERE id = ?", [number])
