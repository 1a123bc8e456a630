"""Producers that take orders over HTTP, with a pool of connections to PostgreSQL. The argument chooses one.

Correct: `parks` keeps an event that the broker refuses in its table, and its events have only the id of their row.
`totals` adds to a total in the same transaction, inside a savepoint.
With a bug: `event-first` publishes before it commits, `forgets` deletes an event before it is acknowledged, `relay-dies` loses its
relay to the first error, `retries-commit` repeats a transaction whose commit has got no response, and `totals-later` adds to its total after the commit."""

import json
import os
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

import psycopg
from common import BROKER, raise_failure
from confluent_kafka import Producer
from psycopg_pool import ConnectionPool

KIND = sys.argv[1]
ADD = "INSERT INTO totals VALUES ('sales', 250) ON CONFLICT (name) DO UPDATE SET cents = totals.cents + 250"
pool = ConnectionPool(os.environ["DATABASE_URL"], min_size=2, open=True, check=ConnectionPool.check_connection, kwargs={"prepare_threshold": 0})
producer = Producer({"bootstrap.servers": BROKER})


def publish(event: str) -> None:
    producer.produce("orders", event, on_delivery=raise_failure)
    if KIND != "forgets":
        producer.flush()


def create_order(ref: str) -> None:
    with pool.connection() as database:
        number, token = database.execute("INSERT INTO orders (ref) VALUES (%s) RETURNING id, token", [ref]).fetchone()
        event = json.dumps({"order": str(token)} if KIND == "parks" else {"order": number, "ref": ref})
        if KIND == "event-first":
            publish(event)
        else:
            database.execute("INSERT INTO outbox (event) VALUES (%s)", [event])
        if KIND == "totals-later":
            database.commit()
        if KIND.startswith("totals"):
            with database.transaction():
                database.execute(ADD)


def relay_one() -> bool:
    with pool.connection() as database:
        row = database.execute("SELECT id, event FROM outbox WHERE NOT is_parked ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED").fetchone()
        if row:
            try:
                publish(row[1])
                database.execute("DELETE FROM outbox WHERE id = %s", [row[0]])
            except RuntimeError:
                if KIND != "parks":
                    raise
                database.execute("UPDATE outbox SET is_parked = true WHERE id = %s", [row[0]])
    return bool(row)


def relay() -> None:
    while True:
        try:
            if relay_one():
                continue
        except (psycopg.Error, RuntimeError) as error:
            if KIND == "relay-dies":
                raise
            print("The relay has failed:", error, flush=True)
        time.sleep(0.3)


class Api(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        ref = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())["ref"][0]
        try:
            create_order(ref)
        except psycopg.OperationalError:
            if KIND != "retries-commit":
                raise
            create_order(ref)
        self.send_response(201)
        self.end_headers()


if KIND != "event-first":
    threading.Thread(target=relay, daemon=True).start()
ThreadingHTTPServer(("localhost", int(os.environ["PORT"])), Api).serve_forever()
