"""Copies topics in transactions with librdkafka, for the check of the same name.

    transactions.py ADDRESS fill TOPIC SECONDS [RATE]      idempotent: numbers in a row to each partition
    transactions.py ADDRESS copy INPUT OUTPUT ID           until all of the input is copied; ID is the transactional id
    transactions.py ADDRESS compare INPUT OUTPUT           print the errors in the copy"""

import os
import queue
import random
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from login import LOGIN

PARTITIONS = 3
PER_SECOND = 1500
PATIENCE_SECONDS = 30


def settings(address, **more):
    # With its default strategy, librdkafka forgets the broker while it is down, but not that it is the group's coordinator. After the restart,
    # send_offsets_to_transaction can then wait forever.
    return {"bootstrap.servers": address, "broker.address.family": "v4", "metadata.recovery.strategy": "none", "log_level": 0, "reconnect.backoff.ms": 10,
            "reconnect.backoff.max.ms": 100, "retry.backoff.ms": 20, "socket.timeout.ms": 5000, **LOGIN,
            **{name.replace("_", "."): value for name, value in more.items()}}


def consumer(address, group, isolation="read_committed"):
    return Consumer(settings(address, group_id=group, enable_auto_commit=False, auto_offset_reset="earliest", isolation_level=isolation,
                             enable_partition_eof=True, session_timeout_ms=6000, heartbeat_interval_ms=500, fetch_wait_max_ms=50))


def fill(address, topic, seconds, per_second=PER_SECOND):
    producer = Producer(settings(address, enable_idempotence=True, message_timeout_ms=0, linger_ms=5))
    end, number = time.monotonic() + float(seconds), 0
    while time.monotonic() < end:
        for _ in range(int(per_second) // 50):
            producer.produce(topic, str(number), partition=number % PARTITIONS)
            number += 1
        producer.poll(0)
        time.sleep(0.02)
    left = producer.flush(PATIENCE_SECONDS)
    print(f"{number} records sent, {left} of them not acknowledged")


def persist(step, *arguments):
    """Repeats a call while its error is retriable. librdkafka does not say that of a coordinator that has moved.

    When a broker is down, librdkafka forgets it, but not that it was the group's coordinator. Then send_offsets_to_transaction never returns and
    sends nothing, whatever its timeout. Another producer must go on after the error that this function raises."""
    answers = queue.SimpleQueue()

    def attempt():
        try:
            answers.put((step(*arguments), None))
        except KafkaException as error:
            answers.put((None, error))
    while True:
        threading.Thread(target=attempt, daemon=True).start()
        try:
            result, error = answers.get(timeout=PATIENCE_SECONDS + 10)
        except queue.Empty:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT, "librdkafka did not return")) from None
        if error is None:
            return result
        reason = error.args[0]
        retriable = reason.retriable() or reason.code() == KafkaError.NOT_COORDINATOR
        if reason.txn_requires_abort() or reason.code() == KafkaError._TIMED_OUT or not retriable:
            raise error


def copy(address, source, target, transactional_id):
    producer = Producer(settings(address, transactional_id=transactional_id, transaction_timeout_ms=10_000, linger_ms=1))
    # Use a consumer that is not a member: requests of a member would wait until it has joined.
    reader, onlooker = [consumer(address, f"copy-{target}") for _ in range(2)]
    reader.subscribe([source])
    persist(producer.init_transactions, PATIENCE_SECONDS)
    copied = 0
    while copied or not is_copied(onlooker, source):
        copied = 0
        messages = [message for message in reader.consume(random.randrange(1, 400), 0.5) if not message.error()]
        if not messages:
            continue
        producer.begin_transaction()
        try:
            for message in messages:
                producer.produce(target, message.value(), partition=message.partition())
            persist(producer.send_offsets_to_transaction, reader.position(reader.assignment()), reader.consumer_group_metadata(), PATIENCE_SECONDS)
            if random.random() < 0.2:
                raise KafkaException(KafkaError(KafkaError._APPLICATION, "an abort by choice"))
            persist(producer.commit_transaction, PATIENCE_SECONDS)
            copied = len(messages)
        except KafkaException as error:
            if error.args[0].code() == KafkaError._TIMED_OUT:
                print(error, file=sys.stderr, flush=True)
                # A producer that hangs would also prevent a regular end.
                os._exit(1)
            # After a fatal error this raises too, and the next process continues.
            persist(producer.abort_transaction, PATIENCE_SECONDS)
            for position in reader.committed(reader.assignment(), PATIENCE_SECONDS):
                position.offset = max(position.offset, 0)
                reader.seek(position)
    reader.close()


def partitions(topic):
    return [TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)]


def is_copied(onlooker, source):
    """Whether the group has committed the end of each partition."""
    committed = onlooker.committed(partitions(source), PATIENCE_SECONDS)
    return all(each.offset >= end(onlooker, each) for each in committed)


def end(reader, partition):
    return reader.get_watermark_offsets(partition, PATIENCE_SECONDS)[1]


def read(address, topic, decode=lambda message: int(message.value()), count=PARTITIONS):
    """The offsets and values of the records in each partition, without those of aborted transactions."""
    reader, values = consumer(address, "none"), []
    for partition in partitions(topic)[:count]:
        reader.assign([partition])
        seen, until = [], time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < until:
            messages = reader.consume(10_000, 0.2)
            records = [(message.offset(), decode(message)) for message in messages if not message.error()]
            until = time.monotonic() + PATIENCE_SECONDS if records else until
            seen += records
            if messages and messages[-1].error() and messages[-1].error().code() == KafkaError._PARTITION_EOF:
                break
        else:
            print(f"{topic}-{partition.partition}: not read to its end; after {len(seen)} records, nothing came for {PATIENCE_SECONDS} s", flush=True)
            # A producer that hangs would prevent a regular end.
            os._exit(1)
        values.append(seen)
    reader.close()
    return values


def compare(address, source, target):
    wrong = []
    values = ([[value for _, value in records] for records in read(address, topic)] for topic in (source, target))
    for partition, (given, copied) in enumerate(zip(*values)):
        if given != copied:
            at = next((at for at, (one, other) in enumerate(zip(given, copied)) if one != other), min(len(given), len(copied)))
            lost, twice = len(set(given) - set(copied)), len(copied) - len(set(copied))
            wrong.append(f"{target}-{partition}: {len(copied)} of {len(given)}, {lost} lost, {twice} twice, the first difference at {at}")
    committed, all_records = consumer(address, "none"), consumer(address, "none", "read_uncommitted")
    open_transactions = [f"{target}-{each.partition}: a transaction is still open" for each in partitions(target) if end(committed, each) != end(all_records, each)]
    print(*(wrong + open_transactions or [f"{target}: {sum(map(len, read(address, target)))} records, each once and in order"]), sep="\n")
    sys.exit(1 if wrong or open_transactions else 0)


if __name__ == "__main__":
    {"fill": fill, "copy": copy, "compare": compare}[sys.argv[2]](sys.argv[1], *sys.argv[3:])
