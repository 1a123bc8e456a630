"""A service that cannot be judged. The argument says why: never-connects, exits, own-input or new-group."""

import itertools
import json
import signal
import sys
import uuid

from common import BROKER, parse_order, raise_failure
from confluent_kafka import Consumer, Producer

[flaw] = sys.argv[1:]
if flaw == "never-connects":
    print("Waiting for a config file", flush=True)
    signal.pause()
group = f"billing-{uuid.uuid4()}" if flaw == "new-group" else "billing"
producer = Producer({"bootstrap.servers": BROKER})
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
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
