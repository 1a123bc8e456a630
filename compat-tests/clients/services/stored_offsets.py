"""Correct: a member of a KIP-848 group that commits automatically, but only the offsets of orders whose invoices are stored."""

import json
import signal
import threading

from common import BROKER, parse_order, raise_failure
from confluent_kafka import Consumer, Producer

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
producer = Producer({"bootstrap.servers": BROKER, "enable.idempotence": True})
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "billing", "group.protocol": "consumer", "auto.offset.reset": "earliest",
                     "enable.auto.offset.store": False})
consumer.subscribe(["orders"])
try:
    while not stopping.is_set():
        record = consumer.poll(0.5)
        if record is None or record.error():
            continue
        if order := parse_order(record.value()):
            producer.produce("invoices", json.dumps(order), record.key(), on_delivery=raise_failure)
            producer.flush()
        consumer.store_offsets(record)
finally:
    consumer.close()
