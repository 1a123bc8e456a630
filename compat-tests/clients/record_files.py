"""Writes and reads records for the check `record-files`, with fastavro and Confluent's client. The first argument names a function."""

import base64
import datetime
import decimal
import json
import random
import sys
import uuid
from pathlib import Path

import fastavro
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext


def schema(scale=2, time="timestamp-millis"):
    price = {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": scale}
    place = {"type": "record", "name": "Place", "fields": [{"name": "city", "type": "string"}]}
    fields = {"price": price, "refund": ["null", price], "tax": {**price, "type": "fixed", "name": "Tax", "size": 6},
              "id": {"type": "string", "logicalType": "uuid"}, "at": {"type": "long", "logicalType": time},
              "note": ["null", "string", "bytes", "long", place], "weights": {"type": "map", "values": "double"}}
    return {"type": "record", "name": "shop.Sale", "fields": [{"name": name, "type": kind} for name, kind in fields.items()]}


def sales():
    """As bytes, the first prices are "2", "\\t3", and no digits at all."""
    dice = random.Random(1)
    for cents in [50, 2355, 999, 0, -1, *(dice.randrange(-20000, 20000) for _ in range(1995))]:
        price = decimal.Decimal(cents).scaleb(-2)
        yield {"price": price, "refund": dice.choice([None, price]), "tax": price, "id": uuid.UUID(bytes=dice.randbytes(16)),
               "at": datetime.datetime.fromtimestamp(dice.randrange(2**31), datetime.UTC),
               "note": dice.choice([None, "lämp\n😀", dice.randbytes(9), 2**60, {"city": "Oslo"}]), "weights": {"net": cents / 8, "gross": 1e10}}


def write_files():
    Path("sale.avsc").write_text(json.dumps(schema()))
    Path("finer.avsc").write_text(json.dumps(schema(4, "timestamp-micros")))
    for codec in ("null", "deflate", "snappy", "zstandard", "xz"):
        with open(f"{codec}.avro", "wb") as file:
            fastavro.writer(file, schema(), sales(), codec)


def records(address, topic):
    consumer = Consumer({"bootstrap.servers": address, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True,
                         "fetch.wait.max.ms": 10})
    for partition in sorted(consumer.list_topics(topic).topics[topic].partitions):
        consumer.assign([TopicPartition(topic, partition, 0)])
        while not (record := consumer.poll(60)).error():
            yield record
    consumer.close()


def has_sales(address, registry, *topics):
    deserialize = AvroDeserializer(SchemaRegistryClient({"url": registry}))
    for topic in topics:
        for record, sale in zip(records(address, topic), sales(), strict=True):
            found = deserialize(record.value(), SerializationContext(topic, MessageField.VALUE))
            assert found == sale, (topic, found, sale)


def write_samples(address):
    producer = Producer({"bootstrap.servers": address})
    texts = ["lämp 😀 <&>".encode(), b'{"a": 1.10, "b": "\\u00e4"}', b"", None, b"two\r\nlines\0", b'"]}']
    for topic, values in [("text", texts), ("binary", [*texts, bytes(range(256)), b"\0\0\0\0\1\xc3"])]:
        for at, value in enumerate(values):
            headers = [("a:b", value or b"x"), ("a:b", b""), *[("null", None)] * (topic == "binary")]
            producer.produce(topic, value, values[at - 1] or None, partition=at % 3, headers=headers * (at > 0))
    assert producer.flush(60) == 0


def print_in_base64(address, topic):
    for it in records(address, topic):
        headers = [{"key": name, "value": value} for name, value in it.headers() or []]
        record = {"topic": topic, "partition": it.partition(), "offset": it.offset(), "timestamp": it.timestamp()[1], "key": it.key(), "value": it.value()}
        print(json.dumps({**record, "headers": headers}, default=lambda data: base64.b64encode(data).decode()))


def are_equal(address, *topics):
    first, *others = ([(it.partition(), it.timestamp(), it.key(), it.value(), it.headers()) for it in records(address, topic)] for topic in topics)
    for topic, other in zip(topics[1:], others, strict=True):
        assert first and other == first, (topic, other, first)


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
