"""Clients of Python with their default timers. rig/default_clients.py describes the input and the output."""

import asyncio
import contextlib
import itertools
import os
import signal
import sys
import threading
from collections.abc import Iterator

CLOSING = threading.Event()


def handle(partition: int, value: bytes) -> bool:
    """True if the record is to be committed."""
    print(f"{partition}\n", end="", flush=True)
    if value != b"record":
        print(value.decode(), flush=True)
    if value == b"breakpoint" and "SKIP_BREAKPOINT" not in os.environ:
        os.environ["SKIP_BREAKPOINT"] = "1"
        signal.raise_signal(signal.SIGSTOP)
    return value == b"breakpoint"


@contextlib.contextmanager
def reported_commit(failure: type[Exception]) -> Iterator[None]:
    try:
        yield
        print("committed", flush=True)
    except failure as error:
        print(repr(error), flush=True)


def feed(address: str, name: str) -> None:
    from confluent_kafka import Producer
    producer = Producer({"bootstrap.servers": address, "log_level": 0})
    while not CLOSING.wait(0.02):
        for partition in range(3):
            producer.produce(name, "record", "key", partition)
        producer.poll(0)
    producer.flush()


def confluent(address: str, name: str, protocol: str = "classic", is_static: bool = False) -> None:
    from confluent_kafka import Consumer, KafkaException
    identity = {"group.instance.id": "instance"} if is_static else {}
    consumer = Consumer({"bootstrap.servers": address, "group.id": name, "group.protocol": protocol, "log_level": 0, **identity})
    consumer.subscribe([name])
    while not CLOSING.is_set():
        message = consumer.poll(0.1)
        if message is not None and not message.error() and handle(message.partition(), message.value()):
            with reported_commit(KafkaException):
                consumer.commit(message, asynchronous=False)
    consumer.close()


def kafka_python(address: str, name: str) -> None:
    from kafka import KafkaConsumer
    consumer = KafkaConsumer(name, bootstrap_servers=address, group_id=name)
    while not CLOSING.is_set():
        for record in itertools.chain(*consumer.poll(100).values()):
            if handle(record.partition, record.value):
                with reported_commit(RuntimeError):
                    consumer.commit()
    consumer.close()


async def aiokafka(address: str, name: str) -> None:
    from aiokafka import AIOKafkaConsumer
    async with AIOKafkaConsumer(name, bootstrap_servers=address, group_id=name) as consumer:
        while not CLOSING.is_set():
            for record in itertools.chain(*(await consumer.getmany(timeout_ms=100)).values()):
                if handle(record.partition, record.value):
                    with reported_commit(RuntimeError):
                        await consumer.commit()


def main() -> None:
    kind, address, name = sys.argv[1:]
    clients = {
        "feed": lambda: feed(address, name),
        "classic": lambda: confluent(address, name),
        "consumer": lambda: confluent(address, name, "consumer"),
        "static": lambda: confluent(address, name, is_static=True),
        "kafka-python": lambda: kafka_python(address, name),
        "aiokafka": lambda: asyncio.run(aiokafka(address, name)),
    }
    print("ready", flush=True)
    threads = [threading.Thread(target=clients[kind]) for _ in range(int(input()))]
    for thread in threads:
        thread.start()
    sys.stdin.read()
    CLOSING.set()
    for thread in threads:
        thread.join()
    print("closed")


if __name__ == "__main__":
    main()
