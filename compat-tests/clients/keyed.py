"""Writes and deletes keys, also in transactions, and compares what the leaders serve with that history, for the check `background`.

    keyed.py ADDRESS SEED

Each line of input starts a comparison, and gets one line of output: `ok` with counts, or the first differences. The tiered topic is
compared from its start if the line is `all`, and otherwise only its newest records."""

import random
import select
import sys
import time
from collections import Counter
from itertools import count

from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Producer, TopicPartition
from transactions import PATIENCE_SECONDS, consumer, persist, settings

# Ten keys with values of one size, so that a compacted segment is as long as the one that it replaces; keys that come and go; a sequence.
EQUAL, CHANGING, TIERED = "equal", "changing", "tiered"
# A transaction stays open for so long, so that a node usually dies during one.
STEP_SECONDS = 0.4
LIVE_KEYS = 20
NEWEST_RECORDS = 300


class Load:
    def __init__(self, address, seed):
        self.address, self.chance, self.numbers, self.counts = address, random.Random(seed), count(), Counter()
        self.plain = Producer(settings(address, enable_idempotence=True, message_timeout_ms=0))
        self.transactional = Producer(settings(address, transactional_id="keyed", transaction_timeout_ms=120_000))
        persist(self.transactional.init_transactions, PATIENCE_SECONDS)
        self.values, self.sequence, self.errors = {EQUAL: {}, CHANGING: {}}, {}, []

    def write(self, producer, prefix, records):
        """Returns a list that gets the acknowledged records. Each producer has its own keys, so their order is known."""
        old = [key for key in self.values[CHANGING] if key.startswith(prefix)]
        records = [*records, (CHANGING, f"{prefix}{next(self.numbers):08}", True), (TIERED, None, True)]
        if len(old) > LIVE_KEYS:
            records.append((CHANGING, self.chance.choice(old), False))
        acknowledged = []
        for topic, key, has_value in records:
            value = f"{next(self.numbers):040}" if has_value else None
            producer.produce(topic, value, key, on_delivery=lambda error, record: error or acknowledged.append(record))
        if producer.flush(4 * PATIENCE_SECONDS) or (producer is self.plain and len(acknowledged) < len(records)):
            raise RuntimeError("records were not acknowledged")
        return acknowledged

    def apply(self, records):
        for record in records:
            if record.topic() == TIERED:
                self.sequence[record.offset()] = record.value()
            elif record.value() is None:
                del self.values[record.topic()][record.key().decode()]
                self.counts["tombstones"] += 1
            else:
                self.values[record.topic()][record.key().decode()] = record.value()
        self.counts["records"] += len(records)

    def step(self):
        self.apply(self.write(self.plain, "p", [(EQUAL, str(key), True) for key in range(10)]))
        self.transactional.begin_transaction()
        try:
            records = self.write(self.transactional, "t", [])
            time.sleep(STEP_SECONDS)
            if self.chance.random() < 0.6:
                persist(self.transactional.commit_transaction, 4 * PATIENCE_SECONDS)
                self.counts["commits"] += 1
                return self.apply(records)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        persist(self.transactional.abort_transaction, 4 * PATIENCE_SECONDS)
        self.counts["aborts"] += 1

    def read(self, topic, start):
        """All committed records up to one that is written now, so that an open transaction cannot hide any."""
        last = []
        self.plain.produce(topic, b"end", "end", on_delivery=lambda error, record: last.append(record))
        self.plain.flush(PATIENCE_SECONDS)
        self.apply(last)
        reader, records, deadline = consumer(self.address, "keyed"), [], time.monotonic() + PATIENCE_SECONDS
        reader.assign([TopicPartition(topic, 0, start)])
        while not records or records[-1].offset() < last[0].offset():
            if time.monotonic() > deadline:
                self.errors.append(f"{topic}: read_committed stops before offset {last[0].offset()}")
                break
            if (record := reader.poll(0.1)) is None:
                continue
            if not record.error():
                records.append(record)
                deadline = time.monotonic() + PATIENCE_SECONDS
            elif record.error().code() != KafkaError._PARTITION_EOF:
                print(f"{topic}: {record.error()}", file=sys.stderr)
        reader.close()
        return records

    def expect(self, topic, found, wanted):
        self.errors += [f"{topic}: {key} is {found.get(key)} instead of {wanted.get(key)}" for key in sorted(found.keys() | wanted.keys())
                        if found.get(key) != wanted.get(key)]

    def compare(self, everything):
        for topic, wanted in self.values.items():
            self.expect(topic, {record.key().decode(): record.value() for record in self.read(topic, OFFSET_BEGINNING)}, wanted)
        start = 0 if everything else min(list(self.sequence)[-NEWEST_RECORDS:], default=0)
        found = {record.offset(): record.value() for record in self.read(TIERED, start)}
        self.expect(TIERED, found, {offset: value for offset, value in self.sequence.items() if offset >= start})
        return "; ".join(self.errors[:5]) or "ok " + ", ".join(f"{number} {name}" for name, number in self.counts.items())


def main(address, seed):
    load = Load(address, int(seed))
    while True:
        load.step()
        if select.select([sys.stdin], [], [], 0)[0]:
            if not (line := sys.stdin.readline()):
                return
            print(load.compare(line.strip() == "all"), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
