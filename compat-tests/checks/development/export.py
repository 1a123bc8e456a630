"""Moves a team's cluster from Apache Kafka to Ottla with `ottla export` and `--seed`, and compares the two with Java's clients.

The source has SASL_SSL, 12 topics and a registry. The user of the export may only read."""

import argparse
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import Any
from urllib.parse import quote

from checks.protocol.clients import clients
from checks.schemas.registry_clients import PYTHON
from rig import add_option, software
from rig.broker import Broker, free_ports
from rig.registry import Registry
from rig.security import Login, Security
from rig.seeds import contents, serving, tool, write_folder
from rig.steps import expect, require, run_steps, select_steps, until
from rig.values import same

INVENTORY = software.java("Inventory.java", clients("4.4.0"))
TEAM = software.python("team_cluster.py", *PYTHON)
EAGER_RETENTION = ("--override=log.initial.task.delay.ms=0", "--override=log.retention.check.interval.ms=50")
WHOLE = ("--last", "1000", "--groups")


def inventory(settings: Path) -> dict[str, list[str]]:
    topics: dict[str, list[str]] = {}
    for topic, fact in sorted(line.split(" ", 1) for line in tool(*INVENTORY(), settings).stdout.splitlines()):
        topics.setdefault(topic, []).append(fact)
    del topics["_schemas"]
    return topics


def subjects(port: int) -> dict[str, Any]:
    registry = Registry(port).wait_until_ready()
    found = {"/config": registry.call("GET", "/config")}
    for name in (quote(it, safe="") for it in registry.require("GET", "/subjects?deleted=true")):
        versions = registry.require("GET", f"/subjects/{name}/versions?deleted=true")
        found |= {path: registry.call("GET", path) for path in (f"/config/{name}", f"/subjects/{name}/versions")}
        found |= {f"{name} {it}": registry.require("GET", f"/subjects/{name}/versions/{it}?deleted=true") | {"ts": 0} for it in versions}
    return found


class Source:
    def __init__(self, stack: contextlib.ExitStack, binary: Path) -> None:
        self.binary = binary
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.folder = self.directory / "kafka"
        self.security = Security()
        small = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
        self.kafka = stack.enter_context(Broker(self.directory / "source", kafka=True, security=self.security, settings=small)).format().start()
        (self.port,) = free_ports(1)
        self.url = f"http://127.0.0.1:{self.port}"
        settings = self.directory / "registry.properties"
        settings.write_text("\n".join([f"listeners={self.url}", f"kafkastore.bootstrap.servers={self.kafka.address}",
                                       *(f"kafkastore.{it}" for it in self.security.admin.properties())]))
        self.registry = stack.enter_context(subprocess.Popen([binary, "schema-registry", settings], stdout=subprocess.DEVNULL))
        stack.callback(self.registry.kill)
        Registry(self.port).wait_until_ready()
        tool(*TEAM(), json.dumps(self.security.admin.librdkafka() | {"bootstrap.servers": self.kafka.address}), self.url)
        for rights in ("client --operation Read --operation DescribeConfigs --topic *", "client --operation Describe --group *",
                       "stranger --operation Read --topic sparse", "stranger --operation Describe --operation DescribeConfigs --topic orders"):
            self.admin(f"acls --add --allow-principal User:{rights}")
        self.topics = inventory(self.file(self.security.admin))
        self.subjects = subjects(self.port)
        self.logs = self.log_sizes()
        self.messages = self.export(self.folder, *WHOLE)

    def file(self, login: Login) -> Path:
        """As an application would have it."""
        more = [] if login == self.security.admin else ["group.id=billing", "enable.auto.commit=true", "isolation.level=read_uncommitted",
                                                        "fetch.min.bytes=9000000", "fetch.max.wait.ms=60000"]
        return login.file(self.directory, f"bootstrap.servers={self.kafka.address}", f"schema.registry.url={self.url}", *more)

    def admin(self, command: str) -> str:
        return tool(self.binary, *command.split(), "--bootstrap-server", self.kafka.address, "--command-config", self.file(self.security.admin)).stdout

    def log_sizes(self) -> dict[Path, int]:
        return {it: it.stat().st_size for it in self.kafka.data.glob("*/*.log") if it.parent.name != "__cluster_metadata-0"}

    def export(self, folder: Path, *more: str, login: Login | None = None, code: int = 0) -> str:
        return tool(self.binary, "export", folder, "--command-config", self.file(login or self.security.client), *more, code=code).stderr

    def expect_copy(self, address: str, ignored: str = "\0") -> None:
        settings = self.directory / "copy.properties"
        settings.write_text(f"bootstrap.servers={address}\n")
        copy = inventory(settings)
        same(list(copy), list(self.topics), "the topics")
        for name, facts in self.topics.items():
            same(sorted(it for it in set(facts) ^ set(copy[name]) if not it.startswith(ignored))[:4], [], f"what differs in {name}")

    def expect_seeded(self, *command: object, ignored: str = "\0") -> None:
        with serving([*command, "--dev", "--seed", self.folder, *EAGER_RETENTION], self.directory / "copy.log") as ready:
            self.expect_copy(ready["bootstrap_servers"], ignored)
            same(subjects(int(ready["schema_registry"].rpartition(":")[2])), self.subjects, "the subjects")


def all_twelve_topics_are_alike(source: Source) -> None:
    expect(r"Wrote 12 topics, \d+ subjects, 597 records and 2 groups", source.messages)
    source.expect_seeded(source.binary, "--data-dir", source.directory / "laptop")


def they_are_alike_a_month_later(source: Source) -> None:
    software.need("faketime")
    for data in ("--temporary", f"--data-dir={source.directory / 'laptop'}"):
        # As in Kafka, the offsets of a group expire a week after their commit.
        source.expect_seeded("env", "FAKETIME_DONT_FAKE_MONOTONIC=1", "faketime", "-m", "-f", "+31d", source.binary, data,
                             ignored="\0" if data == "--temporary" else "unread")


def they_are_alike_on_three_nodes(source: Source) -> None:
    source.expect_seeded(source.binary, "cluster", "--temporary", "--override=min.insync.replicas=1")


def they_are_alike_after_a_checkout_on_windows(source: Source) -> None:
    original = source.folder
    source.folder = shutil.copytree(original, source.directory / "windows")
    try:
        for name, data in contents(original).items():
            (source.folder / name).write_bytes(data.replace(b"\n", b"\r\n"))
        same(len({name.lower() for name in contents(original)}), len(contents(original)), "the names without their case")
        source.expect_seeded(source.binary, "--temporary")
    finally:
        source.folder = original


def kafka_opens_a_seeded_directory(source: Source) -> None:
    directory = source.directory / "swap"
    with Broker(directory, binary=source.binary, settings=[f"ottla.seed.dir={source.folder}", "ottla.schema.registry.listener="]) as ottla:
        ottla.format().start().stop()
    with Broker(directory, kafka=True, ports=ottla.ports).start() as kafka:
        source.expect_copy(kafka.address)
        tool(source.binary, "configs", "--bootstrap-server", kafka.address, "--alter", "--topic", "orders", "--add-config", "retention.ms=-1")


def a_second_export_changes_nothing_and_has_no_secret(source: Source) -> None:
    before = contents(source.folder)
    source.export(source.folder, *WHOLE)
    require(contents(source.folder) == before, "the second export differs")
    same([name for name, data in before.items() if b"-secret" in data], [], "the files with a password")


def records_and_groups_come_only_on_request(source: Source) -> None:
    folder = source.directory / "chosen"
    for words, expected in [("--last 2 --topic payments --group billing", r"(?s)unread by billing.*1 topic, \d+ subjects, 4 records and 1 group"),
                            ("--since 5d --records-of sparse|stamped", r"12 topics, \d+ subjects, 5 records and 0 groups"),
                            ("--last 1 --records-of customers --all-records-of stamped", r"(?s)older keys.*: customers.* 7 records"),
                            ("--exclude [oO]rders", r"10 topics, \d+ subjects, 0 records and 0 groups")]:
        expect(expected, source.export(folder, *words.split()))
    same(sorted(os.listdir(folder)), [".exported", "schemas", "selection.json", "subjects.jsonl", "topics.txt"], "the files")
    with open(folder / "topics.txt", "a") as file:
        file.write("mine:2\n")
    source.export(folder)
    expect("(?s)\norders:3.*\nmine:2\n$", (folder / "topics.txt").read_text())
    # Neither the registry of `ottla run` nor none may replace the schemas.
    without_registry = source.security.client.file(source.directory, f"bootstrap.servers={source.kafka.address}")
    export = [source.binary, "export", folder, "--command-config", without_registry]
    expect("(?s)Schemas are not exported.*any schema", tool(source.binary, "run", "--port=0", "--schema-registry", "--", *export, code=1).stderr)


def a_failed_export_names_its_gaps_and_leaves_the_previous_one(source: Source) -> None:
    folder = shutil.copytree(source.folder, source.directory / "failed")
    gaps = r"(?s)settings of sparse.*records of orders"
    expect(gaps, source.export(folder, *WHOLE, login=source.security.stranger, code=1))
    expect(r"(?s)topic misspelt.*group unknown", source.export(folder, "--topic=misspelt", "--group=unknown", login=source.security.admin, code=1))
    require(contents(folder) == contents(source.folder), "a refused export has changed the folder")
    for number in (signal.SIGKILL, signal.SIGINT):
        shutil.rmtree(folder / ".export", ignore_errors=True)
        source.registry.send_signal(signal.SIGSTOP)
        with subprocess.Popen([source.binary, "export", folder, "--command-config", source.file(source.security.client)], stderr=subprocess.DEVNULL) as export:
            until("it has begun", (folder / ".export/new/topics.txt").exists)
            export.send_signal(number)
            source.registry.send_signal(signal.SIGCONT)
        require(export.returncode and contents(source.folder).items() <= contents(folder).items(), f"{number!r} has spoilt the folder")
    source.export(folder, *WHOLE, "--partial", login=source.security.stranger)
    expect(gaps, (folder / "incomplete.txt").read_text())
    with serving([source.binary, "--temporary", "--seed", folder], source.directory / "partial.log"):
        expect("WARN .*incomplete.txt", (source.directory / "partial.log").read_text())


def the_source_is_unchanged(source: Source) -> None:
    source.export(source.directory / "with-all-rights", *WHOLE, login=source.security.admin)
    same(source.log_sizes(), source.logs, "its logs")


def secrets_in_schemas_are_left_out(source: Source) -> None:
    metadata = {"properties": {"owner": "shop", "login": "a-secret"}, "sensitive": ["login"]}
    Registry(source.port).require("POST", "/subjects/guarded/versions", {"schema": '"bytes"', "metadata": metadata})
    expect("login of guarded is left out", source.export(source.directory / "guarded"))
    require(b"a-secret" not in b"".join(contents(source.directory / "guarded").values()), "the secret is written")


def a_group_without_a_coordinator_is_a_gap(source: Source) -> None:
    with serving([source.binary, "cluster", "--temporary", "--seed", source.folder, "--override=offsets.topic.replication.factor=1"],
                 source.directory / "down.log") as ready:
        tool(source.binary, "faults", "kill-node", 3, "--url", ready["control"])
        expect("Cannot read all groups", tool(source.binary, "export", source.directory / "down", "--groups", "-b", ready["bootstrap_servers"], code=1).stderr)


STEPS = [all_twelve_topics_are_alike, they_are_alike_a_month_later, they_are_alike_on_three_nodes, they_are_alike_after_a_checkout_on_windows,
         kafka_opens_a_seeded_directory, a_second_export_changes_nothing_and_has_no_secret, records_and_groups_come_only_on_request,
         a_failed_export_names_its_gaps_and_leaves_the_previous_one, the_source_is_unchanged, secrets_in_schemas_are_left_out,
         a_group_without_a_coordinator_is_a_gap]


def a_short_export_starts_an_equal_node(binary: Path) -> None:
    """The quick tier's step: Ottla is the source too, and kcat writes and reads the records."""
    def state(ready: dict[str, Any]) -> dict[str, Any]:
        broker = ("-b", ready["bootstrap_servers"])
        records = tool("kcat", "-C", *broker, "-t", "orders", "-e", "-q", "-Z", "-X", "fetch.wait.max.ms=10", "-f", "%p %o %T %k %s %h\n").stdout
        return {"records": sorted(records.splitlines()), "subjects": subjects(int(ready["schema_registry"].rpartition(":")[2])),
                "topic": re.sub(r"TopicId: \S+", "", tool(binary, "topics", "describe", "orders", *broker).stdout),
                "group": sorted(tool(binary, "groups", "describe", "billing", *broker).stdout.splitlines())}

    software.need("kcat")
    with tempfile.TemporaryDirectory() as scratch:
        directory = write_folder(Path(scratch), {"lines": "".join(f"key-{it}:Zoë {it}\n" for it in range(30)) + "deleted:\n"})
        with serving([binary, "--temporary", "--dev", "--schema-registry"], directory / "source.log") as ready:
            broker, registry = ("-b", ready["bootstrap_servers"]), ready["schema_registry"]
            tool(binary, "topics", "create", "orders", "-p", 3, "-c", "max.message.bytes=2000000", *broker)
            tool("kcat", "-P", *broker, "-t", "orders", "-K", ":", "-Z", "-H", "from=shop", "-l", directory / "lines")
            tool(binary, "groups", "reset-offsets", "billing", "--create", "--topic", "orders", "--to-offset", 2, "--execute", *broker)
            Registry(int(registry.rpartition(":")[2])).wait_until_ready().require("POST", "/subjects/users-value/versions", {"schema": '"string"'})
            expected = state(ready)
            messages = tool(binary, "export", directory / "folder", *WHOLE, *broker, "--schema-registry", registry).stderr
            expect("Wrote 1 topic, 1 subject, 31 records and 1 group", messages)
        with serving([binary, "--temporary", "--dev", "--seed", directory / "folder"], directory / "copy.log") as ready:
            same(state(ready), expected, "the seeded node")


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)
    add_option.quick(parser, "only a short export from Ottla, in place of those from Kafka")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="copy the export there")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    if arguments.quick:
        return tuple(run_steps([a_short_export_starts_an_equal_node], software.ottla()))
    with contextlib.ExitStack() as stack:
        source = Source(stack, software.ottla())
        if arguments.keep:
            shutil.copytree(source.folder, arguments.keep, dirs_exist_ok=True)
        return tuple(run_steps(select_steps(STEPS, arguments.step), source))
