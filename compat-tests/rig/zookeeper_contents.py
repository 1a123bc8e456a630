"""What clients write to a stack with ZooKeeper, and what they see of it. Kafka and Ottla are asked in the same way."""

import functools
import json
import subprocess
from contextlib import closing
from typing import Any

from rig import software, wire
from rig.messages import Client, Messages
from rig.security import ALL_ACLS, ALLOW, DENY, LITERAL, OPERATIONS, PREFIXED, RESOURCES, SCRAM_256, SCRAM_512, Login, LoginRefused, salted_password

PROGRAM = software.python("zookeeper_stack.py", "confluent-kafka==2.16.2", "kazoo==2.11.0", "pure-sasl==0.6.2")
TOPIC, BROKER = 2, 4
# ZooKeeper has Bob's name in URL encoding.
USERS = [Login("alice", "alice-secret", SCRAM_256), Login("bob@shop/1", "bob-secret", SCRAM_512)]
ACLS = [
    ("topic", "plain", LITERAL, "User:alice", "*", "read", ALLOW),
    ("topic", "tr", PREFIXED, "User:*", "*", "all", ALLOW),
    ("topic", "trimmed", LITERAL, "User:bob@shop/1", "127.0.0.1", "all", DENY),
    ("group", "*", LITERAL, "User:CN=carol,O=shop", "*", "read", ALLOW),
    ("cluster", "kafka-cluster", LITERAL, "User:alice", "*", "describe", ALLOW),
    ("transactional-id", "pay:", PREFIXED, "User:alice", "*", "write", ALLOW),
]
QUOTAS = [
    ({"user": "alice"}, "producer_byte_rate", 5e6), ({"user": None}, "consumer_byte_rate", 9e8), ({"client-id": "app 1*"}, "request_percentage", 55.5),
    ({"user": "bob@shop/1", "client-id": "loader"}, "consumer_byte_rate", 7e6), ({"user": "alice", "client-id": None}, "producer_byte_rate", 6e6),
    ({"ip": "127.0.0.9"}, "connection_creation_rate", 50.0),
]


def client(*arguments: str) -> Any:
    """Calls a function of clients/zookeeper_stack.py."""
    done = subprocess.run([*PROGRAM(), *arguments], capture_output=True, text=True, timeout=600, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(arguments)}: {done.stderr[-600:]}")
    return json.loads(done.stdout)


@functools.cache
def messages() -> Messages:
    return Messages(software.jars(*software.KAFKA_COORDINATES))


def has_error(value: Any) -> bool:
    if isinstance(value, dict):
        return bool(value.get("ErrorCode")) or has_error(list(value.values()))
    return isinstance(value, list) and any(map(has_error, value))


def call(address: str, api: str, version: int, **fields: Any) -> dict:
    with closing(Client(messages(), address)) as connection:
        response = connection.call(api, version, **fields)
    if api != "Metadata" and has_error(response):
        raise RuntimeError(f"{api}: {response}")
    return response


def metadata(address: str) -> dict:
    return call(address, "Metadata", 8, Topics=None)


def configure(address: str, kind: int, name: str, settings: dict[str, str]) -> None:
    configs = [{"Name": key, "Value": value} for key, value in settings.items()]
    call(address, "IncrementalAlterConfigs", 0, Resources=[{"ResourceType": kind, "ResourceName": name, "Configs": configs}])


def create_acls(address: str) -> None:
    call(address, "CreateAcls", 1, Creations=[
        {"ResourceType": RESOURCES[kind], "ResourceName": name, "ResourcePatternType": pattern, "Principal": principal, "Host": host,
         "Operation": OPERATIONS[operation], "PermissionType": permission} for kind, name, pattern, principal, host, operation, permission in ACLS])


def create_users_and_quotas(controller: str) -> None:
    call(controller, "AlterUserScramCredentials", 0, Upsertions=[
        {"Name": login.user, "Mechanism": mechanism, "Iterations": 4096, "Salt": b"salt",
         "SaltedPassword": salted_password(login.mechanism, login.password, b"salt", 4096)} for mechanism, login in enumerate(USERS, 1)])
    call(controller, "AlterClientQuotas", 0, Entries=[
        {"Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity.items()], "Ops": [{"Key": key, "Value": value}]}
        for entity, key, value in QUOTAS])


def dynamic_settings(address: str, kind: int, name: str) -> dict[str, str]:
    (result,) = call(address, "DescribeConfigs", 2, Resources=[{"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}])["Results"]
    sources = (1,) if kind == TOPIC else (2, 3)
    return in_kafka_4({each["Name"]: each["Value"] for each in result["Configs"] if each["ConfigSource"] in sources}, kind)


def in_kafka_4(found: dict[str, str], kind: int) -> dict[str, str]:
    """Evens out what Kafka 4 has removed, split or renamed, and the default that its controller stores."""
    found.pop("message.downconversion.enable", None)
    if difference := found.pop("message.timestamp.difference.max.ms", None):
        found.update({"message.timestamp.before.max.ms": difference, "message.timestamp.after.max.ms": difference})
    if small := found.pop("internal.segment.bytes", None):
        found["segment.bytes"] = small
    return {"min.insync.replicas": "1", **found} if kind == BROKER else found


def visible_topics(sasl_address: str, login: Login) -> list[str] | None:
    """None if the login is refused."""
    with closing(wire.Connection(sasl_address)) as connection:
        try:
            login.authenticate(connection)
        except LoginRefused:
            return None
        return sorted({topic for topic, _ in wire.leaders(connection.call(wire.metadata()))})


def data(address: str, *also_compacted: str) -> dict[str, Any]:
    """What the log directories hold. Of compacted topics only what a compaction keeps; without `expiring`, which changes by itself."""
    cluster = metadata(address)
    topics = [each["Name"] for each in cluster["Topics"] if not each["IsInternal"] and each["Name"] != "expiring"]
    records = client("records", address, "read_uncommitted", *topics)
    for name in records:
        if name.startswith(("compacted", *also_compacted)):
            records[name] = sorted({record[1]: record for record in records[name]}.values())
    return {
        "cluster id": cluster["ClusterId"],
        "replicas": {f"{topic['Name']}-{each['PartitionIndex']}": each["ReplicaNodes"] for topic in cluster["Topics"] for each in topic["Partitions"]},
        "records": records,
        "committed": client("records", address, "read_committed", "transactions"),
        "offsets": client("offsets", address),
    }


def settings(address: str, sasl_address: str, before_2_8: bool) -> dict[str, Any]:
    """What ZooKeeper holds."""
    cluster = metadata(address)
    acls = call(address, "DescribeAcls", 1, **ALL_ACLS)["Resources"]
    found = {
        "topic settings": {each["Name"]: dynamic_settings(address, TOPIC, each["Name"]) for each in cluster["Topics"]},
        "broker settings": {str(each["NodeId"]): dynamic_settings(f"{each['Host']}:{each['Port']}", BROKER, str(each["NodeId"]))
                            for each in cluster["Brokers"]},
        "acls": sorted([each["ResourceType"], each["ResourceName"], each["PatternType"], *acl.values()] for each in acls for acl in each["Acls"]),
        "visible topics": {login.user: visible_topics(sasl_address, login) for login in USERS},
    }
    if not before_2_8:
        found["topic ids"] = {each["Name"]: str(each["TopicId"]) for each in call(address, "Metadata", 10, Topics=None)["Topics"]}
        found["quotas"] = {",".join(sorted(f"{part['EntityType']}={part['EntityName']}" for part in each["Entity"])): each["Values"]
                           for each in call(address, "DescribeClientQuotas", 0)["Entries"]}
    return found
