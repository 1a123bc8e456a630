"""Correct: writes each invoice and its order's offset in one transaction. An argument gives all instances the same transactional id."""

import json
import os
import sys

from common import BROKER, parse_order
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

producer = Producer({"bootstrap.servers": BROKER, "transactional.id": sys.argv[1] if sys.argv[1:] else f"billing-{os.environ['OTTLA_INSTANCE']}"})
producer.init_transactions()
consumer = Consumer({"bootstrap.servers": BROKER, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
consumer.subscribe(["orders"])
while True:
    record = consumer.poll(1)
    if record is None or record.error():
        continue
    producer.begin_transaction()
    try:
        if order := parse_order(record.value()):
            producer.produce("invoices", json.dumps(order), record.key())
        producer.send_offsets_to_transaction([TopicPartition("orders", record.partition(), record.offset() + 1)], consumer.consumer_group_metadata())
        producer.commit_transaction()
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        print("Aborting:", error, flush=True)
        producer.abort_transaction()
        consumer.seek(TopicPartition("orders", record.partition(), record.offset()))
