"""Loads that write and read records."""

import json
import random
from concurrent.futures import ThreadPoolExecutor

from rig import wire
from rig.steps import until
from rig.training.clients import BY_NAME, DIALECTS, NEWEST, OLD, SESSIONLESS, Consumer, Producer, repeat
from rig.training.target import TIMEOUT_SECONDS, Target

VALUE = b"v" * 100
CODECS = ("gzip", "snappy", "lz4", "zstd")


def events(count: int, items: int) -> str:
    """Lines of JSON that compress as users' data does. An item adds about 45 bytes."""
    choose = random.Random(0).randrange
    orders = ({"id": number, "items": [{"sku": f"{choose(1 << 24):x}", "price": choose(9999), "count": choose(5)} for _ in range(items)]}
              for number in range(count))
    return "".join(json.dumps(order) + "\n" for order in orders)


def generate(target: Target, topic: str, count: int, properties: str, items: int = 2, options: str = "") -> None:
    """Produces with the perf tool, which is faster than Python at checksums and has all codecs."""
    payloads = f"{topic}.jsonl"
    (target.directory / payloads).write_text(events(500, items))
    target.tool(f"producer-perf-test --topic {topic} --num-records {target.scaled(count)} --throughput -1 --payload-file {payloads} {options} "
                f"--command-property buffer.memory=4000000 {properties}", is_counted=False)


def single_records(target: Target) -> None:
    topic = target.create_topic("single", 3)
    for dialect in (SESSIONLESS, BY_NAME, OLD):
        producer = Producer(target, topic, dialect)
        repeat(target, "Produce", dialect.produce, producer.request([0], [VALUE]), 8000)
        repeat(target, "Produce", dialect.produce, producer.request([1], [VALUE], b"key"), 4000, in_flight=5)
    generate(target, "single", 25_000, "acks=all enable.idempotence=true batch.size=1 linger.ms=0")


def waiting_consumers(target: Target) -> None:
    for dialect, partitions, count in ((NEWEST, 3, 7000), (SESSIONLESS, 2, 3000), (BY_NAME, 1, 1000), (OLD, 1, 3000)):
        topic = target.create_topic(f"waiting-{dialect.name}", partitions)
        producer = Producer(target, topic, dialect)
        # That is the default of the clients without sessions.
        consumer = Consumer(target, topic, dialect, read_committed=dialect is SESSIONLESS)
        for number in range(target.scaled(count)):
            consumer.ask()
            producer.send([number % partitions], [VALUE[number % 100:]], b"key" if number % 2 else None)
            consumer.receive()
    target.create_topic("latency")
    target.tool(f"e2e-latency --topic latency --num-records {target.scaled(8000)} --producer-acks all --record-size 100", is_counted=False)


def batches_and_backlog(target: Target) -> None:
    topic = target.create_topic("batches", 3, {"segment.bytes": str(32 << 20)})
    idempotent = "acks=all enable.idempotence=true batch.size=16384 linger.ms=5"
    generate(target, "batches", 200_000, idempotent)
    follower = Consumer(target, topic, NEWEST)
    with ThreadPoolExecutor() as pool:
        producing = pool.submit(generate, target, "batches", 150_000, idempotent, items=22)
        while not producing.done():
            follower.read_to_end()
        producing.result()
    for dialect in (SESSIONLESS, OLD):
        producer = Producer(target, topic, dialect)
        repeat(target, "Produce", dialect.produce, producer.request([0], [VALUE * 10] * 16, b"key"), 3000, in_flight=2)
        # Few, large records: these requests are for the path of large frames.
        repeat(target, "Produce", dialect.produce, producer.request([1], [VALUE * 40] * 32), 400, in_flight=2)
    generate(target, "batches", 80_000, "acks=1 enable.idempotence=false batch.size=1000000 linger.ms=20", items=22)
    # Small fetches repeat the search in a segment more often for the same bytes.
    for dialect, partition_bytes in zip(DIALECTS, (1 << 20, 1 << 20, 1 << 16, 1 << 17), strict=True):
        Consumer(target, topic, dialect, read_committed=dialect is SESSIONLESS, partition_bytes=partition_bytes).read_to_end()
    values = {"MaxWaitMs": 500, "MinBytes": 1, "Topics": [{**topic, "Partitions": [{"FetchOffset": 20, "PartitionMaxBytes": 1 << 17}]}]}
    repeat(target, "Fetch", NEWEST.fetch, values, 10_000)
    target.connect().call("DeleteTopics", 5, TopicNames=["batches"], TimeoutMs=TIMEOUT_SECONDS * 1000)


def codecs(target: Target) -> None:
    for codec in CODECS:
        target.create_topic(codec)
        generate(target, codec, 15_000, f"compression.type={codec} batch.size=16384 linger.ms=5")
        generate(target, codec, 5000, f"compression.type={codec} batch.size=500000 linger.ms=20")
        generate(target, codec, 2500, f"compression.type={codec} batch.size=1 linger.ms=0")
        # Here the broker compresses.
        topic = target.create_topic(f"to-{codec}", 1, {"compression.type": codec, "message.timestamp.type": "LogAppendTime"})
        repeat(target, "Produce", OLD.produce, Producer(target, topic, OLD).request([0], events(100, 2).encode().splitlines()), 25)


def many_partitions(target: Target) -> None:
    partitions = max(target.scaled(400), 20)
    topic = target.create_topic("wide", partitions)
    choices = random.Random(0)
    for dialect, count in ((NEWEST, 1000), (SESSIONLESS, 50)):
        producer = Producer(target, topic, dialect)
        consumer = Consumer(target, topic, dialect)
        for _ in range(target.scaled(count)):
            consumer.ask()
            producer.send(choices.sample(range(partitions), 8), [VALUE])
            consumer.receive()
    repeat(target, "Metadata", 13, {"Topics": None}, 100)


def compaction(target: Target) -> None:
    settings = {"cleanup.policy": "compact", "segment.bytes": str(1 << 20), "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "0"}
    topic = target.create_topic("compacted", 1, settings)
    producer = Producer(target, topic, SESSIONLESS)
    producer.send([0], [b"superseded"], b"first")
    producer.send([0], [None], b"first")
    keys = "--key-distribution random --record-key-range 10000"
    generate(target, "compacted", 20_000, "compression.type=lz4", options=keys)
    generate(target, "compacted", 80_000, "compression.type=none", options=keys)
    # Rolls the segment at any scale, since the active one is never cleaned.
    for _ in range(2):
        producer.send([0], [VALUE * 6000], b"filler")
    connection = target.connect().connections[""].connection
    until("the log is compacted", lambda: b"superseded" not in connection.call(wire.fetch("compacted", {0: 0})), TIMEOUT_SECONDS)
    Consumer(target, topic, NEWEST).read_to_end()
