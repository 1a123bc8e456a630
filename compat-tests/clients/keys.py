"""Writes a record for each line "TOPIC string KEY VALUE" with librdkafka's default partitioner, for the check `write-plan`."""

import sys

from confluent_kafka import Producer


def main(address: str) -> None:
    errors = []
    producer = Producer({"bootstrap.servers": address, "on_delivery": lambda error, _: error and errors.append(error)})
    for line in sys.stdin:
        topic, _, key, value = line.split()
        producer.produce(topic, value, key)
    if producer.flush(60) or errors:
        sys.exit(f"records were not acknowledged: {errors}")


if __name__ == "__main__":
    main(sys.argv[1])
