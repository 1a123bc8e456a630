"""Records with schemas for the check `view`, by Confluent's serializers.

`write SERVERS URL` gives a topic of each format records with the id in front and with the GUID in a header.
`read SERVERS URL TOPIC` prints the last record of a topic, as Confluent's deserializer reads it."""

import json
import sys
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

CUSTOMERS = [("Amara", "Lagos"), ("Jonas", "Tromsø"), ("Mei", "Taipei"), ("Inês", "Porto"), ("Ravi", "Pune"), ("Zoë", "Utrecht")]
JSON_SCHEMA = json.dumps({"title": "Review", "type": "object", "properties": {"customer": {"type": "string"}, "city": {"type": "string"}}})


def avro_schema(version: int) -> str:
    fields = [{"name": "customer", "type": "string"}, {"name": "city", "type": "string"},
              {"name": "grams", "type": "int" if version == 1 else "long", "default": 0},
              {"name": "status", "type": {"type": "enum", "name": "Status", "symbols": ["PACKED", "SENT", "DELIVERED"]}, "default": "PACKED"},
              {"name": "express", "type": "boolean", "default": False}]
    return json.dumps({"type": "record", "name": "Shipment", "namespace": "shop", "fields": fields[:3 + version]})


def protobuf_class() -> Any:
    """The second message of its file, so that records need message indexes."""
    fields = [{"name": name, "number": number, "type": "TYPE_STRING", "label": "LABEL_OPTIONAL"} for number, name in enumerate(["customer", "city"], 1)]
    file = {"name": "invoice.proto", "package": "shop", "syntax": "proto3", "messageType": [{"name": "Void"}, {"name": "Invoice", "field": fields}]}
    added = descriptor_pool.Default().AddSerializedFile(json_format.ParseDict(file, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    return message_factory.GetMessageClass(added.message_types_by_name["Invoice"])


def write(servers: str, registry: Any) -> None:
    producer = Producer({"bootstrap.servers": servers})
    invoice = protobuf_class()
    for version, conf in enumerate([{"schema.id.serializer": header_schema_id_serializer}, {}], 1):
        for number, (customer, city) in enumerate(CUSTOMERS, 10 * version):
            value = {"customer": customer, "city": city}
            shipment = {**value, "grams": number**3 % 2000 + 150, "status": ["PACKED", "SENT", "DELIVERED"][number % 3], "express": number % 4 == 1}
            for topic, serializer, record in [("shipments", AvroSerializer(registry, avro_schema(version), conf=conf), shipment),
                                              ("invoices", ProtobufSerializer(invoice, registry, conf), invoice(**value)),
                                              ("reviews", JSONSerializer(JSON_SCHEMA, registry, conf=conf), value)]:
                context = SerializationContext(topic, MessageField.VALUE, [])
                producer.produce(topic, serializer(record, context), f"order-{4700 + number}", headers=context.headers)
    producer.produce("mixed", json.dumps({"customer": "Zoë"}))
    producer.produce("mixed", b"\0\0\0\x03\xe7of another registry")
    assert producer.flush(30) == 0


def read(servers: str, registry: Any, topic: str) -> None:
    consumer = Consumer({"bootstrap.servers": servers, "group.id": "unused", "enable.auto.commit": False})
    _, end = consumer.get_watermark_offsets(TopicPartition(topic, 0))
    consumer.assign([TopicPartition(topic, 0, end - 1)])
    deserializer = {"shipments": AvroDeserializer(registry), "invoices": ProtobufDeserializer(protobuf_class(), schema_registry_client=registry),
                    "reviews": JSONDeserializer(JSON_SCHEMA, schema_registry_client=registry)}[topic]
    print(deserializer(consumer.poll(30).value(), SerializationContext(topic, MessageField.VALUE)))
    consumer.close()


client = SchemaRegistryClient({"url": sys.argv[3]})
if sys.argv[1] == "write":
    write(sys.argv[2], client)
else:
    read(sys.argv[2], client, sys.argv[4])
