"""Commits one transaction after the other, each with a record and an offset, with librdkafka's default settings.

    steady_transactions.py ADDRESS PRODUCERS [SECONDS]      prints a line after each commit

With SECONDS, it sends the offset twice, and then waits that long before it commits, and after it has aborted."""

import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition


def commit_forever(address: str, number: int, pause: float) -> None:
    # With another name than the transactional id, the group can have another coordinator.
    group = Consumer({"group.id": f"billing{number * 7}", "log_level": 0}).consumer_group_metadata()
    producer = Producer({"bootstrap.servers": address, "transactional.id": f"steady-{number}", "log_level": 0})
    producer.init_transactions()
    while True:
        producer.begin_transaction()
        try:
            producer.produce("steady", b"record")
            for _ in range(2 if pause else 1):
                producer.send_offsets_to_transaction([TopicPartition("steady", 0, 1)], group)
            time.sleep(pause)
            producer.commit_transaction()
            print(f"committed {number}\n", end="", flush=True)
        except KafkaException:
            producer.abort_transaction()
            time.sleep(pause)
        time.sleep(0.2)


def main(address: str, producers: str, pause: str = "0") -> None:
    for number in range(int(producers)):
        threading.Thread(target=commit_forever, args=(address, number, float(pause))).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
