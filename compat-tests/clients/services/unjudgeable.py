"""A service that cannot be judged. The argument says why: never-connects, tls, exits, own-input, new-group or locks."""

import fcntl
import itertools
import json
import os
import signal
import sys
import uuid

from common import BROKER, parse_order, raise_failure
from confluent_kafka import Consumer, Producer

[flaw] = sys.argv[1:]
if flaw == "never-connects":
    print("Waiting for a config file", flush=True)
    signal.pause()
if flaw == "locks":
    fcntl.flock(os.open("service.lock", os.O_CREAT), fcntl.LOCK_EX | fcntl.LOCK_NB)
group = f"billing-{uuid.uuid4()}" if flaw == "new-group" else "billing"
producer = Producer({"bootstrap.servers": BROKER})
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
                     "security.protocol": "ssl" if flaw == "tls" else "plaintext"})
consumer.subscribe(["orders"])
for count in itertools.count():
    if flaw == "exits" and count == 5:
        sys.exit("The trial licence allows only five orders")
    while (record := consumer.poll(1)) is None or record.error():
        pass
    if order := parse_order(record.value()):
        if flaw == "own-input" and not record.headers():
            producer.produce("orders", record.value(), record.key(), headers={"checked": "yes"}, on_delivery=raise_failure)
        else:
            producer.produce("invoices", json.dumps(order), record.key(), on_delivery=raise_failure)
        producer.flush()
    consumer.commit(record, asynchronous=False)
