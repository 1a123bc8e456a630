"""Charges each order, and stores the payment in PostgreSQL. A crash between two of its steps repeats the earlier ones."""

import json
import os
import urllib.request
import uuid

import psycopg  # type: ignore[import-not-found, unused-ignore]
from confluent_kafka import Consumer  # type: ignore[import-not-found, unused-ignore]

broker = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer({**broker, "group.id": "payments", "auto.offset.reset": "earliest", "enable.auto.commit": False})
database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)


def charge(order: dict[str, int], idempotency_key: str) -> None:
    headers = {"Content-Type": "application/json", "Idempotency-Key": idempotency_key}
    urllib.request.urlopen(urllib.request.Request(os.environ["PAYMENTS_URL"] + "/charges", json.dumps(order).encode(), headers)).close()


consumer.subscribe(["orders"])
while True:
    record = consumer.poll(0.1)
    if record is None or record.error():
        continue
    order = json.loads(record.value())
    if not database.execute("SELECT 1 FROM seen WHERE id = %(order)s", order).fetchone():
        charge(order, idempotency_key=str(uuid.uuid4()))
        database.execute("INSERT INTO payments VALUES (%(order)s, %(cents)s)", order)
        database.execute("INSERT INTO seen VALUES (%(order)s)", order)
    consumer.commit(record, asynchronous=False)
