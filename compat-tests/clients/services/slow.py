"""Takes longer for order 5 than its max.poll.interval.ms allows, once. The first argument is the group protocol.

That is a bug, unless a second argument makes it pause its partitions and keep polling."""

import json
import sys
import time

from common import BROKER, parse_order, raise_failure
from confluent_kafka import Consumer, KafkaException, Producer

INTERVAL_SECONDS = 6

protocol, *pauses = sys.argv[1:]
session = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000} if protocol == "classic" else {}
producer = Producer({"bootstrap.servers": BROKER})
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "billing", "group.protocol": protocol, "auto.offset.reset": "earliest",
                     "enable.auto.commit": False, "max.poll.interval.ms": 1000 * INTERVAL_SECONDS, **session})
consumer.subscribe(["orders"])
has_waited = False
while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    if order := parse_order(record.value()):
        if order["order"] == 5 and not has_waited:
            has_waited, end = True, time.monotonic() + INTERVAL_SECONDS + 2
            if pauses:
                consumer.pause(consumer.assignment())
                while time.monotonic() < end:
                    consumer.poll(0.5)
                consumer.resume(consumer.assignment())
            else:
                time.sleep(INTERVAL_SECONDS + 2)
        producer.produce("invoices", json.dumps(order), record.key(), on_delivery=raise_failure)
        producer.flush()
    try:
        consumer.commit(record, asynchronous=False)
    except KafkaException as error:
        print("The group has rebalanced:", error, flush=True)
