"""Writes or reads the records of checks/development/readable_seed.py with the serializers of confluent-kafka.

Arguments: the broker, the registry, and to write, the command of Rewrite.java. The topics java-* get each record as Java writes it."""

import base64
import datetime
import decimal
import json
import random
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory

BROKER, URL, *JAVA = sys.argv[1:]
REGISTRY = SchemaRegistryClient({"url": URL})
RECORDS = 300
TOPICS = ["avro", "protobuf", "json", "json-dumps", "java-avro", "java-protobuf", "java-json"]
RANDOM = random.Random(1)

ADDRESS = json.dumps({"type": "record", "name": "shop.Address", "fields": [{"name": "city", "type": "string"}]})
AVRO_FIELDS: dict[str, Any] = {
    "id": "long", "email": ["null", "string"], "name": "string", "address": "shop.Address", "ratio": "double", "weight": "float",
    "counts": {"type": "map", "values": "long"}, "either": ["null", "long", "string", "double", {"type": "array", "items": "shop.Address"}],
    "price": {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}, "day": {"type": "int", "logicalType": "date"},
    "at": {"type": "long", "logicalType": "timestamp-micros"}, "uuid": {"type": "string", "logicalType": "uuid"}, "raw": "bytes",
    "state": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}}
ADDRESS_PROTO = 'syntax = "proto3"; package shop; message Address { string city = 1; }'
ORDER_PROTO = """syntax = "proto3"; package shop; import "address.proto"; import "google/protobuf/timestamp.proto";
message Other {}
message Order {
  message Key { sint64 id = 1; }
  enum State { NEW = 0; PAID = 1; }
  int64 id = 1; optional string email = 2; string name = 3; Address address = 4; double ratio = 5; float weight = 6;
  map<string, int64> counts = 7; oneof either { fixed64 number = 9; string text = 8; } google.protobuf.Timestamp at = 10; bytes raw = 11;
  repeated int32 box_sizes = 12; State state = 13; %s
}"""
ADDRESS_JSON = json.dumps({"type": "object", "properties": {"city": {"type": "string"}}})
JSON_PROPERTIES = {"id": {"type": "integer"}, "email": {"type": ["string", "null"], "pattern": "^[a-z0-9]+@"}, "name": {"type": "string"},
                   "address": {"$ref": "address.json"}, "ratio": {"type": "number"}, "counts": {"type": "object"}}


def long() -> int:
    return RANDOM.choice([0, -1, 2**53 + 1, 10**17, 2**63 - 1, -2**63, RANDOM.getrandbits(63), RANDOM.getrandbits(20)])


def common(number: int) -> dict[str, Any]:
    return {"id": long(), "email": f"user{number}@corp.example" if number % 10 else None, "address": {"city": RANDOM.choice(["Oslo", "Tromsø", "東京"])},
            "name": RANDOM.choice(["Zoë", "", 'a "b" \\ c\n', "Łukasz 😀", "\x1b\x7f\x85", "12"]),
            "ratio": RANDOM.choice([0.0, 1.0, 0.1, 1e-7, 1e22, RANDOM.random()]),
            "counts": {key: long() for key in RANDOM.sample(["a", "ü", "", "long"], number % 4)}}


def instant() -> datetime.datetime:
    return datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC) + datetime.timedelta(microseconds=RANDOM.getrandbits(48))


def avro_record(number: int) -> dict[str, Any]:
    return {**common(number), "weight": RANDOM.choice([RANDOM.random(), -0.0, float("nan"), float("inf")]), "day": instant().date(), "at": instant(),
            "either": RANDOM.choice([None, long(), "9007199254740993", 2.5, [{"city": "Oslo"}]]), "uuid": uuid.UUID(int=RANDOM.getrandbits(128)),
            "price": decimal.Decimal(RANDOM.choice([0, 1250, -RANDOM.getrandbits(16), RANDOM.getrandbits(80)])).scaleb(-2), "raw": RANDOM.randbytes(number % 5),
            "state": RANDOM.choice(["NEW", "PAID"]), "note": "new"}


def protobuf_record(number: int) -> dict[str, Any]:
    return {**common(number), "weight": RANDOM.choice([RANDOM.random(), 0, "NaN", "-Infinity"]), "at": instant().isoformat(), "state": number % 2,
            **RANDOM.choice([{}, {"number": 2**64 - 1}, {"text": ""}]), "raw": base64.b64encode(RANDOM.randbytes(number % 5)).decode(),
            "box_sizes": [-1, 300][:number % 3], "note": "new"}


def descriptors(is_new: bool) -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "address.proto").write_text(ADDRESS_PROTO)
        Path(directory, "order.proto").write_text(ORDER_PROTO % ("string note = 14;" if is_new else ""))
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "-oset", "order.proto"], cwd=directory, check=True)
        return Path(directory, "set").read_bytes()


def order_class(files: bytes) -> Any:
    return message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(files).file)["shop.Order"]


def writer(topic: str, is_new: bool, settings: dict[str, Any]) -> tuple[Callable[[int, SerializationContext], bytes], str]:
    """Also returns the schema for Java."""
    if topic == "protobuf":
        order = order_class(files := descriptors(is_new))
        serializer = ProtobufSerializer(order, REGISTRY, settings)
        return (lambda number, context: serializer(json_format.ParseDict(protobuf_record(number), order(), ignore_unknown_fields=True), context),
                base64.b64encode(files).decode())
    if topic == "avro":
        fields = [{"name": name, "type": kind} for name, kind in AVRO_FIELDS.items()] + [{"name": "note", "type": "string", "default": ""}] * is_new
        text = json.dumps({"type": "record", "name": "shop.Order", "fields": fields})
        serializer = AvroSerializer(REGISTRY, Schema(text, "AVRO", [SchemaReference("shop.Address", "address-avro", 1)]), conf=settings)
        return lambda number, context: serializer(avro_record(number), context), f"[{ADDRESS},{text}]"
    text = json.dumps({"title": "Order", "description": f"new: {is_new}", "type": "object", "properties": JSON_PROPERTIES})
    # Earlier releases of confluent-kafka call json.dumps with its defaults.
    serializer = JSONSerializer(Schema(text, "JSON", [SchemaReference("address.json", "address-json", 1)]), REGISTRY, conf=settings,
                                json_encode=json.dumps if topic == "json-dumps" else None)
    return lambda number, context: serializer({**common(number), **({"unlisted": [1, {}]} if number % 7 == 0 else {})}, context), ""


def write() -> None:
    REGISTRY.register_schema("address-avro", Schema(ADDRESS, "AVRO"))
    REGISTRY.register_schema("address-json", Schema(ADDRESS_JSON, "JSON"))
    producer = Producer({"bootstrap.servers": BROKER})
    key_class = order_class(descriptors(False)).Key
    keys = {"avro": (AvroSerializer(REGISTRY, '"string"'), str), "protobuf": (ProtobufSerializer(key_class, REGISTRY), lambda it: key_class(id=-it))}
    with subprocess.Popen(JAVA, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as java:
        assert java.stdin and java.stdout
        for topic in TOPICS[:4]:
            writers = [writer(topic, False, {}), writer(topic, True, {}), writer(topic, True, {"schema.id.serializer": header_schema_id_serializer})]
            for number in range(RECORDS):
                serialize, schema = writers[3 * number // RECORDS]
                context = SerializationContext(topic, MessageField.VALUE, [])
                value = serialize(number, context)
                key = keys[topic][0](keys[topic][1](number), SerializationContext(topic, MessageField.KEY)) if topic in keys else str(number)
                producer.produce(topic, value, key, headers=context.headers)
                if f"java-{topic}" in TOPICS:
                    # After the id, two bytes name the second message.
                    start = 0 if context.headers else 7 if topic == "protobuf" else 5
                    print(topic, schema, base64.b64encode(value[start:]).decode(), sep="\t", file=java.stdin, flush=True)
                    producer.produce(f"java-{topic}", value[:start] + base64.b64decode(java.stdout.readline()), key, headers=context.headers)
    assert producer.flush(60) == 0 and java.returncode == 0


def read() -> None:
    orders = ProtobufDeserializer(order_class(descriptors(True)), {}, REGISTRY)
    documents = JSONDeserializer(None, schema_registry_client=REGISTRY)
    readers = {"avro": AvroDeserializer(REGISTRY), "protobuf": lambda *arguments: json_format.MessageToDict(orders(*arguments))}
    with Consumer({"bootstrap.servers": BROKER, "group.id": "python", "enable.auto.commit": False}) as consumer:
        for topic in TOPICS:
            consumer.assign([TopicPartition(topic, 0, 0)])
            for record in consumer.consume(RECORDS, 60):
                value = readers.get(topic.removeprefix("java-"), documents)(record.value(), SerializationContext(topic, MessageField.VALUE, record.headers()))
                print(json.dumps({"topic": topic, **value}, default=str))


write() if JAVA else read()
