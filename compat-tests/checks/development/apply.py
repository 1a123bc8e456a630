"""Brings Apache Kafka and Ottla up to the same seed folders with `ottla apply`, and expects the same steps, refusals and records."""

import argparse
import contextlib
import json
import subprocess
import tempfile
from pathlib import Path

from rig import add_option, software
from rig.broker import Broker, free_ports
from rig.registry import Registry
from rig.seeds import tool, write_folder
from rig.steps import expect, run_steps, select_steps
from rig.values import same

NAME = {"name": "name", "type": "string"}
CITY = {"name": "city", "type": "string"}


def user(*fields: dict[str, str]) -> str:
    return json.dumps({"type": "record", "name": "User", "fields": fields})


FIRST = {
    "topics.txt": "users 2 1 cleanup.policy=compact\nevents 1  # without keys\nidle\n",
    "schemas/users-value.avsc": user(NAME),
    "records/users.jsonl": '{"key": "z", "value": {"name": "Zoë"}, "headers": {"h": "1"}}\n',
    "records/events.jsonl": "".join(json.dumps({"value": f"e{it}", "timestamp": "2020-01-01T00:00:00Z"}) + "\n" for it in range(3000)),
}


class Cluster:
    """A broker with a registry that has already given the id 1 to another schema."""

    def __init__(self, stack: contextlib.ExitStack, directory: Path, binary: Path, is_kafka: bool) -> None:
        self.binary, self.directory = binary, directory
        settings = ["num.partitions=1", "log.retention.hours=168", "offsets.topic.num.partitions=1"]
        self.broker = stack.enter_context(Broker(directory, kafka=is_kafka, binary=binary, settings=settings)).format().start()
        (port,) = free_ports(1)
        self.url = f"http://127.0.0.1:{port}"
        (directory / "registry.properties").write_text(f"listeners={self.url}\nkafkastore.bootstrap.servers={self.broker.address}\n")
        registry = stack.enter_context(subprocess.Popen([binary, "schema-registry", directory / "registry.properties"], stdout=subprocess.DEVNULL))
        stack.callback(registry.kill)
        Registry(port).wait_until_ready().require("POST", "/subjects/other/versions", {"schema": '"int"'})

    def tool(self, *words: object, code: int = 0) -> subprocess.CompletedProcess[str]:
        return tool(self.binary, *words, "-b", self.broker.address, code=code)

    def apply(self, files: dict[str, str], *flags: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        folder = write_folder(Path(tempfile.mkdtemp(dir=self.directory)), files)
        return self.tool("apply", folder, "--schema-registry", self.url, *flags, code=code)

    def state(self) -> str:
        return self.tool("topics", "describe").stdout + tool(self.binary, "schemas", "list", "--schema-registry", self.url).stdout


def a_folder_is_loaded_once(clusters: list[Cluster]) -> None:
    steps = ["Register version 1 of users-value.", "Create topic idle with 1 partition.",
             "Create topic events with 1 partition, retention.ms=-1 and 3000 records.", "Create topic users with 2 partitions, cleanup.policy=compact and 1 record."]
    for cluster in clusters:
        before = cluster.state()
        same(sorted(cluster.apply(FIRST, "--dry-run").stdout.splitlines()), sorted(steps), "the plan")
        same(cluster.state(), before, "the cluster after a dry run")
        same(cluster.apply(FIRST).stdout.splitlines(), steps, "the steps")
        same(json.loads(cluster.apply(FIRST, "--json").stdout), [], "the steps of a second run")
        same(cluster.tool("consume", "users", "-e", "--decode", "--schema-registry", cluster.url).stdout, '{"name":"Zoë"}\n', "the users")
        events = [json.loads(it) for it in cluster.tool("consume", "events", "-e", "--json").stdout.splitlines()]
        same([(it["value"], it["timestamp"]) for it in events], [(f"e{it}", 1577836800000) for it in range(3000)], "the events")


def a_refusal_changes_nothing(clusters: list[Cluster]) -> None:
    for cluster in clusters:
        cluster.apply(FIRST)
        before = cluster.state()
        for line, more, reason in [
            ("users 1", {}, "cannot go down to 1"),
            ("users 3", {}, "--allow split-keys"),
            ("events retention.ms=1000", {}, "--allow data-loss"),
            ("events min.compaction.lag.ms=9 max.compaction.lag.ms=1", {}, "Cannot change topic events"),
            ("x min.compaction.lag.ms=9 max.compaction.lag.ms=1", {}, "Cannot create topic x"),
            ("x", {"records/x.jsonl": '{"value": 1, "timestamp": "2999-01-01T00:00:00Z"}'}, "has the timestamp"),
            ("x", {"records/x.jsonl": json.dumps({"value": "x" * 2_000_000})}, "max.message.bytes"),
            ("users", {"schemas/users-value.avsc": user(NAME, CITY)}, "users-value refuses"),
        ]:
            expect(f"(?s){reason}.*Nothing was changed", cluster.apply({"topics.txt": f"harmless\n{line}\n"} | more, code=1).stderr)
        same(cluster.state(), before, "the cluster after the refusals")


def existing_topics_and_subjects_grow(clusters: list[Cluster]) -> None:
    second = FIRST | {"topics.txt": "users 3 cleanup.policy=compact,delete\nevents 2\nidle 2 retention.ms=1000\n",
                      "schemas/users-value.avsc": user(NAME, CITY | {"default": ""})}
    for cluster in clusters:
        cluster.apply(FIRST)
        steps = json.loads(cluster.apply(second, "--json", "--allow", "split-keys,data-loss").stdout)
        same([(it["action"], it.get("topic"), it["risk"]) for it in steps],
             [("register-schema", None, None), ("set-config", "idle", None), ("set-config", "users", "data-loss"),
              ("add-partitions", "events", None), ("add-partitions", "idle", None), ("add-partitions", "users", "split-keys")], "the steps")
        same(cluster.apply(second).stdout, "", "the steps of a second run")
        expect("PartitionCount: 3.*cleanup.policy=compact,delete", cluster.tool("topics", "describe", "users").stdout)
        same(cluster.tool("consume", "users", "-e", "--decode", "--schema-registry", cluster.url).stdout, '{"name":"Zoë"}\n', "the users")


STEPS = [a_folder_is_loaded_once, a_refusal_changes_nothing, existing_topics_and_subjects_grow]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        clusters = [Cluster(stack, directory / name, software.ottla(), name == "kafka") for name in ("kafka", "ottla")]
        return tuple(run_steps(select_steps(STEPS, arguments.step), clusters))
