"""Fills and reads a stack for the check `zookeeper`. Arguments: a function of this file, an address, and its other arguments. Prints JSON."""

import json
import os
import sys
import time
from concurrent.futures import Future
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError, NoNodeError

SECONDS = 90
WEEK_MS = 7 * 86_400_000
# Kafka 4 refuses segments this small, and does not know the last two settings of `plain`.
TOPICS = {
    "plain": (3, {"segment.bytes": "4096", "retention.ms": "-1", "max.message.bytes": "2000000",
                  "message.timestamp.difference.max.ms": str(WEEK_MS), "message.downconversion.enable": "false"}),
    "compacted": (1, {"segment.bytes": "4096", "cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}),
    "trimmed": (1, {"segment.bytes": "4096"}),
    "empty.v1-2": (2, {}), "transactions": (2, {}), "expiring": (1, {}), "deleted": (1, {}), "recreated": (2, {}),
}


def settings(address: str) -> dict[str, Any]:
    return {"bootstrap.servers": address, "log_level": 0, "reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 2000}


def wait(futures: dict[Any, Future]) -> list[Any]:
    return [future.result(SECONDS) for future in futures.values()]


def send(producer: Producer, topic: str, label: str, count: int, partitions: int = 1) -> None:
    errors = []
    for number in range(count):
        producer.produce(topic, f"{label}-{number}".ljust(60, "."), f"key-{number % 20}", number % partitions, headers={"label": label},
                         on_delivery=lambda error, _: errors.append(error))
    if producer.flush(SECONDS) or any(errors):
        raise RuntimeError(f"not written to {topic}: {set(map(str, errors))}")


def transactional(address: str, name: str, timeout_ms: int = 600_000) -> Producer:
    producer = Producer({**settings(address), "transactional.id": name, "transaction.timeout.ms": timeout_ms})
    producer.init_transactions(SECONDS)
    return producer


def fill(address: str) -> None:
    admin = AdminClient(settings(address))
    brokers = sorted(admin.list_topics(timeout=SECONDS).brokers)
    topics = [NewTopic(name, partitions, len(brokers), config=config) for name, (partitions, config) in TOPICS.items()]
    topics.append(NewTopic("unreplicated", 3, replica_assignment=[[broker] for broker in (brokers[::-1] * 3)[:3]]))
    wait(admin.create_topics(topics, operation_timeout=SECONDS))
    for codec in ("gzip", "snappy", "lz4", "zstd", "none"):
        producer = Producer({**settings(address), "compression.type": codec, "batch.num.messages": 10, "enable.idempotence": codec != "gzip"})
        send(producer, "plain", codec, 240, 3)
        send(producer, "compacted", codec, 100)
    producer.produce("compacted", None, "key-3")
    for topic, partitions in {"trimmed": 1, "deleted": 1, "recreated": 2, "unreplicated": 3}.items():
        send(producer, topic, "first", 150, partitions)
    wait(admin.delete_records([TopicPartition("trimmed", 0, 65)]))
    wait(admin.delete_topics(["deleted", "recreated"], operation_timeout=SECONDS))
    for _ in range(SECONDS):
        if not admin.create_topics([NewTopic("recreated", 1, len(brokers))], operation_timeout=SECONDS)["recreated"].exception():
            break
        time.sleep(1)
    send(Producer(settings(address)), "recreated", "second", 5)
    member = Consumer({**settings(address), "group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    member.subscribe(["plain"])
    member.poll(SECONDS)
    member.commit(offsets=[TopicPartition("plain", partition, 10 + partition, "note") for partition in range(3)], asynchronous=False)
    member.close()
    write_transactions(address)


def write_transactions(address: str) -> None:
    group = Consumer({**settings(address), "group.id": "pipeline"})
    finished = transactional(address, "finished")
    unfinished = transactional(address, "open", WEEK_MS)
    for offset, (label, producer) in enumerate([("committed", finished), ("aborted", finished), ("open", unfinished), ("behind", finished)], 1):
        producer.begin_transaction()
        send(producer, "transactions", label, 6, 2)
        if label != "behind":
            producer.send_offsets_to_transaction([TopicPartition("plain", 0, offset)], group.consumer_group_metadata(), SECONDS)
        if label != "open":
            (producer.abort_transaction if label == "aborted" else producer.commit_transaction)(SECONDS)
    expiring = transactional(address, "expiring", 20_000)
    expiring.begin_transaction()
    send(expiring, "expiring", "open", 3)
    send(Producer(settings(address)), "expiring", "behind", 3)


def append(address: str, label: str, offset: str) -> None:
    """Writes 30 records to `plain` with a new producer id, and commits an offset."""
    send(Producer({**settings(address), "enable.idempotence": True}), "plain", label, 30, 3)
    admin = AdminClient(settings(address))
    wait(admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions("billing", [TopicPartition("plain", 0, int(offset))])]))


def resume(address: str) -> None:
    """Starts the producer of the open transaction again, which aborts that, and commits another."""
    producer = transactional(address, "open")
    producer.begin_transaction()
    send(producer, "transactions", "resumed", 6, 2)
    producer.commit_transaction(SECONDS)


def records(address: str, isolation: str, *topics: str) -> dict[str, list]:
    """For each partition: offset, key, value, timestamp and headers of its records."""
    consumer = Consumer({**settings(address), "group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True,
                         "isolation.level": isolation, "check.crcs": True, "fetch.wait.max.ms": 20})
    known = consumer.list_topics(timeout=SECONDS).topics
    partitions = [TopicPartition(topic, partition, OFFSET_BEGINNING) for topic in topics for partition in known[topic].partitions]
    consumer.assign(partitions)
    found = {f"{each.topic}-{each.partition}": [] for each in partitions}
    unread = set(found)
    while unread:
        if (record := consumer.poll(SECONDS)) is None:
            raise RuntimeError(f"no end of {unread}")
        name = f"{record.topic()}-{record.partition()}"
        if not record.error():
            found[name].append([record.offset(), record.key(), record.value(), record.timestamp(), record.headers()])
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.discard(name)
        else:
            raise KafkaException(record.error())
    return found


def offsets(address: str) -> dict[str, list]:
    admin = AdminClient(settings(address))
    groups = [wait(admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(name)]))[0] for name in ("billing", "pipeline")]
    return {group.group_id: sorted([each.topic, each.partition, each.offset, each.metadata] for each in group.topic_partitions) for group in groups}


def znodes(address: str, user: str = "", password: str = "") -> dict[str, dict]:
    """All that this user may read."""
    client = KazooClient(address, sasl_options={"mechanism": "DIGEST-MD5", "username": user, "password": password} if user else None)
    client.start(SECONDS)
    found = {}
    paths = ["/"]
    for path in paths:
        try:
            data, stat = client.get(path)
            paths += [f"{path.rstrip('/')}/{child}" for child in client.get_children(path)]
            is_open = any(acl.id.scheme == "world" and acl.acl_list != ["READ"] for acl in client.get_acls(path)[0])
        except (NoAuthError, NoNodeError):
            continue
        found[path] = {"data": (data or b"").decode(errors="replace"), "mzxid": stat.mzxid, "aversion": stat.aversion, "ephemeral": bool(stat.ephemeralOwner),
                       "open": is_open}
    client.stop()
    return found


def set_znode(address: str, path: str, data: str) -> None:
    client = KazooClient(address)
    client.start(SECONDS)
    client.ensure_path(path)
    client.set(path, data.encode())
    client.stop()


if __name__ == "__main__":
    print(json.dumps(globals()[sys.argv[1]](*sys.argv[2:]), default=bytes.decode), flush=True)
    # Clients would wait for brokers that were killed.
    os._exit(0)
