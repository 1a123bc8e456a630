"""Fills a cluster and its registry as a team would have. Arguments: the settings of librdkafka as JSON, and the registry's URL."""

import json
import random
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import Metadata, MetadataProperties, Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.api_pb2 import Api

SETTINGS = json.loads(sys.argv[1])
REGISTRY = SchemaRegistryClient({"url": sys.argv[2]})
DAY_MS = 86_400_000
TOPICS: dict[str, tuple[int, dict[str, str]]] = {
    "orders": (3, {"retention.ms": str(DAY_MS)}),
    "Orders": (1, {"compression.type": "zstd"}),
    "customers": (2, {"cleanup.policy": "compact"}),
    "sparse": (8, {}),
    "large": (1, {"max.message.bytes": "3000000"}),
    "packed": (1, {"segment.bytes": "1048576", "retention.bytes": "100000"}),
    "unchecked": (1, {}),
    "empty": (4, {"min.insync.replicas": "2"}),
    "payments": (2, {}),
    "stamped": (1, {"message.timestamp.type": "LogAppendTime"}),
    "recent": (1, {"message.timestamp.before.max.ms": str(DAY_MS), "cleanup.policy": "compact,delete"}),
    "apis": (1, {}),
}


def record(name: str, **fields: str) -> str:
    return json.dumps({"type": "record", "name": name, "doc": 'a "note", {with: [signs]}', "fields": [{"name": key, "type": it} for key, it in fields.items()]})


def write_with_schemas(producer: Producer) -> None:
    def send(topic: str, serializer: AvroSerializer, value: object, key: str | None = None) -> None:
        context = SerializationContext(topic, MessageField.VALUE, [])
        producer.produce(topic, serializer(value, context), key, headers=context.headers)

    # So that a new registry would not give the same ids by chance.
    REGISTRY.register_schema("gone", Schema('"float"'))
    REGISTRY.delete_subject("gone")
    REGISTRY.delete_subject("gone", permanent=True)
    REGISTRY.set_compatibility(level="FULL")
    REGISTRY.set_compatibility("unchecked-value", "NONE")
    for kind, value in [("int", 1), ("string", "one"), ("boolean", True)]:
        send("unchecked", AvroSerializer(REGISTRY, record("Any", it=kind), conf={"schema.id.serializer": header_schema_id_serializer}), {"it": value})
    REGISTRY.delete_version("unchecked-value", 2)
    REGISTRY.register_schema("shop/Price", Schema(record("Price", cents="long")))
    orders = AvroSerializer(REGISTRY, Schema(record("Order", price="Price"), "AVRO", [SchemaReference("Price", "shop/Price", 1)]))
    for number in range(600):
        send("orders", orders, {"price": {"cents": number}}, str(number))
    customers = JSONSerializer(json.dumps({"title": "Customer", "type": "object", "properties": {}}), REGISTRY)
    for number in range(20):
        send("customers", customers, None if number == 19 else {"name": f"Zoë {number}"}, str(number % 7))
    send("apis", ProtobufSerializer(Api, REGISTRY, {"skip.known.types": False}), Api(name="shop"))
    REGISTRY.register_schema("empty-value", Schema(record("Nothing"), metadata=Metadata(None, MetadataProperties({"owner": "shop"}), None)))
    REGISTRY.register_schema(":.other:orders-value", Schema('"long"'))


def write_bytes(producer: Producer) -> None:
    producer.produce("large", random.Random(1).randbytes(2_000_000))
    # Only its compression lets it into the topic.
    producer.produce("packed", b"x" * 2_000_000)
    producer.produce("sparse", b"", b"\xff\x00", partition=1, headers=[("a", b"\xfe"), ("a", None)], timestamp=int(time.time() * 1000) - 6 * DAY_MS)
    producer.produce("recent", '{"base64": "AA=="}\r\n\u2028', "key")
    for number in range(5):
        producer.produce("stamped", str(number))
        producer.produce("Orders", str(number))
        producer.flush(60)


def write_transactions() -> None:
    producer = Producer(SETTINGS | {"transactional.id": "payments"})
    producer.init_transactions(120)
    for number in range(6):
        producer.begin_transaction()
        for partition in (0, 0, 1):
            producer.produce("payments", f"transaction {number}", partition=partition)
        producer.flush(60)
        (producer.abort_transaction if number % 2 else producer.commit_transaction)(60)


def main() -> None:
    admin = AdminClient(SETTINGS)
    for created in admin.create_topics([NewTopic(name, count, config=config) for name, (count, config) in TOPICS.items()]).values():
        created.result()
    producer = Producer(SETTINGS | {"message.max.bytes": 3_000_000, "compression.type": "lz4", "enable.idempotence": True})
    write_with_schemas(producer)
    write_bytes(producer)
    write_transactions()
    for deleted in admin.delete_records([TopicPartition("orders", 0, 50)]).values():
        deleted.result()
    # Before the start, in the middle, at the end, and within an aborted transaction.
    for group, offsets in {"billing": [("orders", 0, 70), ("orders", 1, 100), ("payments", 0, 4), ("payments", 1, 12)],
                           "audit, nightly": [("orders", 0, 10), ("stamped", 0, 5), ("empty", 3, 0)]}.items():
        with Consumer(SETTINGS | {"group.id": group}) as consumer:
            # Unlike a commit, this waits until the new coordinator has loaded.
            consumer.committed([TopicPartition("orders", 0)], 120)
            consumer.commit(offsets=[TopicPartition(*it) for it in offsets], asynchronous=False)


main()
