"""Writes the contents of `features-*.tar.xz` to a broker, or verifies them: what `data.py` leaves out.

That is consumer, share and streams groups, users, ACLs, quotas, schemas, remote segments, and a gap that an operator has accepted.
Only writing needs Kafka's jars. Nothing that is verified depends on the age of the data."""

import base64
import json
import subprocess
from pathlib import Path

from rig import live_groups, registry, tiering, wire
from rig.broker import Broker, free_ports
from rig.steps import expect, until
from rig.values import same

USER, PASSWORD = "ann", "password-of-ann"
LOGIN = {"Authorization": "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()}
# Each fills a segment.
VALUES = [str(number) * 600 for number in range(5)]
SEGMENTS = "--config internal.segment.bytes=1000"
SCHEMAS = {"AVRO": '"string"', "JSON": '{"type":"string"}', "PROTOBUF": 'syntax = "proto3";\n\nmessage Order {\n  string item = 1;\n}\n'}
# Commands, and what they must print.
STORED = {
    "consumer-groups --describe --group consumers": r"consumers +orders +0 +2 +5 +3 +consumer-member",
    "streams-groups --describe --group streams --verbose": r"streams +orders +0 +3 ",
    "streams-groups --describe --group streams --members": "streams-member",
    "share-groups --describe --group queue": r"queue +orders +0 +4 ",
    "share-groups --describe --group queue --members": "share-member",
    "configs --describe --group queue": "share.auto.offset.reset=earliest",
    "configs --describe --user bob": "producer_byte_rate=12345",
    "acls --list --topic orders": r"User:bob, host=\*, operation=READ, permissionType=ALLOW",
    "get-offsets --topic tiered --time earliest-local": "tiered:0:[45]",
}


class FeatureBroker(Broker):
    """Its object store is the folder `objects` beside its data. Tools need no login; HTTP needs that of the stored user."""

    def __init__(self, directory: str, binary: Path, settings: list[str]) -> None:
        plain, controller, sasl, self.http_port, self.registry_port = free_ports(5)
        listeners = f"PLAINTEXT://127.0.0.1:{plain},CONTROLLER://127.0.0.1:{controller},SASL_PLAINTEXT://127.0.0.1:{sasl}"
        super().__init__(directory, binary=binary, ports=[plain, controller], settings=[
            *tiering.SETTINGS, *tiering.ONE_NODE, *live_groups.SETTINGS, *settings,
            f"listeners={listeners}", f"advertised.listeners={listeners}", "sasl.enabled.mechanisms=SCRAM-SHA-256",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", f"super.users=User:ANONYMOUS;User:{USER}",
            f"ottla.remote.storage.url=file://{directory}/objects", f"ottla.http.listener=127.0.0.1:{self.http_port}",
            registry.listener(self.registry_port), "ottla.faults.enable=true"])

    def tool(self, command: str) -> str:
        done = subprocess.run([self.binary, *command.split(), "--bootstrap-server", self.address], stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=120, check=False)
        if done.returncode:
            raise RuntimeError(f"{command}: {done.stdout}{done.stderr}")
        return done.stdout

    def call_registry(self, method: str, path: str, body: dict[str, str] | None = None) -> dict:
        status, _, text = registry.Registry(self.registry_port).wait_until_ready().send(method, path, body and json.dumps(body), LOGIN)
        same(status, 200, f"{method} {path}: {text}")
        return json.loads(text)

    def verify_files(self, *flags: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.binary, "storage", "verify", "--config", self.properties, *flags], capture_output=True, text=True, check=False)


def write_groups(broker: FeatureBroker) -> None:
    broker.tool("configs --alter --group queue --add-config share.auto.offset.reset=earliest")
    broker.tool("console-share-consumer --group queue --topic orders --max-messages 4")
    broker.tool("console-consumer --group idle --topic orders --from-beginning --max-messages 1")
    groups = live_groups.LiveGroups(broker.address)
    groups.join_share_group("queue", "share-member", "orders")
    groups.join_consumer_group("consumers", "consumer-member", "orders")
    groups.commit("consumers", "consumer-member", "orders", {0: 2})
    groups.join_streams_group("streams", "streams-member", "orders")
    groups.commit("streams", "streams-member", "orders", {0: 3})


def write(broker: FeatureBroker) -> None:
    broker.format().start()
    broker.tool(f"configs --alter --user {USER} --add-config SCRAM-SHA-256=[password={PASSWORD}]")
    broker.tool("configs --alter --user bob --add-config producer_byte_rate=12345")
    broker.tool("acls --add --allow-principal User:bob --operation Read --topic orders")
    connection = wire.Connection(broker.address)
    for topic, flags in {"orders": "", "gap": SEGMENTS, "tiered": f"{SEGMENTS} --config remote.storage.enable=true --config local.retention.bytes=1"}.items():
        broker.tool(f"topics --create --topic {topic} {flags}")
        for value in VALUES:
            request = wire.produce(topic, {0: wire.batch([value.encode()])})
            until(f"{topic} takes a record", lambda topic=topic, request=request: not wire.produced(topic, connection.call(request))[0])
    until("closed segments are only remote", lambda: len(list(broker.data.glob("tiered-0/*.log"))) == 1)
    for kind, schema in SCHEMAS.items():
        broker.call_registry("POST", f"/subjects/{kind}/versions", {"schemaType": kind, "schema": schema})
    broker.call_registry("PUT", "/config/AVRO", {"compatibility": "FULL"})
    write_groups(broker)
    same(broker.stop(), 0, "exit code")
    for file in broker.data.glob(f"gap-0/{2:020}.*"):
        file.unlink()
    broker.verify_files("--discard-damaged", "--partition", "gap-0")


def verify(broker: FeatureBroker) -> None:
    """Leaves the broker running."""
    findings = broker.verify_files()
    same(findings.returncode, 0, f"storage verify: {findings.stdout}{findings.stderr}")
    broker.start()
    for topic, values in {"tiered": VALUES, "gap": VALUES[:2] + VALUES[3:]}.items():
        same(broker.tool(f"consume {topic} --stop-at-end").split(), values, topic)
    for command, pattern in STORED.items():
        expect(pattern, broker.tool(command))
    for number, (kind, schema) in enumerate(SCHEMAS.items(), start=1):
        stored = broker.call_registry("GET", f"/subjects/{kind}/versions/1")
        same((stored["id"], stored["schema"]), (number, schema), kind)
    same(broker.call_registry("GET", "/config/AVRO")["compatibilityLevel"], "FULL", "compatibility")
