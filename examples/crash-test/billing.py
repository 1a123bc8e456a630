"""Turns orders into invoices. It works as long as nothing goes wrong."""

import json
import os
import uuid
from datetime import UTC, datetime

from confluent_kafka import Consumer, KafkaError, Message, Producer  # type: ignore[import-not-found, unused-ignore]

broker = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer = Consumer({**broker, "group.id": "billing", "auto.offset.reset": "earliest"})
producer = Producer(broker)


def delivered(error: KafkaError | None, _: Message) -> None:
    if error:
        print("Could not write an invoice:", error)


consumer.subscribe(["orders"])
while True:
    producer.poll(0)
    record = consumer.poll(0.1)
    if record is None or record.error():
        continue
    order = json.loads(record.value())
    invoice = {"id": str(uuid.uuid4()), "created_at": datetime.now(UTC).isoformat(), "order": order["order"], "cents": order["cents"]}
    producer.produce("invoices", json.dumps(invoice), record.key(), on_delivery=delivered)
