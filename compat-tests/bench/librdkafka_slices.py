"""librdkafka (by confluent-kafka; Apache-2.0, BSD-2-Clause) as a load for `all`. It takes commands on stdin, which clients.py describes."""

import itertools
import json
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

TIMEOUT_SECONDS = 30


class Writer:
    def __init__(self, topic: str, settings: dict[str, str], values: list[bytes]) -> None:
        self.topic = topic
        self.values = values
        self.errors: list[object] = []
        # Only failures are reported, so that Python is not called for each record.
        self.producer = Producer({**settings, "delivery.report.only.error": True, "on_delivery": lambda error, _: self.errors.append(error)})
        self.partitions = len(self.producer.list_topics(topic, TIMEOUT_SECONDS).topics[topic].partitions)

    def run(self, count: int) -> float:
        begun = time.monotonic()
        for number, value in zip(range(count), itertools.cycle(self.values)):
            self.producer.produce(self.topic, value, partition=number % self.partitions)
        # Without delivery reports, nothing wakes a flush before its timeout.
        while self.producer.flush(0.002):
            pass
        if self.errors:
            raise RuntimeError(f"{len(self.errors)} records failed: {self.errors[0]}")
        return count / (time.monotonic() - begun)

    def close(self) -> None:
        del self.producer


class Reader:
    def __init__(self, topic: str, settings: dict[str, str]) -> None:
        self.consumer = Consumer({**settings, "group.id": topic, "enable.auto.commit": False})
        partitions = self.consumer.list_topics(topic, TIMEOUT_SECONDS).topics[topic].partitions
        self.beginnings = [TopicPartition(topic, partition, 0) for partition in partitions]

    def run(self, count: int) -> float:
        self.consumer.assign(self.beginnings)
        # The client's own timers decide when the first fetch goes out, so the clock starts after it.
        left = count - self.receive(1)
        begun = time.monotonic()
        while left:
            left -= self.receive(min(left, 1000))
        seconds = time.monotonic() - begun
        self.consumer.unassign()
        return count / seconds

    def receive(self, count: int) -> int:
        messages = self.consumer.consume(count, TIMEOUT_SECONDS)
        if not messages:
            raise RuntimeError(f"no record within {TIMEOUT_SECONDS} s")
        for message in messages:
            if message.error():
                raise RuntimeError(message.error())
        return len(messages)

    def close(self) -> None:
        self.consumer.close()


def main() -> None:
    values = Path(sys.argv[1]).read_bytes().splitlines()
    sessions: dict[str, Writer | Reader] = {}
    for line in sys.stdin:
        response = {}
        match line.split():
            case ["open", topic, mode, *words]:
                settings = dict(word.split("=", 1) for word in words)
                sessions[topic] = Writer(topic, settings, values) if mode == "produce" else Reader(topic, settings)
            case ["run", topic, count]:
                response = {"records_per_second": sessions[topic].run(int(count))}
            case ["close", topic]:
                sessions.pop(topic).close()
            case _:
                raise ValueError(line)
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    main()
