"""Stores each order in PostgreSQL, and then publishes an event. A failure in between leaves a row without its event."""

import json
import os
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
    publish(json.dumps({"type": "created", "ref": ref}))


class Api(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        create_order(form["ref"][0])
        self.send_response(201)
        self.end_headers()


HTTPServer(("localhost", int(os.environ.get("PORT", "8080"))), Api).serve_forever()
