"""A small shop for the check `view`: writes orders, payments and clicks, and reads them with groups, until it is ended.

It prints a line when everything that the page shows exists. Some names and values try to be markup."""

import json
import math
import random
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

TOPICS = {"orders": 6, "payments": 3, "clicks": 12, "customers": 1, "refunds": 1}
MARKUP = "<img src=x onerror=alert(1)>"
RATE = 200  # records a second, on average


def order(number, chance):
    # JavaScript would round this number.
    items = [{"sku": f"B-{chance.randrange(1000):03}", "count": chance.randrange(1, 4)} for _ in range(chance.randrange(1, 3))]
    return {"order": 9007199254740993 + number, "customer": f"c{chance.randrange(400)}", "total": round(chance.uniform(5, 200), 2), "items": items}


def refunds(address):
    """A committed, an aborted and an open transaction, and a group without members. Returns the producer, which must stay."""
    producer = Producer({"bootstrap.servers": address, "transactional.id": "refunds", "transaction.timeout.ms": 900_000})
    producer.init_transactions()
    for number, end in enumerate([producer.commit_transaction, producer.abort_transaction, producer.flush]):
        producer.begin_transaction()
        producer.produce("refunds", value=f"refund {number}")
        producer.flush()
        end()
    audit = Consumer({"bootstrap.servers": address, "group.id": "audit"})
    audit.commit(offsets=[TopicPartition("refunds", 0, 1)], asynchronous=False)
    audit.close()
    return producer


def main(address):
    chance = random.Random(1)
    admin = AdminClient({"bootstrap.servers": address})
    created = admin.create_topics([NewTopic(name, partitions, 1) for name, partitions in TOPICS.items()])
    for result in created.values():
        result.result()
    producer = Producer({"bootstrap.servers": address, "linger.ms": 20})
    _refunds = refunds(address)
    readers = []
    for group, topics, instance in [("billing", ["orders", "payments"], "billing-1"), ("billing", ["orders", "payments"], "billing-2"),
                                    (MARKUP, ["clicks"], "clicks-1")]:
        readers.append(Consumer({"bootstrap.servers": address, "group.id": group, "client.id": instance, "auto.offset.reset": "earliest",
                                 "auto.commit.interval.ms": 500}))
        readers[-1].subscribe(topics)
    producer.produce("customers", value=bytes(range(256)), key=b"binary")
    producer.produce("customers", value=MARKUP, key=MARKUP, headers={MARKUP: MARKUP})
    producer.produce("customers", value=json.dumps({"text": "long " * 1000}), key="long")
    number, start, said = 0, time.monotonic(), False
    while True:
        # Some times are busier than others.
        seconds = time.monotonic() - start
        due = RATE * (seconds - 8 * math.sin(seconds / 10))
        while number < due:
            topic = chance.choices(["orders", "payments", "clicks"], [3, 2, 5])[0]
            producer.produce(topic, key=f"c{chance.randrange(400)}", value=json.dumps(order(number, chance)),
                             headers={"trace": f"{chance.getrandbits(64):016x}"})
            number += 1
        producer.poll(0)
        for reader in readers:
            reader.consume(500, 0.01)
        if not said and number > RATE and all(reader.assignment() for reader in readers):
            producer.flush()
            print("open", flush=True)
            said = True


main(sys.argv[1])
