"""Consumers that charge and ship each order over HTTP, and have no database. The argument chooses one.

`no-keys` sends no idempotency keys, and `one-key` sends the same one for all orders.
With a bug: `drops-shipments` goes on when its second call fails, and `wrong-token` charges another card after a restart."""

import contextlib
import os
import sys
from pathlib import Path

from common import BROKER, parse_order, post
from confluent_kafka import Consumer

KIND = sys.argv[1]
started = Path(os.environ["TMPDIR"], "started")
token = f"do-not-show-{KIND == 'wrong-token' and started.exists()}"
started.touch()

consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "calls", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
while True:
    record = consumer.poll(0.1)
    if record is not None and not record.error():
        if order := parse_order(record.value()):
            key = {"no-keys": "", "one-key": "shop"}.get(KIND, str(order["order"]))
            post("/charges", {**order, "token": token}, key)
            with contextlib.suppress(*[OSError] if KIND == "drops-shipments" else []):
                post("/shipments", order, key)
        consumer.commit(record, asynchronous=False)
