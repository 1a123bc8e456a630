"""Stores each order and its event in one transaction. A relay publishes the event, and deletes it only after that."""

import json
import logging
import os
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs

import psycopg  # type: ignore[import-not-found, unused-ignore]
from confluent_kafka import Producer  # type: ignore[import-not-found, unused-ignore]

DATABASE_URL = os.environ["DATABASE_URL"]
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})


def publish(event: str) -> None:
    errors = []
    producer.produce("orders", event, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors != [None]:
        raise RuntimeError(errors)


def create_order(ref: str) -> None:
    with psycopg.connect(DATABASE_URL) as database:
        database.execute("INSERT INTO orders (ref) VALUES (%s)", [ref])
        database.execute("INSERT INTO outbox (event) VALUES (%s)", [json.dumps({"type": "created", "ref": ref})])


def relay() -> None:
    while True:
        try:
            with psycopg.connect(DATABASE_URL, autocommit=True) as database:
                while True:
                    for number, event in database.execute("SELECT id, event FROM outbox ORDER BY id").fetchall():
                        publish(event)
                        database.execute("DELETE FROM outbox WHERE id = %s", [number])
                    time.sleep(0.1)
        except Exception:
            # The event is still in the outbox, so the next round publishes it.
            logging.getLogger("relay").exception("The relay has failed")
            time.sleep(0.5)


class Api(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        create_order(form["ref"][0])
        self.send_response(201)
        self.end_headers()


threading.Thread(target=relay, daemon=True).start()
HTTPServer(("localhost", int(os.environ.get("PORT", "8080"))), Api).serve_forever()
