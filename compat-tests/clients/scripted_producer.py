"""A transactional producer that follows commands on its standard input: `write TOPIC KEY COUNT`, `commit` and `abort`.

Arguments: the broker's address and the transactional id. Prints `ok` after its start and after each command, or an error with which it ends."""

import sys

from confluent_kafka import KafkaException, Producer

TIMEOUT_SECONDS = 60
VALUE = b"." * 1000


def follow_commands(producer: Producer) -> None:
    # Without a connection, librdkafka waits half a second before it looks for the coordinator.
    producer.list_topics(timeout=TIMEOUT_SECONDS)
    producer.init_transactions(TIMEOUT_SECONDS)
    producer.begin_transaction()
    print("ok", flush=True)
    for line in sys.stdin:
        match line.split():
            case ["write", topic, key, count]:
                # Otherwise librdkafka takes up to a second to look for a new topic.
                producer.list_topics(topic, TIMEOUT_SECONDS)
                for _ in range(int(count)):
                    producer.produce(topic, VALUE, key)
                if producer.flush(TIMEOUT_SECONDS):
                    raise KafkaException("records were not acknowledged")
            case ["commit"]:
                producer.commit_transaction(TIMEOUT_SECONDS)
                producer.begin_transaction()
            case ["abort"]:
                producer.abort_transaction(TIMEOUT_SECONDS)
                producer.begin_transaction()
            case _:
                raise ValueError(f"unknown command: {line}")
        print("ok", flush=True)


if __name__ == "__main__":
    try:
        follow_commands(Producer({"bootstrap.servers": sys.argv[1], "transactional.id": sys.argv[2], "log_level": 0}))
    except KafkaException as error:
        print(error, flush=True)
