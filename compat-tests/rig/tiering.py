"""Clusters with tiered storage, and topics that know which records they must have."""

import contextlib
import functools
import re
import struct
import subprocess
import urllib.request
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from rig import software, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster, Node
from rig.messages import Client, Messages
from rig.object_store import S3Server
from rig.steps import until
from rig.values import same

Fields = dict[str, Any]
# The special timestamps of ListOffsets.
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = range(-1, -7, -1)
OUT_OF_RANGE, INVALID_CONFIG = 1, 40
BATCH_RECORDS = 10
# Holds 50 records of `Topic.write`.
SEGMENT_BYTES = 51_000
SETTINGS = ["remote.log.manager.task.interval.ms=200", "remote.log.manager.task.retry.backoff.max.ms=2000", "log.retention.check.interval.ms=200",
            "log.initial.task.delay.ms=0", "log.segment.delete.delay.ms=100", "rlmm.config.remote.log.metadata.topic.num.partitions=3",
            "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
ONE_NODE = [f"{key}=1" for key in (
    "min.insync.replicas", "offsets.topic.replication.factor", "transaction.state.log.replication.factor", "transaction.state.log.min.isr",
    "share.coordinator.state.topic.replication.factor", "share.coordinator.state.topic.min.isr",
    "rlmm.config.remote.log.metadata.topic.replication.factor", "rlmm.config.remote.log.metadata.topic.min.isr")]


@functools.cache
def messages() -> Messages:
    return Messages(software.jars(*software.KAFKA_COORDINATES))


def call(node: Broker, api: str, version: int, **fields: Any) -> Fields:
    with contextlib.closing(Client(messages(), node.address)) as client:
        return dict(client.call(api, version, **fields))


def list_offset(node: Broker, topic: str, timestamp: int) -> Fields:
    """An error is an `OSError`, so that `until` asks again."""
    response = call(node, "ListOffsets", 11, ReplicaId=-1, TimeoutMs=5000, Topics=[{"Name": topic, "Partitions": [{"Timestamp": timestamp}]}])
    partition: Fields = response["Topics"][0]["Partitions"][0]
    if partition["ErrorCode"]:
        raise OSError(f"ListOffsets for {timestamp}: error {partition['ErrorCode']}")
    return partition


def output(*command: object) -> str:
    """Without what the program logs."""
    done = subprocess.run(list(map(str, command)), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=90, check=False)
    same(done.returncode, 0, f"the exit code after {done.stderr[-1000:]}")
    return done.stdout


def consume(address: str, topic: str, form: str, isolation: str = "read_committed") -> str:
    """Reads a topic with librdkafka. A reset of the offset, which would skip records, is an error."""
    return output("kcat", "-C", "-b", address, "-t", topic, "-e", "-q", "-f", form, "-X", f"isolation.level={isolation}", "-X", "check.crcs=true",
                  "-X", "auto.offset.reset=error", "-X", "fetch.wait.max.ms=50")


def batches(data: bytes | memoryview) -> Iterator[range]:
    """The offsets of each whole batch."""
    position = 0
    while position + 27 <= len(data):
        base, length, last_delta = struct.unpack_from(">qi11xi", data, position)
        position += 12 + length
        if position <= len(data):
            yield range(base, base + last_delta + 1)


def pairs(settings: Sequence[str]) -> list[Fields]:
    return [{"Name": name, "Value": value} for name, value in dict(line.split("=", 1) for line in settings).items()]


class TieredCluster(Cluster):
    """Its rounds of copying and retention are short."""

    def __init__(self, directory: Path, binary: Path, store: S3Server, nodes: int = 1, settings: Sequence[str] = ()) -> None:
        super().__init__(directory, binary, nodes, settings=[*store.settings(), *SETTINGS, *ONE_NODE * (nodes == 1), *settings])
        self.store = store
        (self.http_port,) = free_ports(1)
        self.nodes[0].configure(f"ottla.http.listener=127.0.0.1:{self.http_port}")

    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.process]

    def page(self, path: str) -> str:
        """From the first node."""
        with urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{self.http_port}{path}", headers={"ottla-view": "1"}), timeout=30) as response:
            return str(response.read().decode())

    def metric(self, name: str, topic: str) -> float:
        return sum(map(float, re.findall(rf'(?m)^kafka_server_brokertopicmetrics_{name}{{topic="{topic}"}} (\S+)', self.page("/metrics"))))

    def alter(self, kind: int, name: str, *settings: str, error: int = 0) -> None:
        resource = {"ResourceType": kind, "ResourceName": name, "Configs": pairs(settings)}
        result = call(self.running()[0], "IncrementalAlterConfigs", 1, Resources=[resource])["Responses"][0]
        same(result["ErrorCode"], error, f"the error for {settings} ({result['ErrorMessage']})")


class Topic:
    """A new topic with one partition. Unless `settings` differ, it is tiered, and only its active segment stays local."""

    def __init__(self, cluster: TieredCluster, *settings: str, name: str = "t", replicas: Sequence[int] = (1,)) -> None:
        self.cluster = cluster
        self.name = name
        self.values: list[str] = []
        defaults = ["remote.storage.enable=true", f"internal.segment.bytes={SEGMENT_BYTES}", "local.retention.bytes=1", "min.insync.replicas=1"]
        topic = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": [{"BrokerIds": replicas}],
                 "Configs": pairs([*defaults, *settings])}
        result = call(cluster.running()[0], "CreateTopics", 7, Topics=[topic])["Topics"][0]
        same(result["ErrorCode"], 0, f"the error of CreateTopics ({result['ErrorMessage']})")
        self.await_offset(LATEST, 0)

    def state(self) -> tuple[int, int]:
        """The leader and the number of in-sync replicas."""
        leader, in_sync = wire.leaders(self.cluster.ask(wire.metadata([self.name]))).get((self.name, 0), (-1, 0))
        return leader, in_sync

    def leader(self) -> Node:
        number, _ = self.state()
        if number < 0:
            raise ConnectionError("no leader")
        node: Node = self.cluster.nodes[number - 1]
        return node

    def alter(self, *settings: str, error: int = 0) -> None:
        self.cluster.alter(2, self.name, *settings, error=error)

    def append(self, batch: bytes, times: int = 1) -> int:
        """Returns the offset of the last batch."""
        request = wire.produce(self.name, {0: batch})
        with contextlib.closing(wire.Connection(self.leader().address)) as connection:
            for _ in range(times):
                error, offset = wire.produced(self.name, connection.call(request))
                same(error, 0, "the error of Produce")
        return int(offset)

    def write(self, count: int, fill: str = ".") -> None:
        for first in range(len(self.values), len(self.values) + count, BATCH_RECORDS):
            values = [str(offset).ljust(1000, fill) for offset in range(first, first + BATCH_RECORDS)]
            same(self.append(wire.batch([value.encode() for value in values])), first, "the offset of a new batch")
            self.values += values

    def fetch(self, offset: int) -> Fields:
        wanted = [{"Topic": self.name, "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": 1 << 20}]}]
        return dict(call(self.leader(), "Fetch", 12, MaxWaitMs=500, MinBytes=1, Topics=wanted)["Responses"][0]["Partitions"][0])

    def offset(self, timestamp: int) -> int:
        return int(list_offset(self.leader(), self.name, timestamp)["Offset"])

    def await_offset(self, timestamp: int, offset: int, seconds: int = 30) -> None:
        with contextlib.suppress(RuntimeError):
            until("", lambda: self.offset(timestamp) == offset, seconds, 0.05)
        same(self.offset(timestamp), offset, f"the offset for {timestamp}")

    def expect_records(self, start: int = 0) -> None:
        self.await_offset(LATEST, len(self.values))
        lines = consume(self.leader().address, self.name, "%o %s\n").splitlines()
        same(len(lines), len(self.values) - start, "the number of records")
        for offset, line in enumerate(lines, start):
            same(line, f"{offset} {self.values[offset]}", "a record")

    def object_keys(self) -> list[str]:
        return self.cluster.store.keys(f"{self.name}-")

    def await_objects(self, bases: Sequence[int]) -> None:
        """Waits until the store has the three objects of each of these segments, and no others."""
        def found() -> list[int]:
            return [int(Path(key).name[:20]) for key in self.object_keys()]

        wanted = sorted([*bases] * 3)
        with contextlib.suppress(RuntimeError):
            until("", lambda: found() == wanted, 30)
        same(found(), wanted, "the base offsets of objects")

    def local_segments(self, log_dir: Path) -> list[int]:
        return sorted(int(path.stem) for path in log_dir.glob(f"{self.name}-0/*.log"))

    def reassign(self, *replicas: int, seconds: int = 60) -> None:
        """Waits until these are in sync, and the first one leads."""
        wanted = [{"Name": self.name, "Partitions": [{"Replicas": replicas}]}]
        response = call(self.cluster.running()[0], "AlterPartitionReassignments", 0, Topics=wanted)
        same(response["Responses"][0]["Partitions"][0]["ErrorCode"], 0, "the error of the reassignment")
        until(f"the replicas are {replicas}", lambda: self.state() == (replicas[0], len(replicas)), seconds, 0.02)

    def delete_records(self, before: int) -> None:
        response = call(self.leader(), "DeleteRecords", 2, TimeoutMs=20_000, Topics=[{"Name": self.name, "Partitions": [{"Offset": before}]}])
        same(response["Topics"][0]["Partitions"], [{"PartitionIndex": 0, "LowWatermark": before, "ErrorCode": 0}], "DeleteRecords")

    def delete(self) -> None:
        response = call(self.cluster.running()[0], "DeleteTopics", 4, TopicNames=[self.name], TimeoutMs=20_000)
        same(response["Responses"][0]["ErrorCode"], 0, "the error of DeleteTopics")
