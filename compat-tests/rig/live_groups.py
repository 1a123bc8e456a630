"""Consumer, share and streams groups whose members have fixed ids and stay where they are, for checks of what tools and pages show.

The members send raw heartbeats, and none after they have their assignment. So the broker needs `SETTINGS`."""

from typing import Any

from rig import software
from rig.messages import Client, Messages
from rig.steps import until

KINDS = ("consumer", "share", "streams")
SETTINGS = [
    *(f"group.{kind}.{setting}" for kind in KINDS for setting in (
        "session.timeout.ms=1800000", "max.session.timeout.ms=1800000", "heartbeat.interval.ms=200", "min.heartbeat.interval.ms=200",
        "assignment.interval.ms=0")),
    "group.streams.initial.rebalance.delay.ms=0",
    "share.coordinator.state.topic.num.partitions=1",
]
REBALANCE_TIMEOUT_MS = 1_800_000
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR.
RETRIABLE = (14, 15, 16)


class LiveGroups:
    """Members on one connection to a broker that coordinates all groups. `name` is their client id."""

    def __init__(self, address: str, name: str = "app") -> None:
        self.client = Client(Messages(software.jars(*software.KAFKA_COORDINATES)), address, name)
        self.epochs: dict[tuple[str, str], int] = {}

    def heartbeat(self, api: str, group: str, member: str, **values: Any) -> dict[str, Any]:
        """Sends a heartbeat with the member's epoch, until a coordinator takes it."""
        response: dict[str, Any] = {}
        values = {"GroupId": group, "MemberId": member, "MemberEpoch": self.epochs.get((group, member), 0), **values}

        def is_taken() -> bool:
            self.client.call("FindCoordinator", 3, Key=group)
            response.update(self.client.call(api, 1, **values))
            return response["ErrorCode"] not in RETRIABLE

        until(f"{group} has a coordinator", is_taken)
        if response["ErrorCode"]:
            raise RuntimeError(f"{api} of {group}: {response}")
        self.epochs[group, member] = response["MemberEpoch"]
        return response

    def join_consumer_group(self, group: str, member: str, topic: str, waits: bool = True, **values: Any) -> None:
        """Joins, and waits for partitions. Later members get none, because the first never gives any up."""
        def has_partitions() -> bool:
            response = self.heartbeat("ConsumerGroupHeartbeat", group, member, RebalanceTimeoutMs=REBALANCE_TIMEOUT_MS,
                                      SubscribedTopicNames=[topic], TopicPartitions=[], ServerAssignor="range", **values)
            return not waits or bool((response["Assignment"] or {}).get("TopicPartitions"))

        until(f"{member} has partitions", has_partitions)

    def join_share_group(self, group: str, member: str, topic: str) -> None:
        def has_partitions() -> bool:
            response = self.heartbeat("ShareGroupHeartbeat", group, member, SubscribedTopicNames=[topic])
            return bool((response["Assignment"] or {}).get("TopicPartitions"))

        until(f"{member} has partitions", has_partitions)

    def join_streams_group(self, group: str, member: str, topic: str, prefix: str | None = None) -> None:
        """Joins with a topology that repartitions the topic and counts. Its internal topics begin with `prefix`, by default the group."""
        repartition, changelog = (f"{prefix or group}-counts-{kind}" for kind in ("repartition", "changelog"))
        subtopologies = [{"SubtopologyId": "0", "SourceTopics": [topic], "RepartitionSinkTopics": [repartition]},
                         {"SubtopologyId": "1", "RepartitionSourceTopics": [{"Name": repartition}], "StateChangelogTopics": [{"Name": changelog}]}]
        tasks: dict[str, list[Any]] = {"ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": []}
        first = self.heartbeat("StreamsGroupHeartbeat", group, member, RebalanceTimeoutMs=REBALANCE_TIMEOUT_MS, ProcessId=f"process-of-{member}",
                               Topology={"Subtopologies": subtopologies}, **tasks)
        until(f"{member} has tasks", lambda: first["ActiveTasks"] or self.heartbeat("StreamsGroupHeartbeat", group, member)["ActiveTasks"])

    def commit(self, group: str, member: str, topic: str, offsets: dict[int, int]) -> None:
        partitions = [{"PartitionIndex": index, "CommittedOffset": offset} for index, offset in offsets.items()]
        response = self.client.call("OffsetCommit", 9, GroupId=group, MemberId=member, GenerationIdOrMemberEpoch=self.epochs[group, member],
                                    Topics=[{"Name": topic, "Partitions": partitions}])
        if any(partition["ErrorCode"] for partition in response["Topics"][0]["Partitions"]):
            raise RuntimeError(f"the commit of {group}: {response}")

    def leave(self, api: str, group: str, member: str) -> None:
        self.heartbeat(api, group, member, MemberEpoch=-1)
