"""Sends every API that Ottla serves to Ottla and to Kafka: without rights, without each of the needed ones, and with exactly those.

The responses must be equal, and each right must make a difference. Each set of rights belongs to a user of its own, so no step waits for ACLs."""

import contextlib
import re
import struct
import tempfile
import time
import uuid
from dataclasses import dataclass
from pathlib import Path

from differential.compare import RECENT_MS, Normal, differences
from differential.groups import BROKER_SETTINGS, joining
from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.messages import Client, Messages
from rig.steps import isolated, total, until

BROKER, CONTROLLER = "broker", "controller"
RESOURCES = {"Topic": 2, "Group": 3, "Cluster": 4, "TransactionalId": 5, "User": 7}
OPERATIONS = {"Read": 3, "Write": 4, "Create": 5, "Delete": 6, "Alter": 7, "Describe": 8, "ClusterAction": 9, "DescribeConfigs": 10, "AlterConfigs": 11,
              "IdempotentWrite": 12, "CreateTokens": 13, "DescribeTokens": 14}
DENIALS = {29, 30, 31, 53, 65}
UNKNOWN_SERVER_ERROR = -1
USERS = 150
# Kafka runs too briefly to gain from its second compiler.
JVM = ("-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
PATTERN_RIGHTS = ("Read Group pattern", "Describe Topic t")
RECORD = wire.batch([b"queued"])
# What a broker chooses by itself.
CHOSEN = re.compile(r"(Hmac|SubscriptionId|ProducerIdStart)$")
# Kafka's message quotes the whole request.
QUOTED = re.compile(r"(?s)Request .* needs \w+ permission\.")


@dataclass
class Step:
    """`rights` are like `Read Topic t, Alter Cluster`. By default it is sent in all versions, and to each listener that has the API.
    A value that is a function is called for each request."""

    api: str
    rights: str
    values: dict
    versions: range = range(100)
    listener: str | None = None

    def needed(self) -> tuple[str, ...]:
        return tuple(right for right in self.rights.split(", ") if right)

    def lacking(self) -> list[tuple[str, ...]]:
        """No rights, and all but one."""
        needed = self.needed()
        return list(dict.fromkeys([(), *(needed[:at] + needed[at + 1:] for at in range(len(needed)))])) if needed else []


def step(api: str, rights: str = "", versions: range = range(100), on: str | None = None, **values) -> Step:
    return Step(api, rights, values, versions, on)


def topic(side: Side, name: str = "t", **partition) -> list[dict]:
    """One partition, under each name that requests have for these fields."""
    partitions = [{"PartitionMaxBytes": 1 << 20, **partition}]
    return [{"Name": name, "Topic": name, "TopicId": side.given.get(name, uuid.UUID(int=0)), "Partitions": partitions, "PartitionData": partitions, "PartitionIndexes": [0]}]


def data_steps(side: Side) -> list[Step]:
    t, numbers = topic(side), [{"Name": "t", "Partitions": [0]}]
    follower = {"ReplicaId": 7, "ReplicaState": {"ReplicaId": 7}}
    return [
        step("Produce", "Write Topic t", Acks=-1, TimeoutMs=30_000, TopicData=topic(side, Records=wire.batch([b"secret"]))),
        step("Fetch", "Read Topic t", on=BROKER, Topics=t),
        step("Fetch", "ClusterAction Cluster", range(16), BROKER, Topics=t, **follower),
        step("ListOffsets", "Describe Topic t", ReplicaId=-1, TimeoutMs=30_000, Topics=topic(side, Timestamp=-1)),
        step("OffsetForLeaderEpoch", "Describe Topic t", Topics=t),
        step("OffsetForLeaderEpoch", "ClusterAction Cluster", Topics=t),
        step("DescribeProducers", "Read Topic t", Topics=t),
        step("DeleteRecords", "Delete Topic t", Topics=t, TimeoutMs=30_000),
        step("DescribeLogDirs", "Describe Cluster", Topics=[{"Topic": "t", "Partitions": [0]}]),
        step("AlterReplicaLogDirs", "Alter Cluster", Dirs=[{"Path": "/nowhere", "Topics": numbers}]),
    ]


def topic_steps(side: Side) -> list[Step]:
    def new(name: str) -> dict:
        return {"Topics": [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1}], "validateOnly": True}

    def deletion(name: str) -> dict:
        return {"Topics": [{"Name": name}], "TopicNames": [name], "TimeoutMs": 30_000}

    def by_id(name: str) -> list[dict]:
        return [{"Name": None, "TopicId": side.given[name]}]

    operations = {"IncludeTopicAuthorizedOperations": True}
    return [
        step("Metadata", "Describe Topic t", Topics=[{"Name": "t"}], **operations),
        step("Metadata", "Write Topic t", range(12, 100), Topics=by_id("t"), **operations),
        step("Metadata", "Describe Topic t", range(1, 100), Topics=None),
        step("Metadata", "Describe Topic missing", range(4, 100), Topics=[{"Name": "missing"}], AllowAutoTopicCreation=False),
        step("Metadata", "Describe Topic automatic, Create Topic automatic", Topics=[{"Name": "automatic"}]),
        step("Metadata", "Describe Topic second, Create Cluster", Topics=[{"Name": "second"}]),
        step("Metadata", "Describe Cluster, Create Cluster", range(8, 11), IncludeClusterAuthorizedOperations=True),
        step("DescribeTopicPartitions", "Read Topic t", Topics=[{"Name": "t"}]),
        step("DescribeTopicPartitions", "Describe Topic t"),
        step("CreateTopics", "Create Topic new", **new("new")),
        step("CreateTopics", "Create Cluster, DescribeConfigs Topic new", **new("new")),
        step("CreatePartitions", "Alter Topic t", Topics=[{"Name": "t", "Count": 2, "Assignments": None}], TimeoutMs=30_000, ValidateOnly=True),
        step("DeleteTopics", "Describe Topic missing", **deletion("missing")),
        step("DeleteTopics", "Delete Topic by-name", **deletion("by-name")),
        step("DeleteTopics", "Delete Cluster", **deletion("by-cluster")),
        step("DeleteTopics", "Delete Topic by-id", range(6, 100), BROKER, Topics=by_id("by-id"), TimeoutMs=30_000),
    ]


def group_steps(side: Side) -> list[Step]:
    t, member = topic(side, CommittedOffset=1), {"GroupId": "g", "MemberId": "m"}
    return [
        step("FindCoordinator", "Describe Group g", Key="g", CoordinatorKeys=["g"]),
        step("FindCoordinator", "Describe TransactionalId x", range(1, 100), Key="x", KeyType=1, CoordinatorKeys=["x"]),
        step("OffsetCommit", "Read Group g, Read Topic t", GroupId="g", Topics=t),
        step("OffsetFetch", "Describe Group g, Describe Topic t", GroupId="g", Topics=t, Groups=[{"GroupId": "g", "Topics": t}]),
        step("OffsetFetch", "Describe Group g, Describe Topic t", range(2, 100), GroupId="g", Topics=None, Groups=[{"GroupId": "g", "Topics": None}]),
        step("ListGroups", "Describe Group g"),
        step("ListGroups", "Describe Cluster"),
        step("DescribeGroups", "Describe Group g", Groups=["g"], IncludeAuthorizedOperations=True),
        step("JoinGroup", "Read Group g", **member, SessionTimeoutMs=30_000, ProtocolType="consumer", Protocols=[{"Name": "range"}]),
        step("SyncGroup", "Read Group g", **member, ProtocolType="consumer", ProtocolName="range"),
        step("Heartbeat", "Read Group g", **member),
        step("LeaveGroup", "Read Group g", **member, Members=[{"MemberId": "m"}]),
        step("OffsetDelete", "Delete Group g, Read Topic t", GroupId="g", Topics=t),
        step("DeleteGroups", "Delete Group missing", GroupsNames=["missing"]),
    ]


def member_steps() -> list[Step]:
    """Of consumer, share and streams groups. Those that are described have a member from `Side.form_groups`."""
    def join(group: str, kind: str, **values) -> dict:
        return {"GroupId": group, "MemberId": "m", **joining(kind, "t"), **values}

    def with_store(name: str) -> dict:
        return join(name, "streams", Topology={"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": ["t"], "StateChangelogTopics": [{"Name": name}]}]})

    operations = {"IncludeAuthorizedOperations": True}
    sink = {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": ["t"], "RepartitionSinkTopics": ["hidden"]}]}
    return [
        step("ConsumerGroupHeartbeat", "Read Group new-consumer, Describe Topic t", **join("new-consumer", "consumer")),
        step("ConsumerGroupDescribe", "Describe Group consumer, Describe Topic t", GroupIds=["consumer"], **operations),
        # These rights would not be enough if the pattern had found the topic that its member may not describe.
        step("ConsumerGroupDescribe", "Describe Group pattern, Describe Topic t", GroupIds=["pattern"]),
        step("ShareGroupHeartbeat", "Read Group new-share, Describe Topic missing", **join("new-share", "share", SubscribedTopicNames=["missing"])),
        step("ShareGroupDescribe", "Describe Group share, Describe Topic queue", GroupIds=["share"], **operations),
        step("StreamsGroupHeartbeat", "Read Group new-streams, Describe Topic t, Describe Topic hidden", **join("new-streams", "streams", Topology=sink)),
        step("StreamsGroupHeartbeat", "Read Group one, Describe Topic t, Describe Topic one, Create Topic one", **with_store("one")),
        step("StreamsGroupHeartbeat", "Read Group two, Describe Topic t, Describe Topic two, Create Cluster", **with_store("two")),
        step("StreamsGroupDescribe", "Describe Group streams, Describe Topic t", GroupIds=["streams"], **operations),
        step("StreamsGroupTopologyDescriptionUpdate", "Read Group streams", GroupId="streams", MemberId="m"),
    ]


def share_steps(side: Side) -> list[Step]:
    def new_session() -> int:
        side.administer("ShareFetch", 2, **member)
        return 1

    member, named = {"GroupId": "share", "MemberId": "m"}, [{"TopicName": "queue", "Partitions": [0]}]
    altered = {"GroupId": "altered", "Topics": [{"TopicName": "queue", "Partitions": [{"StartOffset": 1}]}]}
    accepted = topic(side, "queue", AcknowledgementBatches=[{"AcknowledgeTypes": [1]}])
    return [
        step("ShareFetch", "Read Group share, Read Topic queue", **member, MaxWaitMs=20_000, MinBytes=1, MaxRecords=1, BatchSize=1, Topics=topic(side, "queue")),
        step("ShareAcknowledge", "Read Group share, Read Topic queue", **member, ShareSessionEpoch=new_session, Topics=accepted),
        *(step("DescribeShareGroupOffsets", "Describe Group share, Describe Topic queue", Groups=[{"GroupId": "share", "Topics": topics}]) for topics in (named, None)),
        step("AlterShareGroupOffsets", "Read Group altered, Read Topic queue", **altered),
        step("DeleteShareGroupOffsets", "Delete Group altered, Read Topic queue", **altered),
        step("FindCoordinator", "ClusterAction Cluster", range(6, 100), KeyType=2, CoordinatorKeys=["share:AAAAAAAAAAAAAAAAAAAACQ:0"]),
        *(step(api, "ClusterAction Cluster", GroupId="state", Topics=topic(side, "queue"))
          for api in ("InitializeShareGroupState", "WriteShareGroupState", "ReadShareGroupState", "ReadShareGroupStateSummary", "DeleteShareGroupState")),
    ]


def transaction_steps(side: Side) -> list[Step]:
    producer, numbers = {"TransactionalId": "x", "ProducerId": side.given["producer"]}, [{"Name": "t", "Partitions": [0]}]
    old = {"V3AndBelow" + name: value for name, value in {**producer, "Topics": numbers}.items()}
    marker = [{"ProducerId": 4711, "Topics": [{"Name": "missing", "PartitionIndexes": [0]}]}]
    return [
        step("InitProducerId", "IdempotentWrite Cluster", TransactionalId=None),
        step("InitProducerId", "Write Topic t", TransactionalId=None),
        step("InitProducerId", "Write TransactionalId y", range(6), TransactionalId="y", TransactionTimeoutMs=600_000),
        step("AddPartitionsToTxn", "Write TransactionalId x, Write Topic t", range(4), **old),
        step("AddPartitionsToTxn", "ClusterAction Cluster", range(4, 100), Transactions=[{**producer, "VerifyOnly": True, "Topics": numbers}]),
        step("AddOffsetsToTxn", "Write TransactionalId x, Read Group g", **producer, GroupId="g"),
        step("TxnOffsetCommit", "Write TransactionalId x, Read Group g, Read Topic t", **producer, GroupId="g", Topics=topic(side)),
        step("DescribeTransactions", "Describe TransactionalId x, Describe Topic t", TransactionalIds=["x"]),
        step("ListTransactions", "Describe TransactionalId x"),
        step("EndTxn", "Write TransactionalId x", **producer, Committed=True),
        step("WriteTxnMarkers", "Alter Cluster", Markers=marker),
        step("WriteTxnMarkers", "ClusterAction Cluster", Markers=marker),
    ]


def setting_steps() -> list[Step]:
    steps = []
    for kind, name, resource, key in [(2, "t", "Topic t", "retention.ms"), (4, "1", "Cluster", "log.retention.ms"), (16, "m", "Cluster", "interval.ms"),
                                      (32, "g", "Group g", "consumer.session.timeout.ms")]:
        resources = [{"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": [key], "Configs": [{"Name": key, "Value": "50000"}]}]
        steps.append(step("DescribeConfigs", f"DescribeConfigs {resource}", on=None if kind == 2 else BROKER, Resources=resources))
        steps += [step(api, f"AlterConfigs {resource}", Resources=resources, ValidateOnly=True) for api in ("AlterConfigs", "IncrementalAlterConfigs")]
    invalid = [{"ResourceType": 4, "ResourceName": "1", "Configs": [{"Name": "log.retention.ms", "Value": "text"}]}]
    logger = [{"ResourceType": 8, "ResourceName": "1", "ConfigurationKeys": ["none"], "Configs": [{"Name": "root", "Value": "INFO"}]}]
    quota = [{"Entity": [{"EntityType": "user", "EntityName": "other"}], "Ops": [{"Key": "producer_byte_rate", "Value": 1000}]}]
    return [
        *steps,
        *(step(api, "AlterConfigs Cluster", on=BROKER, Resources=invalid) for api in ("AlterConfigs", "IncrementalAlterConfigs")),
        step("DescribeConfigs", "DescribeConfigs Cluster", Resources=logger),
        step("IncrementalAlterConfigs", "AlterConfigs Cluster", on=BROKER, Resources=logger, ValidateOnly=True),
        step("IncrementalAlterConfigs", "ClusterAction Cluster", on=CONTROLLER, Resources=logger, ValidateOnly=True),
        step("ListConfigResources", "DescribeConfigs Cluster", ResourceTypes=[4]),
        step("DescribeClientQuotas", "DescribeConfigs Cluster"),
        step("AlterClientQuotas", "AlterConfigs Cluster", Entries=quota, ValidateOnly=True),
    ]


def security_steps() -> list[Step]:
    def matching(name: str) -> dict:
        return {"ResourceTypeFilter": 2, "ResourceNameFilter": name, "PatternTypeFilter": 2, "PrincipalFilter": None, "HostFilter": None, "Operation": 1, "PermissionType": 1}

    valid = acl("other", "Read Topic created")
    changes = [{}, {}, {"Host": "10.0.0.0/8"}, {"Host": ""}, {"Principal": "other"}, {"ResourceName": ""}, {"ResourceType": 4}, {"Operation": 99}]
    return [
        step("CreateAcls", "Alter Cluster", Creations=[{**valid, **change} for change in changes]),
        step("DescribeAcls", "Describe Cluster", **matching("described")),
        step("DeleteAcls", "Alter Cluster", Filters=[matching("deleted"), {**matching("t"), "Operation": 99}]),
        step("DescribeUserScramCredentials", "Describe Cluster", Users=[{"Name": "other"}]),
        step("AlterUserScramCredentials", "Alter Cluster", Deletions=[{"Name": "other", "Mechanism": 1}]),
        step("CreateDelegationToken", "CreateTokens User User:other", range(3, 100), BROKER, OwnerPrincipalType="User", OwnerPrincipalName="other", MaxLifetimeMs=3_600_000),
        step("CreateDelegationToken", "CreateTokens User User:third", range(3, 100), CONTROLLER, OwnerPrincipalType="User", OwnerPrincipalName="third", MaxLifetimeMs=3_600_000),
        step("DescribeDelegationToken", "DescribeTokens User User:admin", on=BROKER, Owners=[{"PrincipalType": "User", "PrincipalName": "admin"}]),
        step("DescribeDelegationToken", on=CONTROLLER, Owners=[]),
        step("RenewDelegationToken", Hmac=b"unknown"),
        step("ExpireDelegationToken", Hmac=b"unknown"),
        step("ApiVersions", ClientSoftwareName="check", ClientSoftwareVersion="1"),
        step("SaslAuthenticate"),
        step("SaslHandshake", versions=range(1, 2), Mechanism="PLAIN"),
        step("GetTelemetrySubscriptions"),
        step("PushTelemetry"),
    ]


def cluster_steps(side: Side) -> list[Step]:
    """Where a request would change the cluster, it has an error that is found after the rights."""
    foreign, log = {"ClusterId": "AAAAAAAAAAAAAAAAAAAAAg"}, [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]
    inner = side.messages.request("CreatePartitions", 1)
    forwarded = wire.frame(inner.key, 1, inner.write({"Topics": [{"Name": "t", "Count": 2, "Assignments": None}], "TimeoutMs": 30_000}))[4:]
    return [
        step("DescribeCluster", "Describe Cluster, Create Cluster", on=BROKER, IncludeClusterAuthorizedOperations=True),
        step("DescribeCluster", "Alter Cluster", range(1, 100), CONTROLLER, EndpointType=2, IncludeClusterAuthorizedOperations=True),
        step("DescribeQuorum", "Describe Cluster", Topics=log),
        step("ElectLeaders", "Alter Cluster", TopicPartitions=[{"Topic": "t", "Partitions": [0]}]),
        step("AlterPartitionReassignments", "Alter Cluster", Topics=topic(side)),
        step("ListPartitionReassignments", "Describe Cluster", Topics=topic(side)),
        step("UpdateFeatures", "Alter Cluster", FeatureUpdates=[{"Feature": "unknown", "MaxVersionLevel": 1}]),
        step("UnregisterBroker", "Alter Cluster", BrokerId=7),
        step("UnregisterController", "Alter Cluster", ControllerId=7),
        *(step(api, "Alter Cluster", **foreign) for api in ("AddRaftVoter", "RemoveRaftVoter")),
        *(step(api, "ClusterAction Cluster", on=CONTROLLER, **foreign)
          for api in ("Vote", "BeginQuorumEpoch", "EndQuorumEpoch", "Fetch", "FetchSnapshot", "UpdateRaftVoter", "BrokerRegistration")),
        *(step(api, "ClusterAction Cluster", BrokerId=7, Topics=topic(side)) for api in ("BrokerHeartbeat", "AllocateProducerIds", "AlterPartition", "AssignReplicasToDirs")),
        step("ControllerRegistration", "ClusterAction Cluster", ControllerId=7, IncarnationId=uuid.UUID(int=7)),
        step("Envelope", "ClusterAction Cluster", RequestData=forwarded, RequestPrincipal=b"\0\0\5User\6other\0\0", ClientHostAddress=bytes([127, 0, 0, 1])),
    ]


def acl(user: str, right: str) -> dict:
    operation, kind, name = [*right.split(), "kafka-cluster"][:3]
    return {"ResourceType": RESOURCES[kind], "ResourceName": name, "Principal": f"User:{user}", "Host": "*", "Operation": OPERATIONS[operation], "PermissionType": 3}


def errors(response: dict) -> set[int]:
    return {int(code) for code in re.findall(r"(?<!Config)ErrorCode': (-?\d+)", repr(response))} - {0}


class Side:
    """One of the two brokers. `given` has what it has chosen, by name."""

    name = "<none>"

    def __init__(self, directory: Path, kafka: bool, binary: Path, messages: Messages) -> None:
        ports = free_ports(2)
        self.broker, self.messages, self.given, self.users = Broker(directory, kafka, binary, ports, self.settings(), jvm=JVM), messages, {}, {}
        self.clients = {}
        self.base_time = int(time.time() * 1000) - 5 * RECENT_MS

    def settings(self) -> list[str]:
        users = " ".join(f'user_{user}="secret"' for user in ["admin", *(f"u{number}" for number in range(USERS))])
        module = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret" {users};'
        return ["listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
                "sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN", "sasl.mechanism.controller.protocol=PLAIN",
                *(f"listener.name.{listener}.plain.sasl.jaas.config={module}" for listener in ("plaintext", "controller")),
                "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
                "delegation.token.secret.key=secret", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", *BROKER_SETTINGS]

    def connect(self, user: str, listener: str) -> Client:
        client = Client(self.messages, f"{self.broker.host}:{self.broker.ports[listener == CONTROLLER]}")
        client.call("SaslHandshake", 1, Mechanism="PLAIN")
        if failed := errors(client.call("SaslAuthenticate", 1, AuthBytes=f"\0{user}\0secret".encode())):
            raise RuntimeError(f"{user} cannot log in: {failed}")
        return client

    def call(self, user: str, listener: str, api: str, version: int, values: dict) -> dict:
        if (user, listener) not in self.clients:
            self.clients[user, listener] = self.connect(user, listener)
        try:
            return self.clients[user, listener].call(api, version, **values)
        except (ConnectionError, struct.error):
            self.clients.pop((user, listener)).close()
            return {"Connection": "closed"}
        finally:
            # A handshake begins another login.
            if api.startswith("Sasl") and (client := self.clients.pop((user, listener), None)):
                client.close()

    def administer(self, api: str, version: int, **values) -> dict:
        """Repeats a request until it succeeds, because coordinators load and metadata spread."""
        responses = []
        until(f"{api} succeeds", lambda: responses.append(self.call("admin", BROKER, api, version, values)) or not errors(responses[-1]))
        return responses[-1]

    def served(self, listener: str) -> dict[str, range]:
        names = {definition["apiKey"]: name.removesuffix("Request") for name, definition in self.messages.definitions.items() if definition["type"] == "request"}
        apis = self.call("admin", listener, "ApiVersions", 2, {})["ApiKeys"]
        return {names[api["ApiKey"]]: range(api["MinVersion"], api["MaxVersion"] + 1) for api in apis}

    def prepare(self) -> list[Step]:
        """Creates what the steps use, and their users' ACLs."""
        topics = [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1} for name in ("t", "by-name", "by-id", "by-cluster", "queue", "hidden")]
        self.given.update({each["Name"]: each["TopicId"] for each in self.administer("CreateTopics", 7, Topics=topics)["Topics"]})
        self.administer("ListOffsets", 1, ReplicaId=-1, Topics=topic(self, Timestamp=-1))
        for kind in (0, 1):
            self.administer("FindCoordinator", 1, Key="g", KeyType=kind)
        self.administer("OffsetCommit", 8, GroupId="g", Topics=topic(self))
        self.given["producer"] = self.administer("InitProducerId", 4, TransactionalId="x", TransactionTimeoutMs=600_000)["ProducerId"]
        self.administer("CreateDelegationToken", 2, MaxLifetimeMs=3_600_000)
        # Without a subscription, the APIs of telemetry are not announced.
        self.administer("AlterConfigs", 2, Resources=[{"ResourceType": 16, "ResourceName": "all", "Configs": [{"Name": "metrics", "Value": "*"}]}])
        steps = [*data_steps(self), *topic_steps(self), *group_steps(self), *member_steps(), *share_steps(self), *transaction_steps(self), *setting_steps(),
                 *security_steps(), *cluster_steps(self)]
        sets = dict.fromkeys([*(rights for each in steps for rights in (*each.lacking(), each.needed())), PATTERN_RIGHTS])
        self.users = {rights: f"u{number}" for number, rights in enumerate(sets)}
        self.grant([(user, right) for rights, user in self.users.items() for right in rights] + [("other", f"Read Topic {name}") for name in ("described", "deleted")])
        until("the ACLs are in force", lambda: not errors(self.call(self.users[("Describe Cluster",)], BROKER, "DescribeLogDirs", 4, {})))
        self.form_groups()
        return steps

    def form_groups(self) -> None:
        """Groups with one member that has its assignment, and a record for the share group."""
        def form(user: str, api: str, group: str, values: dict) -> None:
            def is_assigned() -> bool:
                response = self.call(user, BROKER, api, 1, {"GroupId": group, "MemberId": "m", **values})
                if not errors(response):
                    values.update(MemberEpoch=response["MemberEpoch"])
                return bool(response.get("ActiveTasks") or (response.get("Assignment") or {}).get("TopicPartitions"))
            until(f"the member of {group} has an assignment", is_assigned)

        self.administer("AlterConfigs", 2, Resources=[{"ResourceType": 32, "ResourceName": "share", "Configs": [{"Name": "share.auto.offset.reset", "Value": "earliest"}]}])
        self.administer("Produce", 9, Acks=-1, TimeoutMs=30_000, TopicData=topic(self, "queue", Records=RECORD))
        self.administer("FindCoordinator", 6, KeyType=2, CoordinatorKeys=["share:AAAAAAAAAAAAAAAAAAAACQ:0"])
        for group in ("state", "altered"):
            self.administer("ReadShareGroupStateSummary", 0, GroupId=group, Topics=topic(self, "queue"))
        form("admin", "ConsumerGroupHeartbeat", "consumer", joining("consumer", "t"))
        form("admin", "ShareGroupHeartbeat", "share", joining("share", "queue"))
        form("admin", "StreamsGroupHeartbeat", "streams", joining("streams", "t"))
        form(self.users[PATTERN_RIGHTS], "ConsumerGroupHeartbeat", "pattern", joining("consumer") | {"SubscribedTopicNames": [], "SubscribedTopicRegex": "t|hidden"})

    def grant(self, rights: list[tuple[str, str]]) -> None:
        self.administer("CreateAcls", 3, Creations=[acl(user, right) for user, right in rights])

    def response(self, each: Step, rights: tuple[str, ...], listener: str, version: int) -> dict:
        """The response as {path: value}."""
        values = {name: value() if callable(value) else value for name, value in each.values.items()}
        response = self.call(self.users[rights], listener, each.api, version, values)
        # Kafka tells the id of a topic that the user may not read.
        if each.api == "AlterShareGroupOffsets" and errors(response):
            response["Responses"] = [{**topic, "TopicId": None} for topic in response["Responses"]]
        flat = Normal(self).flat(response, each.api)
        return {path: QUOTED.sub("Cluster authorization failed.", value) if isinstance(value, str) else value for path, value in flat.items() if not CHOSEN.search(path)}


def problems(sides: list[Side], steps: tuple[Step, Step], listener: str, versions: list[int]) -> list[str]:
    """Sends a step to Kafka and Ottla. With all rights only its last version is sent, because it may change something."""
    found, last, needed = [], {}, steps[0].needed()
    for rights, version in [*((rights, version) for rights in steps[0].lacking() for version in versions), (needed, versions[-1])]:
        kafka, last[rights] = (side.response(each, rights, listener, version) for side, each in zip(sides, steps))
        # Kafka fails with an exception inside, which is no response to copy.
        if kafka.get("ErrorCode") == UNKNOWN_SERVER_ERROR:
            continue
        found += [f"version {version} with {rights}: {path}: Kafka {theirs!r:.200}, Ottla {ours!r:.200}" for path, theirs, ours in differences(kafka, last[rights])]
    allowed = last.pop(needed)
    if any(path.endswith("ErrorCode") and "Config" not in path and value in DENIALS for path, value in allowed.items()):
        found.append(f"the rights are not enough: {allowed}")
    return found + [f"{rights} are enough" for rights, response in last.items() if response == allowed]


def walk(sides: list[Side]) -> tuple[int, int, int]:
    counts, steps = [], list(zip(*(side.prepare() for side in sides)))
    served = {listener: [side.served(listener) for side in sides] for listener in (BROKER, CONTROLLER)}
    missing = {(listener, api) for listener, (_, ours) in served.items() for api in ours}
    for pair in steps:
        for listener, (theirs, ours) in served.items():
            api = pair[0].api
            if pair[0].listener not in (None, listener) or api not in ours:
                continue
            missing.discard((listener, api))
            # Kafka announces versions of Produce that it does not serve, and telemetry only with a plug-in.
            known = range(3, 100) if api == "Produce" else range(100)
            versions = [version for version in ours[api] if version in theirs.get(api, ours[api]) and version in pair[0].versions and version in known]
            name = f"{api} at the {listener}: {pair[0].rights or 'no rights'}"
            with isolated(name, counts):
                found = problems(sides, pair, listener, versions)
                print("FAIL " if found else "ok   ", name, *(f"\n        {line}" for line in found[:8]), flush=True)
                counts.append((int(not found), int(bool(found)), 0))
    for listener, api in sorted(missing):
        print(f"FAIL  {api} is served by the {listener} and has no step", flush=True)
    return total([*counts, (0, len(missing), 0)])


def options(parser) -> None:
    add_option.binary(parser)


def run(arguments) -> tuple[int, int, int]:
    binary, messages = arguments.binary or software.ottla(), Messages(software.jars(*software.KAFKA_COORDINATES))
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        sides = [Side(Path(directory, name), name == "kafka", binary, messages) for name in ("kafka", "ottla")]
        for side in sides:
            stack.enter_context(side.broker).format().spawn()
        for side in sides:
            side.broker.wait_until_ready()
        return walk(sides)
