"""The group columns of confluent-kafka. rig/group_columns.py describes the input and the output."""

import sys

from confluent_kafka import AcknowledgeType, Consumer, KafkaException, ShareConsumer

POLL_SECONDS = 0.1


class Lacking(Exception):
    pass


def checked(messages):
    for message in messages:
        if message.error():
            raise KafkaException(message.error())
    return list(messages)


class Member:
    def __init__(self, protocol, address, group, topic, pattern, instance, assignor):
        settings = {"bootstrap.servers": address, "group.id": group, "fetch.wait.max.ms": 100}
        self.is_share, self.polled = protocol == "share", []
        if self.is_share:
            self.consumer = ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"})
        else:
            optional = {"group.instance.id": instance, "group.remote.assignor": assignor, "heartbeat.interval.ms": protocol == "classic" and 200}
            self.consumer = Consumer(settings | {"group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}
                                     | {key: value for key, value in optional.items() if value})
        self.consumer.subscribe([pattern or topic])

    def poll(self):
        self.polled = checked(self.consumer.poll(POLL_SECONDS) if self.is_share else self.consumer.consume(100, POLL_SECONDS))
        return [f"{each.topic()}:{each.partition()}:{each.offset()}:{each.delivery_count() or 0}" for each in self.polled]

    def assignment(self):
        return [f"{each.topic}:{each.partition}" for each in self.consumer.assignment()]

    def commit(self):
        self.consumer.commit(asynchronous=False)

    def acknowledge(self, *types):
        if "renew" in types:
            raise Lacking("no renewal of locks")
        for message, name in zip(self.polled, types):
            self.consumer.acknowledge(message, AcknowledgeType[name.upper()])
        for error in self.consumer.commit_sync().values():
            if error:
                raise error

    def close(self):
        self.consumer.close()


def main():
    members = {}
    for line in sys.stdin:
        command, name, *fields = line.rstrip("\n").split("\t")
        try:
            if command == "join":
                members[name] = Member(*fields)
            words = [] if command == "join" else getattr(members[name], command)(*fields)
            print("ok", " ".join(words or []), sep="\t", flush=True)
        except (KafkaException, Lacking) as error:
            print("skip" if isinstance(error, Lacking) else "error", " ".join(str(error).split()), sep="\t", flush=True)


main()
