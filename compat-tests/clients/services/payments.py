"""Consumers that charge each order over HTTP, and store it in PostgreSQL. The argument chooses one.

Correct: `inbox` takes five steps with prepared statements, and `pipeline` sends its statements without waiting for responses.
With a bug: `new-keys` has a new idempotency key for each attempt and no transaction, `seen-first` marks an order before it stores it,
and `ignores-status` takes any response for a success."""

import contextlib
import json
import os
import sys
import urllib.error
import urllib.request
import uuid

import psycopg
from common import BROKER, parse_order
from confluent_kafka import Consumer

KIND = sys.argv[1]
SEEN = "SELECT 1 FROM seen WHERE id = %(order)s"
MARK = "INSERT INTO seen VALUES (%(order)s)"
PAY = "INSERT INTO payments (order_id, cents) VALUES (%(order)s, %(cents)s)"
PAY_ONCE = "INSERT INTO payments (order_id, cents) SELECT %(order)s, %(cents)s WHERE NOT EXISTS (SELECT FROM seen WHERE id = %(order)s)"

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True, prepare_threshold=0)


def charge(order: dict[str, int]) -> None:
    key = str(uuid.uuid4() if KIND == "new-keys" else order["order"])
    headers = {"Content-Type": "application/json", "Idempotency-Key": key, "Authorization": "Bearer do-not-show"}
    request = urllib.request.Request(os.environ["PAYMENTS_URL"] + "/charges", json.dumps(order).encode(), headers)
    with contextlib.suppress(*[urllib.error.HTTPError] if KIND == "ignores-status" else []):
        urllib.request.urlopen(request).close()


def handle(order: dict[str, int]) -> None:
    if KIND == "pipeline":
        charge(order)
        with database.pipeline(), database.transaction():
            database.execute(PAY_ONCE, order)
            database.execute(MARK + " ON CONFLICT DO NOTHING", order)
    elif not database.execute(SEEN, order).fetchone():
        charge(order)
        with contextlib.nullcontext() if KIND in ("new-keys", "seen-first") else database.transaction():
            for statement in (MARK, PAY) if KIND == "seen-first" else (PAY, MARK):
                database.execute(statement, order)


consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "payments", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
while True:
    record = consumer.poll(0.1)
    if record is not None and not record.error():
        if parsed := parse_order(record.value()):
            handle(parsed)
        consumer.commit(record, asynchronous=False)
