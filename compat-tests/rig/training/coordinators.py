"""Loads of groups and transactions."""

from typing import Any

from rig.group_members import GROUP_RESOURCE, ClassicMember, ConsumerMember, Member, ShareMember, StreamsMember, settle
from rig.training.clients import NEWEST, SESSIONLESS, Consumer, Producer, Topic
from rig.training.records import VALUE
from rig.training.target import GROUP, RETRIABLE, Target

PARTITIONS = 4
ACCEPT = 1
RELEASE = 2
# The first version of Produce that adds its partitions to the transaction (KIP-890).
ADDS_PARTITIONS = 12


def offsets(topic: Topic, offset: int) -> list[dict[str, Any]]:
    return [{**topic, "Partitions": [{"PartitionIndex": index, "CommittedOffset": offset, "CommittedLeaderEpoch": 0} for index in range(2)]}]


def steady_heartbeat(member: Member) -> None:
    """Real members leave out what has not changed."""
    if member.kind == "classic":
        member.repeat_heartbeat()
    else:
        member.call(f"{member.kind.title()}GroupHeartbeat", 0 if member.kind == "streams" else 1, member.epoch)


def groups(target: Target) -> None:
    topic = target.create_topic("grouped", PARTITIONS)
    for kind, size, commit_versions in ((ClassicMember, 1, (7, 9)), (ConsumerMember, 3, (9, 10)), (StreamsMember, 2, (10,)), (ShareMember, 2, ())):
        group = f"{kind.kind}-group"
        admin = target.coordinator(GROUP, group)
        # The topology has two tasks for each partition.
        assignable = 2 * PARTITIONS if kind is StreamsMember else PARTITIONS
        for _ in range(target.scaled(6)):
            members = settle([kind(admin, group, "grouped") for _ in range(size)], assignable)
            for number in range(min(target.scaled(2000), 200)):
                member = members[number % size]
                steady_heartbeat(member)
                for version in commit_versions:
                    admin.call("OffsetCommit", version, GroupId=group, MemberId=member.id, GenerationIdOrMemberEpoch=member.epoch,
                               Topics=offsets(topic, number))
                if commit_versions and number % 5 == 0:
                    admin.call("OffsetFetch", 9, RequireStable=True, Groups=[{"GroupId": group, "Topics": [{**topic, "PartitionIndexes": [0, 1]}]}])
            for member in members:
                member.leave()


def queue(target: Target) -> None:
    """A share consumer, which acknowledges with its next fetch or in a request of its own."""
    topic = target.create_topic("queue")
    producer = Producer(target, topic, NEWEST)
    admin = target.connect()
    admin.configure(GROUP_RESOURCE, "workers", {"share.auto.offset.reset": "earliest"})
    [member] = settle([ShareMember(admin, "workers", "queue")], 1)
    accepted: list[dict[str, Any]] = []
    for number in range(target.scaled(2500)):
        producer.send([0], [VALUE[:20]] * 4)
        acquired = member.fetch(accepted)
        accepted = []
        if acquired and number % 4 == 0:
            member.acknowledge({offset: ACCEPT if offset % 50 else RELEASE for offset in acquired})
        elif acquired:
            # Records that are delivered again can leave gaps.
            firsts = sorted(offset for offset in acquired if offset - 1 not in acquired)
            lasts = sorted(offset for offset in acquired if offset + 1 not in acquired)
            accepted = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": [ACCEPT]} for first, last in zip(firsts, lasts, strict=True)]
    member.leave()


def transactions(target: Target) -> None:
    for dialect, count in ((NEWEST, 3500), (SESSIONLESS, 1000)):
        name = f"transactions-{dialect.name}"
        is_implicit = dialect.produce >= ADDS_PARTITIONS
        topic = target.create_topic(name, 2)
        producer = Producer(target, topic, dialect, transactional_id=name)
        consumer = Consumer(target, topic, dialect, read_committed=True)
        [member] = settle([ClassicMember(target.coordinator(GROUP, name), name, name)], 2)
        for number in range(target.scaled(count)):
            identity = {"TransactionalId": name, "ProducerId": producer.id, "ProducerEpoch": producer.epoch}
            consumer.ask()
            if not is_implicit:
                values = {**identity, "Topics": [{"Name": name, "Partitions": [0, 1]}]}
                producer.coordinator.call("AddPartitionsToTxn", 3, retry=RETRIABLE, **{f"V3AndBelow{key}": value for key, value in values.items()})
            producer.send([0, 1], [VALUE[:20]] * 2)
            if number % 2:
                producer.send([0], [VALUE], b"key")
            else:
                if not is_implicit:
                    producer.coordinator.call("AddOffsetsToTxn", 3, retry=RETRIABLE, GroupId=name, **identity)
                member.admin.call("TxnOffsetCommit", 6 if is_implicit else 3, retry=RETRIABLE, GroupId=name, MemberId=member.id,
                                  GenerationIdOrMemberEpoch=member.epoch, Topics=offsets(topic, number), **identity)
            ended = producer.coordinator.call("EndTxn", 5 if is_implicit else 3, retry=RETRIABLE, Committed=number % 15 != 0, **identity)
            if is_implicit:
                producer.adopt(ended)
            consumer.receive()
        Consumer(target, topic, dialect, read_committed=True, partition_bytes=4096).read_to_end()
        member.leave()
