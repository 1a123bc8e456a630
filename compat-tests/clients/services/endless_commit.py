"""The bug: it retries a refused commit for ever, although only a poll would bring it back into its group."""

import json
import time

from common import BROKER, parse_order, raise_failure
from confluent_kafka import Consumer, KafkaException, Producer

producer = Producer({"bootstrap.servers": BROKER})
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    if order := parse_order(record.value()):
        producer.produce("invoices", json.dumps(order), record.key(), on_delivery=raise_failure)
        producer.flush()
    while True:
        try:
            consumer.commit(record, asynchronous=False)
            break
        except KafkaException as error:
            print("Retrying the commit:", error, flush=True)
            time.sleep(0.5)
