"""A first application with librdkafka or kafka-python, which prints all errors. rig/first_applications.py describes the input and the output."""

import logging
import os
import sys
from typing import Any

LIBRARY, ACTION, ADDRESS, TOPIC, *WORDS = sys.argv[1:]
SETTINGS: dict[str, Any] = {"bootstrap.servers": ADDRESS, **dict(word.split("=", 1) for word in WORDS)}
VALUE = bytes(int(os.environ.get("SIZE", "4")))
KEY = os.environ.get("KEY", "").encode() or None
NUMBERS = {name: int(os.environ[name.upper()]) for name in ("partition", "timestamp") if name.upper() in os.environ}
REPLICAS = int(os.environ.get("REPLICAS", "1"))


def handle() -> None:
    print("record", flush=True)
    sys.stdin.read()


def librdkafka() -> None:
    from confluent_kafka import Consumer, KafkaException, Producer
    from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[attr-defined]

    def delivered(error: Any, _record: Any) -> None:
        if error:
            raise KafkaException(error)

    if ACTION == "create":
        admin = AdminClient(SETTINGS)
        admin.create_topics([NewTopic(TOPIC, 1, REPLICAS)])[TOPIC].result()
    elif ACTION == "consume":
        consumer = Consumer(SETTINGS)
        consumer.subscribe([TOPIC])
        while (record := consumer.poll()).error():
            print(record.error(), flush=True)
        handle()
        if "COMMITS" in os.environ:
            for _ in range(int(os.environ["COMMITS"])):
                consumer.commit(asynchronous=False)
        else:
            consumer.commit(record, asynchronous=False)
    elif ACTION == "transact":
        producer = Producer(SETTINGS)
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce(TOPIC, VALUE)
        producer.flush()
        handle()
        producer.commit_transaction()
    else:
        producer = Producer(SETTINGS)
        for _ in range(int(os.environ.get("COUNT", "1"))):
            while "POLL" in os.environ and len(producer):
                producer.poll(0.1)
            producer.produce(TOPIC, VALUE, KEY, on_delivery=delivered, **NUMBERS)
        producer.flush()


def kafka_python() -> None:
    from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer
    from kafka.admin import NewTopic

    logging.basicConfig()
    settings = {key.replace(".", "_"): int(value) if value.isdigit() else value for key, value in SETTINGS.items()}
    if ACTION == "create":
        KafkaAdminClient(**settings).create_topics([NewTopic(TOPIC, 1, REPLICAS)])
    elif ACTION == "consume":
        consumer = KafkaConsumer(TOPIC, **settings)
        next(consumer)
        handle()
        consumer.commit()
    else:
        KafkaProducer(**settings).send(TOPIC, VALUE, KEY, partition=NUMBERS.get("partition"), timestamp_ms=NUMBERS.get("timestamp")).get()


def registry() -> None:
    from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

    SchemaRegistryClient({"url": ADDRESS}).register_schema(f"{TOPIC}-value", Schema('"long"', "AVRO"))


{"librdkafka": librdkafka, "kafka-python": kafka_python, "registry": registry}[LIBRARY]()
print("done", flush=True)
