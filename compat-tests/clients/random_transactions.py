"""Runs random transactions with librdkafka, and checks what they and a reader have seen, for the check `transactions`.

    random_transactions.py ADDRESS TOPIC SECONDS FILE       if there are violations or the last read fails, the history is written to FILE"""

import os
import random
import sys
import threading
import time
from contextlib import suppress
from itertools import count
from pathlib import Path

from confluent_kafka import KafkaException, Producer
from transactions import PATIENCE_SECONDS, consumer, partitions, persist, read, settings

sys.path.append(str(Path(__file__).parent.parent))
from rig.history import ABORTED, COMMITTED, History, Transaction, violations

WORKERS = 4
# Each worker runs so many transactions, even if that takes longer.
TRANSACTIONS = 20
SHOWN = 10


class Worker(threading.Thread):
    """A producer that also consumes from the topic that it writes to. After errors, and sometimes without one, another producer with the same
    transactional id takes its place."""

    def __init__(self, number, address, topic, end):
        super().__init__()
        self.name, self.address, self.topic, self.end = f"{topic}-{number}", address, topic, end
        self.values = count(number, WORKERS)
        self.reader = consumer(address, self.name)
        self.transactions, self.replaced = [], None

    def run(self):
        while self.continues():
            with suppress(KafkaException):
                producer = self.producer()
                try:
                    self.return_to_committed()
                    while self.continues() and self.transaction(producer):
                        pass
                finally:
                    self.replaced = producer
        # Aborts what was left open.
        self.producer()

    def continues(self):
        return time.monotonic() < self.end or len(self.transactions) < TRANSACTIONS

    def producer(self):
        producer = Producer(settings(self.address, transactional_id=self.name, transaction_timeout_ms=10_000, linger_ms=1))
        persist(producer.init_transactions, PATIENCE_SECONDS)
        return producer

    def return_to_committed(self):
        """Continues after the last record whose offset was committed."""
        committed = persist(self.reader.committed, partitions(self.topic), PATIENCE_SECONDS)
        for position in committed:
            position.offset = max(position.offset, 0)
        self.reader.assign(committed)

    def transaction(self, producer):
        """Returns false if the transaction is left open."""
        transaction = Transaction(self.name)
        self.transactions.append(transaction)
        producer.begin_transaction()
        try:
            self.write(producer, transaction)
            if random.random() < 0.5:
                self.read(producer, transaction)
            self.write(producer, transaction)
            self.commit_replaced()
            if random.random() < 0.05:
                return False
            if random.random() < 0.8:
                persist(producer.commit_transaction, PATIENCE_SECONDS)
                transaction.outcome = COMMITTED
                return True
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        persist(producer.abort_transaction, PATIENCE_SECONDS)
        transaction.outcome = ABORTED
        self.return_to_committed()
        return True

    def write(self, producer, transaction):
        for _ in range(random.randrange(1, 6)):
            partition, value = random.choice(partitions(self.topic)).partition, next(self.values)
            transaction.writes.setdefault(partition, []).append(value)
            producer.produce(self.topic, str(value), partition=partition)

    def read(self, producer, transaction):
        messages = [message for message in self.reader.consume(random.randrange(1, 100), 0.05) if not message.error()]
        for message in messages:
            transaction.reads.setdefault(message.partition(), []).append((message.offset(), int(message.value())))
        if messages:
            positions = partitions(self.topic)
            for position in positions:
                position.offset = transaction.reads.get(position.partition, [(-1,)])[-1][0] + 1
            positions = [position for position in positions if position.partition in transaction.reads]
            persist(producer.send_offsets_to_transaction, positions, self.reader.consumer_group_metadata(), PATIENCE_SECONDS)

    def commit_replaced(self):
        """The previous producer must not be able to commit any more."""
        if self.replaced is not None:
            producer, self.replaced = self.replaced, None
            try:
                producer.commit_transaction(1)
            except KafkaException:
                pass


def follow(address, topic, end, reading):
    """Reads committed records as soon as they are visible."""
    reader = consumer(address, "none")
    reader.assign(partitions(topic))
    while time.monotonic() < end:
        for message in reader.consume(1000, 0.1):
            if not message.error():
                reading.setdefault(message.partition(), []).append((message.offset(), int(message.value())))
    reader.close()


def run(address, topic, seconds, file):
    end, reading = time.monotonic() + float(seconds), {}
    workers = [Worker(number, address, topic, end) for number in range(WORKERS)]
    follower = threading.Thread(target=follow, args=(address, topic, end, reading))
    for thread in (*workers, follower):
        thread.start()
    for thread in (*workers, follower):
        thread.join()
    transactions = [transaction for worker in workers for transaction in worker.transactions]
    # A read that times out ends the process.
    Path(file).write_text(repr(History(transactions, {}, {"a reader": reading})))
    history = History(transactions, dict(enumerate(read(address, topic))), {"a reader": reading})
    found = violations(history)
    outcomes = [transaction.outcome for transaction in transactions]
    print(f"{topic}: {len(outcomes)} transactions ({', '.join(f'{outcomes.count(each)} {each}' for each in sorted({*outcomes}))}), "
          f"{sum(map(len, history.log.values()))} committed records, {len(found)} violations")
    for kind, description in found[:SHOWN]:
        print(f"  {kind}: {description[:300]}")
    if found:
        Path(file).write_text(repr(history))
    else:
        Path(file).unlink()
    sys.stdout.flush()
    # Producers that hang would prevent a regular end.
    os._exit(1 if found else 0)


run(*sys.argv[1:])
