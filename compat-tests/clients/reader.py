"""A member of a group that reads a topic until it is killed, and prints each record as Kafka's VerifiableConsumer does."""

import json
import sys
import time

from confluent_kafka import Consumer

address, topic, group = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": address, "group.id": group, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 500})
consumer.subscribe([topic])
while True:
    for message in consumer.consume(1000, 0.2):
        if message.error():
            print(message.error(), file=sys.stderr)
        else:
            print(json.dumps({"name": "record_data", "timestamp": time.time() * 1000, "partition": message.partition(),
                              "offset": message.offset(), "value": message.value().decode()}))
    sys.stdout.flush()
