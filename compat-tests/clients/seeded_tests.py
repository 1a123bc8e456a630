"""What tests do to a seeded broker, and what they can see of it, with confluent-kafka. For checks/development/reset_seed.py.

Its arguments are the address, the name of a function, and the function's topic."""

import json
import os
import sys
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, ConsumerGroupTopicPartitions, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic

ADDRESS, ACTION, *ARGUMENTS = sys.argv[1:]
COMMON = {"bootstrap.servers": ADDRESS, "log_level": 2}
ADMIN = AdminClient(COMMON)


def done(futures: dict[Any, Any]) -> list[Any]:
    return [it.result(30) for it in futures.values()]


def consumer(group: str, **settings: object) -> Any:
    given = {key.replace("_", "."): value for key, value in settings.items()}
    return Consumer({**COMMON, "group.id": group, "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10,
                     "auto.offset.reset": "earliest", **given})


def to_the_ends(reader: Any, partitions: int) -> Iterator[Any]:
    ended = set()
    while len(ended) < partitions:
        message = reader.poll(30)
        if not message.error():
            yield message
        elif message.error().code() == KafkaError._PARTITION_EOF:
            ended.add((message.topic(), message.partition()))


def produce(topic: str, **settings: object) -> None:
    producer = Producer({**COMMON, **settings})
    producer.produce(topic, "of a test", "k0", partition=0)
    producer.flush(30)


def produce_idempotently(topic: str) -> None:
    produce(topic, **{"enable.idempotence": True})


def leave_a_transaction_open(topic: str) -> None:
    producer = Producer({**COMMON, "transactional.id": f"writer-{topic}"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(topic, "undecided", "k0", partition=0)
    producer.flush(30)


def leave_a_commit_open(topic: str) -> None:
    producer, reader = Producer({**COMMON, "transactional.id": f"committer-{topic}"}), consumer("audit")
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.send_offsets_to_transaction([TopicPartition(topic, 0, 3)], reader.consumer_group_metadata(), 30)


def consume(topic: str, group: str = "of-a-test") -> None:
    reader = consumer(group, enable_auto_commit=True, isolation_level="read_uncommitted")
    reader.subscribe([topic])
    list(to_the_ends(reader, len(ADMIN.list_topics(timeout=30).topics[topic].partitions)))
    reader.close()


def consume_as_the_seeded_group(topic: str) -> None:
    consume(topic, "billing")


def move_the_seeded_group(topic: str) -> None:
    done(ADMIN.alter_consumer_group_offsets([ConsumerGroupTopicPartitions("billing", [TopicPartition(topic, 0, 0)])]))


def delete_records(topic: str) -> None:
    # A compacted topic refuses it.
    for future in ADMIN.delete_records([TopicPartition(topic, 0, -1)]).values():
        future.exception(30)


def change_a_setting(topic: str) -> None:
    entry = ConfigEntry("max.message.bytes", "5000", incremental_operation=AlterConfigOpType.SET)
    done(ADMIN.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))


def add_a_partition(topic: str) -> None:
    done(ADMIN.create_partitions([NewPartitions(topic, len(ADMIN.list_topics(timeout=30).topics[topic].partitions) + 1)]))


def create_it_again(topic: str) -> None:
    done(ADMIN.delete_topics([topic]))
    done(ADMIN.create_topics([NewTopic(topic, 1)]))


def snapshot() -> None:
    """Prints all that clients can see."""
    topics = {name: len(it.partitions) for name, it in ADMIN.list_topics(timeout=30).topics.items() if not name.startswith("_")}
    partitions = [TopicPartition(name, index, OFFSET_BEGINNING) for name, count in topics.items() for index in range(count)]
    groups = {}
    for group in ADMIN.list_consumer_groups().result(30).valid:
        [listed] = done(ADMIN.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group.group_id)], require_stable=True))
        groups[group.group_id] = {f"{it.topic}-{it.partition}": it.offset for it in listed.topic_partitions}
    settings = done(ADMIN.describe_configs([ConfigResource("topic", name) for name in topics]))
    reader = consumer("snapshot")
    reader.assign(partitions)
    records: dict[str, list[Any]] = {f"{it.topic}-{it.partition}": [] for it in partitions}
    for it in to_the_ends(reader, len(partitions)):
        records[f"{it.topic()}-{it.partition()}"].append([it.offset(), it.timestamp()[1], it.leader_epoch(), repr(it.key()), repr(it.value())])
    print(json.dumps({
        "settings": {name: {key: it.value for key, it in own.items()} for name, own in zip(topics, settings, strict=True)},
        "ends": {f"{it.topic}-{it.partition}": reader.get_watermark_offsets(it, 30) for it in partitions},
        "records": records, "groups": groups}))


def go_on_from(reader: Any, position: TopicPartition | None) -> None:
    """Waits for a line, and then prints the values that it gets."""
    print("ready", flush=True)
    sys.stdin.readline()
    if position:
        reader.assign([position])
    while message := reader.poll(2):
        if not message.error():
            print(message.value().decode(), flush=True)


def wait_at_the_end(topic: str) -> None:
    reader = consumer("unused")
    go_on_from(reader, TopicPartition(topic, 0, reader.get_watermark_offsets(TopicPartition(topic, 0), 30)[1]))


def wait_at_the_commit(topic: str) -> None:
    reader = consumer("billing")
    go_on_from(reader, reader.committed([TopicPartition(topic, 0)], 30)[0])


def wait_in_a_fetch(topic: str) -> None:
    reader = consumer("unused", fetch_wait_max_ms=30_000, enable_partition_eof=False)
    reader.assign([TopicPartition(topic, 0, reader.get_watermark_offsets(TopicPartition(topic, 0), 30)[1])])
    time.sleep(1)
    go_on_from(reader, None)


globals()[ACTION](*ARGUMENTS)
sys.stdout.flush()
# As a test that is killed: nothing is closed.
os._exit(0)
