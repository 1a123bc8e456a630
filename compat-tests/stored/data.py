"""Writes the contents of `data-*.tar.xz` to a broker, or verifies them: python -m stored.data write|write-more|verify ADDRESS.

Nothing that is verified depends on the age of the data."""

import os
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from rig.values import same

TIMEOUT = 30
CLIENT = {"bootstrap.servers": sys.argv[2], "log_level": 3}
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
TOPICS = {
    **{codec: {"compression.type": "producer"} for codec in CODECS},
    "compacted": {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": str(10**15)},
    "trimmed": {"max.message.bytes": "54321"},
    "transactions": {},
}
BROKER_SETTING = "message.max.bytes", "2000000"
FIRST_TIMESTAMP = 1_700_000_000_000
# The first half is written before a clean shutdown, the second before a kill.
RECORDS = [(offset, b"key %d" % offset, b"value %d " % offset * 20, [("number", b"%d" % offset)], FIRST_TIMESTAMP + offset) for offset in range(100)]
COMPACTED = [(2, b"a", b"new"), (3, b"b", None), (4, b"c", b"last")]


def results(futures):
    return [future.result(TIMEOUT) for future in futures.values()]


def consumer(group, **settings):
    return Consumer({**CLIENT, "group.id": group, "enable.auto.commit": False, **settings})


def read(topic, isolation="read_committed"):
    reader = consumer("none", **{"isolation.level": isolation, "enable.partition.eof": True, "check.crcs": True, "fetch.wait.max.ms": 10})
    reader.assign([TopicPartition(topic, 0, reader.get_watermark_offsets(TopicPartition(topic, 0), TIMEOUT)[0])])
    records = []
    while (record := reader.poll(TIMEOUT)) is not None and not record.error():
        records.append((record.offset(), record.key(), record.value(), record.headers(), record.timestamp()[1]))
    if record is None or record.error().code() != KafkaError._PARTITION_EOF:
        raise KafkaException(f"{topic}: {'timed out' if record is None else record.error()}")
    reader.close()
    return records


def produce(topic, records, codec="none"):
    producer = Producer({**CLIENT, "compression.type": codec, "enable.idempotence": True, "batch.num.messages": 10})
    for _, key, value, headers, timestamp in records:
        producer.produce(topic, value, key, partition=0, headers=headers, timestamp=timestamp)
    same(producer.flush(TIMEOUT), 0, "unsent records")


def transactional_producer(name):
    producer = Producer({**CLIENT, "transactional.id": name})
    producer.init_transactions(TIMEOUT)
    return producer


def transaction(name):
    """Begins a transaction with one record, and an offset for the group of the same name."""
    producer = transactional_producer(name)
    producer.begin_transaction()
    producer.produce("transactions", name, partition=0)
    producer.send_offsets_to_transaction([TopicPartition("gzip", 0, 7)], consumer(name).consumer_group_metadata(), TIMEOUT)
    same(producer.flush(TIMEOUT), 0, "unsent records")
    return producer


def write(admin):
    results(admin.create_topics([NewTopic(name, 2, config=settings) for name, settings in {**TOPICS, "deleted": {}}.items()]))
    results(admin.delete_topics(["deleted"]))
    for codec in CODECS:
        produce(codec, RECORDS[:50], codec)
    produce("trimmed", RECORDS[:10])
    results(admin.delete_records([TopicPartition("trimmed", 0, 4)]))
    produce("compacted", [(*record, None, FIRST_TIMESTAMP) for record in [(0, b"a", b"old"), (1, b"b", b"old"), *COMPACTED[:2]]])
    # A later timestamp rolls the segment.
    produce("compacted", [(*COMPACTED[2], None, FIRST_TIMESTAMP + 60_000)])
    while len(read("compacted")) > len(COMPACTED):
        time.sleep(0.1)
    transaction("aborted").abort_transaction(TIMEOUT)
    member = consumer("readers", **{"auto.offset.reset": "earliest"})
    member.subscribe(["gzip"])
    member.poll(TIMEOUT)
    member.commit(offsets=[TopicPartition("gzip", 0, 42, "note")], asynchronous=False)
    member.close()


def write_more(admin):
    entry = ConfigEntry(*BROKER_SETTING, incremental_operation=AlterConfigOpType.SET)
    results(admin.incremental_alter_configs([ConfigResource("broker", "1", incremental_configs=[entry])]))
    for codec in CODECS:
        produce(codec, RECORDS[50:], codec)
    _open = transaction("open")
    transaction("committed").commit_transaction(TIMEOUT)
    # The client gets no chance to end the open transaction.
    os._exit(0)


def verify(admin):
    topics = admin.list_topics(timeout=TIMEOUT).topics
    same({name: len(topic.partitions) for name, topic in topics.items() if not name.startswith("__")}, dict.fromkeys(TOPICS, 2), "topics")
    for kind, name, settings in [("broker", "1", dict([BROKER_SETTING])), *(("topic", *topic) for topic in TOPICS.items())]:
        (described,) = results(admin.describe_configs([ConfigResource(kind, name)]))
        same({key: described[key].value for key in settings}, settings, f"settings of {kind} {name}")
    for codec in CODECS:
        same(read(codec), RECORDS, codec)
    (found,) = consumer("none").offsets_for_times([TopicPartition("none", 0, FIRST_TIMESTAMP + 77)], TIMEOUT)
    same(found.offset, 77, "offset of a timestamp")
    same([record[:3] for record in read("compacted")], COMPACTED, "compacted")
    produce("trimmed", RECORDS[10:20])
    same(read("trimmed"), RECORDS[4:20], "trimmed, with new records")

    # Aborts the open transaction, unless it has timed out already. Until then it hides the committed one.
    transactional_producer("open")
    same([record[2] for record in read("transactions", "read_uncommitted")], [b"aborted", b"open", b"committed"], "all transactions")
    same([record[2] for record in read("transactions")], [b"committed"], "committed transactions")
    offsets = {group: consumer(group).committed([TopicPartition("gzip", 0)], TIMEOUT)[0] for group in ("readers", "committed", "aborted", "open")}
    same({group: each.offset for group, each in offsets.items() if each.offset >= 0}, {"readers": 42, "committed": 7}, "offsets")
    same(offsets["readers"].metadata, "note", "metadata of an offset")


if __name__ == "__main__":
    {"write": write, "write-more": write_more, "verify": verify}[sys.argv[1]](AdminClient(CLIENT))
