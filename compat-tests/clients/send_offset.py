"""Commits an offset of partition 0 in a transaction of librdkafka.

Arguments: address, topic, group and offset."""

import sys

from confluent_kafka import Consumer, Producer, TopicPartition

address, topic, group, offset = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": address, "group.id": group})
producer = Producer({"bootstrap.servers": address, "transactional.id": group})
producer.init_transactions()
producer.begin_transaction()
producer.send_offsets_to_transaction([TopicPartition(topic, 0, int(offset))], consumer.consumer_group_metadata())
producer.commit_transaction()
consumer.close()
