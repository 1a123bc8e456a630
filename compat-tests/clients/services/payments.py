"""Consumers that charge each order over HTTP, and store it in PostgreSQL. The argument chooses one.

Correct: `inbox` takes five steps with prepared statements, `pipeline` sends its statements without waiting for responses, `copy` loads each
order into a temporary table with COPY, and `chatty` logs in at its start, sends heartbeats, and has a step that only its first order takes.
With a bug: `new-keys` has a new idempotency key for each attempt and no transaction, `seen-first` marks an order before it stores it,
and `ignores-status` takes any response for a success."""

import contextlib
import os
import sys
import threading
import time
import urllib.error
import uuid

import psycopg
from common import BROKER, parse_order, post
from confluent_kafka import Consumer

KIND = sys.argv[1]
SEEN = "SELECT 1 FROM seen WHERE id = %(order)s"
MARK = "INSERT INTO seen VALUES (%(order)s)"
PAY = "INSERT INTO payments (order_id, cents) VALUES (%(order)s, %(cents)s)"
PAY_ONCE = "INSERT INTO payments (order_id, cents) SELECT %(order)s, %(cents)s WHERE NOT EXISTS (SELECT FROM seen WHERE id = %(order)s)"

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True, prepare_threshold=0)


def charge(order: dict[str, int]) -> None:
    key = str(uuid.uuid4() if KIND == "new-keys" else order["order"])
    with contextlib.suppress(*[urllib.error.HTTPError] if KIND == "ignores-status" else []):
        post("/charges", order, key)


def send_heartbeats() -> None:
    while True:
        time.sleep(1)
        with contextlib.suppress(OSError):
            post("/heartbeats", {"at": time.time()})


def handle(order: dict[str, int]) -> None:
    if KIND == "pipeline":
        charge(order)
        with database.pipeline(), database.transaction():
            database.execute(PAY_ONCE, order)
            database.execute(MARK + " ON CONFLICT DO NOTHING", order)
    elif KIND == "copy":
        charge(order)
        with database.transaction():
            database.execute("CREATE TEMPORARY TABLE staged (order_id integer, cents integer) ON COMMIT DROP", prepare=False)
            with database.cursor().copy("COPY staged FROM STDIN") as copy:
                copy.write_row([order["order"], order["cents"]])
            database.execute("MERGE INTO payments p USING staged s ON p.order_id = s.order_id "
                             "WHEN NOT MATCHED THEN INSERT (order_id, cents) VALUES (s.order_id, s.cents)")
    elif not database.execute(SEEN, order).fetchone():
        charge(order)
        with contextlib.nullcontext() if KIND in ("new-keys", "seen-first") else database.transaction():
            for statement in (MARK, PAY) if KIND == "seen-first" else (PAY, MARK):
                database.execute(statement, order)
            if KIND == "chatty" and order["order"] == 1:
                database.execute("INSERT INTO totals VALUES ('opened', 0)")


if KIND == "chatty":
    post("/login", {"client": "payments"})
    threading.Thread(target=send_heartbeats, daemon=True).start()
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "payments", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
while True:
    record = consumer.poll(0.1)
    if record is not None and not record.error():
        if parsed := parse_order(record.value()):
            handle(parsed)
        consumer.commit(record, asynchronous=False)
