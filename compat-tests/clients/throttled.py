"""Runs librdkafka against a quota, and prints what it has achieved.

Arguments: address, client id (also the topic), `produce`, `consume` or `create`, the number of clients or topics, and seconds."""

import os
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

RECORD = bytes(1000)
address, name, mode = sys.argv[1:4]
count, seconds = int(sys.argv[4]), float(sys.argv[5])
moved, throttles = [0] * count, []
common = {"bootstrap.servers": address, "client.id": name, "log_level": 0, "throttle_cb": throttles.append}


def produce():
    def acknowledge(number):
        def acknowledged(error, _):
            moved[number] += 0 if error else len(RECORD)
        return acknowledged

    producers = [Producer({**common, "batch.size": 4500, "linger.ms": 5}) for _ in range(count)]
    for producer in producers:
        producer.list_topics(name, timeout=60)
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for number, producer in enumerate(producers):
            while len(producer) < 12 + 200 // count:
                producer.produce(name, RECORD, on_delivery=acknowledge(number))
            producer.poll(0)
        time.sleep(0.05)
    print(sum(moved) / seconds, len(throttles), min(moved), flush=True)


def consume():
    consumers = [Consumer({**common, "group.id": name, "enable.auto.commit": False}) for _ in range(count)]
    offsets = [0] * count
    for consumer in consumers:
        consumer.list_topics(name, timeout=60)
    end = time.monotonic() + seconds
    for consumer in consumers:
        consumer.assign([TopicPartition(name, 0, 0)])
    while time.monotonic() < end:
        for number, consumer in enumerate(consumers):
            for record in consumer.consume(1000, 0):
                if record.error() or record.offset() != offsets[number]:
                    sys.exit(f"offset {record.offset()} instead of {offsets[number]}: {record.error()}")
                offsets[number] += 1
                moved[number] += len(record.value())
        time.sleep(0.1)
    print(sum(moved) / seconds, len(throttles), sum(map(bool, moved)), flush=True)


def create():
    admin = AdminClient(common)
    for number in range(count):
        began = time.monotonic()
        admin.create_topics([NewTopic(f"{name}-{number}", 16)])[f"{name}-{number}"].result()
        print(time.monotonic() - began, flush=True)


{"produce": produce, "consume": consume, "create": create}[mode]()
# Closing would wait for muted connections.
os._exit(0)
