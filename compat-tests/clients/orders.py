"""Writes and reads orders with Confluent's serializers for Avro. Arguments: the bootstrap server, the registry's URL, and a task.

`write ROUNDS` writes an order for each city in each round, and with `stream` it goes on until it is killed. `count` prints the orders of each city."""

import collections
import itertools
import json
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

SETTINGS = {"bootstrap.servers": sys.argv[1]}
REGISTRY = SchemaRegistryClient({"url": sys.argv[2]})
CONTEXT = SerializationContext("orders", MessageField.VALUE)
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "city", "type": "string"}, {"name": "cents", "type": "long"}]}
CITIES = ["Oslo", *(f"City {it}" for it in range(99))]


def write(rounds: int | None) -> None:
    producer = Producer(SETTINGS | {"enable.idempotence": True})
    serializer = AvroSerializer(REGISTRY, json.dumps(SCHEMA))
    for number, city in enumerate(itertools.islice(itertools.cycle(CITIES), rounds and rounds * len(CITIES))):
        producer.produce("orders", serializer({"city": city, "cents": 1250}, CONTEXT), f"order-{number}")
        if rounds is None:
            producer.poll(0)
            time.sleep(0.01)
    assert producer.flush(60) == 0


def count() -> None:
    consumer = Consumer(SETTINGS | {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True})
    partitions = consumer.list_topics("orders", 60).topics["orders"].partitions
    consumer.assign([TopicPartition("orders", it, OFFSET_BEGINNING) for it in partitions])
    deserializer = AvroDeserializer(REGISTRY)
    counts: collections.Counter[str] = collections.Counter()
    ended = set()
    while len(ended) < len(partitions):
        message = consumer.poll(60)
        assert message is not None
        if message.error():
            ended.add(message.partition())
        else:
            counts[deserializer(message.value(), CONTEXT)["city"]] += 1
    print(json.dumps(counts))


if sys.argv[3] == "count":
    count()
else:
    write(int(sys.argv[4]) if sys.argv[3] == "write" else None)
