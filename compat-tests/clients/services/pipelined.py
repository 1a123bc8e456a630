"""Sends invoices without waiting for each, and commits when all are acknowledged. The arguments are settings of the producer.

It keeps the order of a key only with enable.idempotence=true, and it is safe only with acks=all. It counts the orders in the topic metrics."""

import json
import sys

from common import BROKER, parse_order, raise_failure
from confluent_kafka import Consumer, Producer

producer = Producer({"bootstrap.servers": BROKER, **dict(argument.split("=") for argument in sys.argv[1:])})
metrics = Producer({"bootstrap.servers": BROKER, "acks": 0})
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
has_work = False
while True:
    record = consumer.poll(0.05)
    if record is not None and not record.error():
        has_work = True
        if order := parse_order(record.value()):
            producer.produce("invoices", json.dumps(order), record.key(), on_delivery=raise_failure)
            metrics.produce("metrics", "order")
    elif producer.flush(0) == 0 and has_work:
        consumer.commit(asynchronous=False)
        has_work = False
