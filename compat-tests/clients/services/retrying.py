"""Gives each write three seconds. The argument says what it does after a write has failed.

With `waits` it is correct, and tries again after 30 seconds. With `drops`, the bug is that it goes on without an invoice that has timed out."""

import json
import sys
import time

from common import BROKER, parse_order
from confluent_kafka import Consumer, KafkaError, Message, Producer

[reaction] = sys.argv[1:]
producer = Producer({"bootstrap.servers": BROKER, "message.timeout.ms": 3000})
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})


def write(record: Message, invoice: str) -> KafkaError | None:
    errors: list[KafkaError | None] = []
    producer.produce("invoices", invoice, record.key(), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    return errors[0]


consumer.subscribe(["orders"])
while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    while (order := parse_order(record.value())) and (error := write(record, json.dumps(order))):
        print("Could not write an invoice:", error, flush=True)
        if reaction == "waits":
            time.sleep(30)
        elif error.code() != KafkaError.INVALID_RECORD:
            break
    consumer.commit(record, asynchronous=False)
