"""Creates and fills topics, and deletes them while a producer writes and consumers read. Arguments: the address and the number of topics.

Before its deletion, each topic must have the records that its kind keeps: all, the newest, or the last of each key."""

import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

SETTINGS = {"bootstrap.servers": sys.argv[1], "log_level": 0}
TOPICS_AT_ONCE = 20
RECORDS = 300
KEYS = 10
SECONDS = 120
SMALL_SEGMENTS = {"internal.segment.bytes": "16384"}
KINDS = {
    "compacted": {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"},
    "expiring": {"retention.bytes": "20000"},
    "kept": {},
}


def kind(topic: str) -> str:
    return topic.rpartition("-")[2]


def value(topic: str, offset: int) -> bytes:
    return f"{topic} {offset}".ljust(200).encode()


def send(producer: Producer, topics: list[str], offset: int) -> None:
    for topic in topics:
        # The first key never comes again, so compaction has to keep it.
        key = str(offset % KEYS) if offset else "first"
        producer.produce(topic, value(topic, offset), key)


class Reader:
    """Reads each topic from its start to its end, again and again."""

    def __init__(self, topics: list[str]) -> None:
        self.current: dict[str, list[int]] = {topic: [] for topic in topics}
        # The offsets in the last complete pass.
        self.complete: dict[str, list[int]] = {topic: [] for topic in topics}
        self.count = 0
        self.consumer = Consumer({**SETTINGS, "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "earliest",
                                  "enable.partition.eof": True, "check.crcs": True, "fetch.wait.max.ms": 20})

    def run(self, stop: threading.Event) -> None:
        self.consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING) for topic in self.current])
        while not stop.is_set():
            message = self.consumer.poll(0.1)
            if message is not None:
                self.take(message)
        self.consumer.close()

    def take(self, message: Message) -> None:
        topic = message.topic()
        error = message.error()
        if not error:
            if message.value() != value(topic, message.offset()):
                raise RuntimeError(f"{topic} has {message.value()} at {message.offset()}")
            self.current[topic].append(message.offset())
            self.count += 1
        elif error.code() == KafkaError._PARTITION_EOF:
            self.complete[topic] = self.current[topic]
            self.current[topic] = []
            self.consumer.incremental_unassign([TopicPartition(topic, 0)])
            self.consumer.incremental_assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        elif not error.name().lstrip("_").startswith(("UNKNOWN_TOPIC", "UNKNOWN_PARTITION")):
            raise RuntimeError(f"{topic}: {error}")


def is_as_its_kind_says(topic: str, offsets: list[int]) -> bool:
    written = list(range(RECORDS))
    if kind(topic) == "kept":
        return offsets == written
    if not 0 < len(offsets) < RECORDS:
        return False
    if kind(topic) == "expiring":
        return offsets == written[-len(offsets):]
    return offsets[0] == 0 and offsets[-KEYS:] == written[-KEYS:]


def wait_for_none(what: str, remaining: Callable[[], list[str]]) -> None:
    deadline = time.monotonic() + SECONDS
    while topics := remaining():
        if time.monotonic() > deadline:
            raise RuntimeError(f"{what} after {SECONDS} s: {topics}")
        time.sleep(0.05)


def fill_and_delete(admin: AdminClient, topics: list[str], readers: list[Reader]) -> None:
    producer = Producer({**SETTINGS, "enable.idempotence": True, "batch.size": 4000})
    for offset in range(RECORDS):
        send(producer, topics, offset)
    if producer.flush(SECONDS):
        raise RuntimeError("records are not acknowledged")
    wait_for_none("wrong records", lambda: [topic for topic in topics for reader in readers if not is_as_its_kind_says(topic, reader.complete[topic])])

    # More records, so that the deletions meet new segments, compaction and retention.
    for offset in range(RECORDS, 2 * RECORDS):
        send(producer, topics, offset)
    for topic in topics:
        admin.delete_topics([topic], operation_timeout=SECONDS, request_timeout=SECONDS)[topic].result()
    wait_for_none("not deleted", lambda: sorted(set(topics) & admin.list_topics(timeout=SECONDS).topics.keys()))
    producer.purge()
    producer.flush(SECONDS)


def run_round(admin: AdminClient, topics: list[str]) -> int:
    """Returns how many records were read."""
    for future in admin.create_topics([NewTopic(topic, 1, 1, config=SMALL_SEGMENTS | KINDS[kind(topic)]) for topic in topics]).values():
        future.result()
    wait_for_none("not created", lambda: sorted(set(topics) - admin.list_topics(timeout=SECONDS).topics.keys()))
    readers = [Reader(topics), Reader(topics)]
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        reading = [pool.submit(reader.run, stop) for reader in readers]
        try:
            fill_and_delete(admin, topics, readers)
        finally:
            stop.set()
            for future in reading:
                future.result()
    return sum(reader.count for reader in readers)


def main() -> None:
    admin = AdminClient(SETTINGS)
    kinds = list(KINDS)
    topics = [f"brief-{number}-{kinds[number % len(kinds)]}" for number in range(int(sys.argv[2]))]
    rounds = [topics[start:start + TOPICS_AT_ONCE] for start in range(0, len(topics), TOPICS_AT_ONCE)]
    # These names return at once, while their former folders may still exist.
    rounds.append(rounds[-1])
    count = sum(run_round(admin, names) for names in rounds)
    print(f"{len(topics)} topics, {count} records read")


main()
