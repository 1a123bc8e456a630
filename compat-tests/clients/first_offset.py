"""Starts a librdkafka consumer, and prints the offset of the first record that it gets.

Arguments: address, topic, group, and `subscribe`, `assign` or `reassign`. The last changes the assignment all the time, so that responses
to OffsetFetch arrive for an earlier one."""

import sys

from confluent_kafka import OFFSET_END, Consumer, TopicPartition

address, topic, group, mode = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": address, "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest",
                     "log_level": 0})
if mode == "subscribe":
    consumer.subscribe([topic])
else:
    consumer.incremental_assign([TopicPartition(topic, 0)])
print("started", flush=True)
while (record := consumer.poll(0.3)) is None or record.error():
    if mode == "reassign":
        other = [TopicPartition(topic, 1, OFFSET_END)]
        consumer.incremental_assign(other)
        consumer.incremental_unassign(other)
print(record.offset(), flush=True)
consumer.close()
