"""A transactional producer whose writes time out soon. It follows commands on its standard input: `write VALUE...`, `commit` and `abort`.

Arguments: the brokers' addresses, the topic, which is also the transactional id, and the most records in a batch. Prints `ok` or an error after
each command. Only for the value `aborted` does it not wait for retries."""

import sys
import time

from confluent_kafka import KafkaError, KafkaException, Producer

TIMEOUT_SECONDS = 60
WRITE_SECONDS = 2
# librdkafka reuses the sequence numbers of records that wait for a retry when their transaction is aborted.
SLOW_RETRIES = {"request.timeout.ms": 500, "retry.backoff.ms": 5000, "retry.backoff.max.ms": 5000}


def follow(producer: Producer, topic: str, command: str, *values: str) -> None:
    if command == "write":
        errors: list[KafkaError | None] = []
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        deadline = time.monotonic() + (WRITE_SECONDS if "aborted" in values else TIMEOUT_SECONDS)
        # After an error, librdkafka can hold the remaining records until the abort.
        while producer.flush(0.1) and not any(errors):
            if time.monotonic() > deadline:
                raise KafkaException("records were not acknowledged in time")
        if error := next(filter(None, errors), None):
            raise KafkaException(error)
    else:
        {"commit": producer.commit_transaction, "abort": producer.abort_transaction}[command](TIMEOUT_SECONDS)
        producer.begin_transaction()


def main(address: str, topic: str, batch_records: str) -> None:
    producer = Producer({"bootstrap.servers": address, "transactional.id": topic, "batch.num.messages": batch_records, "log_level": 0, **SLOW_RETRIES})
    producer.list_topics(topic, TIMEOUT_SECONDS)
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.begin_transaction()
    for line in sys.stdin:
        try:
            follow(producer, topic, *line.split())
            print("ok", flush=True)
        except KafkaException as error:
            print(error, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
