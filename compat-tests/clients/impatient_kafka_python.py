"""kafka-python with the arguments and commands of ImpatientProducer.java."""

import sys

from kafka import KafkaProducer
from kafka.errors import KafkaError


def follow(producer: KafkaProducer, topic: str, command: str, *values: str) -> None:
    if command == "write":
        for value in values:
            result = producer.send(topic, value.encode())
            if value != "unawaited":
                result.get()
    else:
        {"commit": producer.commit_transaction, "abort": producer.abort_transaction}[command]()
        producer.begin_transaction()


def main(addresses: str, topic: str) -> None:
    producer = KafkaProducer(bootstrap_servers=addresses.split(","), transactional_id=topic, linger_ms=100, request_timeout_ms=2000, delivery_timeout_ms=4000)
    producer.init_transactions()
    producer.begin_transaction()
    for line in sys.stdin:
        try:
            follow(producer, topic, *line.split())
            print("ok", flush=True)
        except KafkaError as error:
            print(error, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:3])
