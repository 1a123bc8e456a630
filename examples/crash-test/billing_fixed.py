"""Turns orders into invoices, and commits an order only after its invoice is stored."""

import json
import os
import uuid
from datetime import UTC, datetime

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer  # type: ignore[import-not-found, unused-ignore]

broker = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer({**broker, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer(broker)


def delivered(error: KafkaError | None, _: Message) -> None:
    if error:
        # This ends the service before the commit, so it reads the order again after its restart.
        raise KafkaException(error)


consumer.subscribe(["orders"])
while True:
    record = consumer.poll(0.1)
    if record is None or record.error():
        continue
    try:
        order = json.loads(record.value())
        invoice = {"id": str(uuid.uuid4()), "created_at": datetime.now(UTC).isoformat(), "order": order["order"], "cents": order["cents"]}
    except (ValueError, KeyError, TypeError):
        producer.produce("bad-orders", record.value(), record.key(), on_delivery=delivered)
    else:
        producer.produce("invoices", json.dumps(invoice), record.key(), on_delivery=delivered)
    producer.flush()
    consumer.commit(record, asynchronous=False)
