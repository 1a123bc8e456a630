"""Turns orders into invoices, in batches. One instance never loses an order, but a rebalance does."""

import json
import os
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition  # type: ignore[import-not-found, unused-ignore]

BATCH_SECONDS = 2

broker = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer({**broker, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(broker)
batch: list[Message] = []


def delivered(error: KafkaError | None, _: Message) -> None:
    if error:
        raise KafkaException(error)


def write_batch() -> None:
    for record in batch:
        try:
            order = json.loads(record.value())
            invoice = {"order": order["order"], "cents": order["cents"]}
        except (ValueError, KeyError, TypeError):
            producer.produce("bad-orders", record.value(), record.key(), on_delivery=delivered)
        else:
            producer.produce("invoices", json.dumps(invoice), record.key(), on_delivery=delivered)
    producer.flush()
    batch.clear()


def on_revoke(consumer: Consumer, partitions: list[TopicPartition]) -> None:
    if batch:
        if "--fixed" in sys.argv:
            write_batch()
        else:
            # The bug: the commit covers these orders, so the next owner of their partitions skips them.
            batch.clear()
        consumer.commit(asynchronous=False)


consumer.subscribe(["orders"], on_revoke=on_revoke)
due = 0.0
while True:
    record = consumer.poll(0.1)
    if record is not None and not record.error():
        if not batch:
            due = time.monotonic() + BATCH_SECONDS
        batch.append(record)
    if batch and time.monotonic() >= due:
        write_batch()
        consumer.commit(asynchronous=False)
