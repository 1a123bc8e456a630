"""Nodes and clusters that start with a folder: whole or not at all, never over existing data, and again after a reset.

The check `export` has a folder from Apache Kafka. Here, a named pipe in place of a file holds a load at a known point."""

import argparse
import contextlib
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from checks.development.reset import KEEP_TOPICS, ResettableCluster
from checks.protocol.clients import CONFLUENT
from rig import add_option, software
from rig.broker import STARTED
from rig.registry import Registry, listener
from rig.security import Security
from rig.seeds import contents, serving, tool, write_folder
from rig.steps import expect, require, run_steps, select_steps, until
from rig.values import same

USER = {"type": "record", "name": "User", "fields": [{"name": "name", "type": "string"}]}
FILES = {
    "topics.txt": "large:3\nusers:3 cleanup.policy=compact\nevents:2 retention.ms=60000\nzone:1\n",
    "schemas/users-value.avsc": json.dumps(USER),
    "records/users.jsonl": '{"key": "z", "value": {"name": "Zoë"}}\n',
    "records/events.jsonl": "".join(json.dumps({"value": f"e{it}", "offset": 10 * it, "timestamp": "2020-01-01T00:00:00Z"}) + "\n" for it in range(3)),
    # One for each leader.
    "records/large.jsonl": "".join(json.dumps({"value": "x" * 100_000, "partition": it}) + "\n" for it in range(3)),
    "records/zone.jsonl": '{"value": "last"}\n',
    "offsets.csv": "audit,events,0,11\n",
}
REPLACE_SETTINGS = """import sys
from confluent_kafka.admin import AdminClient, ConfigResource
admin = AdminClient({"bootstrap.servers": sys.argv[1]})
[it.result() for it in admin.alter_configs([ConfigResource("topic", "events", {"retention.ms": sys.argv[2]})]).values()]"""
LAST_FILE = "records/zone.jsonl"
OLD_RECORD = '{"value": "result", "timestamp": "2020-01-01T00:00:00Z"}\n'


class Seeded(ResettableCluster):
    def __init__(self, directory: Path, binary: Path, nodes: int, *settings: str, security: Security | None = None) -> None:
        self.folder = write_folder(Path(tempfile.mkdtemp(dir=directory)), FILES)
        self.setting = f"ottla.seed.dir={self.folder}"
        super().__init__(directory, binary, nodes, self.setting, "remote.log.storage.system.enable=false", "offsets.topic.num.partitions=3", *settings,
                         security=security)
        for node, port in zip(self.nodes, self.registry_ports, strict=True):
            node.configure(listener(port))

    def values(self, options: str) -> list[str]:
        return self.tool(f"consume {options} --stop-at-end").split()

    def expect_folder(self) -> None:
        same(self.values("events"), ["e0", "e1", "e2"], "the events")
        same(self.values("zone"), ["last"], "the last topic")
        same(self.values("events --group audit -X enable.auto.commit=false"), ["e2"], "the unread events")
        same(self.values("orders"), [], "the topic at start")
        if not self.security:
            same(self.values(f"users --schema-registry http://127.0.0.1:{self.registry_ports[-1]}"), ['{"name":"Zoë"}'], "the users")

    @contextlib.contextmanager
    def held_before_the_last_file(self) -> Iterator[None]:
        """Starts all nodes."""
        with self.without_the_last_file():
            for node in self.nodes:
                node.format().spawn()
            until("records are loaded", lambda: any(it.stat().st_size for it in self.nodes[0].data.glob("users-*/*.log")), pause=0.02)
            yield

    @contextlib.contextmanager
    def without_the_last_file(self) -> Iterator[None]:
        """A load waits there, and goes on afterwards."""
        path = self.folder / LAST_FILE
        path.unlink()
        os.mkfifo(path)
        with open(path, "r+b", buffering=0) as pipe:
            yield
            write_folder(self.folder, {".new": FILES[LAST_FILE]}).joinpath(".new").replace(path)
            pipe.write(FILES[LAST_FILE].encode())


def clients_wait_for_the_load(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 3) as cluster:
        with cluster.held_before_the_last_file():
            readers = [subprocess.Popen([binary, "consume", "zone", "-e", "-b", node.address], stdout=subprocess.PIPE) for node in cluster.nodes]
            time.sleep(0.5)
            same([it.poll() for it in readers], [None] * 3, "the clients' exit codes")
            same([Registry(port).send("GET", "/ready")[0] for port in cluster.http_ports], [503] * 3, "/ready")
            require(all(STARTED not in node.log.read_bytes() for node in cluster.nodes), "a node says that it has started")
        same([it.communicate(timeout=60)[0] for it in readers], [b"last\n"] * 3, "what they read")


def a_killed_load_is_refused_without_the_seed_and_repeated_with_it(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1) as cluster:
        with cluster.held_before_the_last_file():
            cluster.nodes[0].kill()
        refusal = tool(binary, cluster.nodes[0].properties, "--override=ottla.seed.dir=", code=1).stdout
        expect("has not finished", refusal)
        expect(r"To delete all topics \(__consumer_offsets, _schemas, events, large, users, zone\)", refusal)
        cluster.restart()
        cluster.expect_folder()


def the_part_of_a_killed_load_can_be_kept(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1) as cluster:
        with cluster.held_before_the_last_file():
            cluster.nodes[0].kill()
        for settings in (["ottla.seed.dir=", "ottla.seed.partial.enable=true"], ["ottla.seed.partial.enable=false"], [cluster.setting]):
            cluster.nodes[0].configure(*settings)
            cluster.restart()
            same((cluster.values("events"), cluster.values("zone")), (["e0", "e1", "e2"], []), "the records")


def no_node_takes_the_settings_of_the_loader_from_a_client(directory: Path, binary: Path) -> None:
    with ResettableCluster(directory, binary, 3).start() as cluster:
        targets = [("--bootstrap-controller", cluster.controllers), *(("--bootstrap-server", node.address) for node in cluster.nodes)]
        for target in targets:
            for command in ("configs --alter --topic orders --add-config ottla.seed.retention.ms=1",
                            "configs --alter --entity-type brokers --entity-default --add-config ottla.seed.loading=true"):
                done = tool(binary, *command.split(), *target, code=1)
                expect("only the load of a seed", done.stdout + done.stderr)
        for node in cluster.nodes:
            done = tool(binary, "topics", "--create", "--topic=t", "--config=ottla.seed.retention.ms=1", "--bootstrap-server", node.address, code=1)
            expect("only the load of a seed", done.stdout + done.stderr)


def a_cluster_loads_all_once_whichever_nodes_are_killed(directory: Path, binary: Path) -> None:
    for victims in (slice(0, 1), slice(1, 2), slice(0, 3)):
        with Seeded(directory, binary, 3) as cluster:
            with cluster.held_before_the_last_file():
                loader_first = sorted(cluster.nodes, key=lambda node: "Loading the seed" not in node.log.read_text())
                for node in loader_first[victims]:
                    node.kill()
            for node in loader_first[victims]:
                node.spawn()
            for node in cluster.nodes:
                node.wait_until_ready()
            cluster.expect_folder()


def a_mistake_names_its_line_and_leaves_nothing(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1) as cluster:
        node = cluster.nodes[0].format()
        for name, line in [(LAST_FILE, '{"value": 1, "partition": 1}'), ("topics.txt", "x min.compaction.lag.ms=9 max.compaction.lag.ms=1")]:
            write_folder(cluster.folder, FILES | {name: FILES[name] + line})
            expect(f"{name}, line {len(FILES[name].splitlines()) + 1}: ", tool(binary, node.properties, code=1).stdout)
        node.configure("ottla.seed.dir=", "ottla.schema.registry.listener=")
        node.start()
        same(cluster.tool("topics list").split(), ["orders"], "the topics")


def existing_data_stays_and_old_records_last_until_their_retention_changes(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1).start() as cluster:
        cluster.tool("produce zone", "mine\n")
        cluster.tool("topics delete users")
        for setting in (cluster.setting, "ottla.seed.dir="):
            cluster.nodes[0].configure(setting)
            cluster.restart()
            same(cluster.values("zone"), ["last", "mine"], "the records")
            require("users" not in cluster.tool("topics list"), "a deleted topic is back")
        require("ottla" not in cluster.tool("configs --describe --topic events --all"), "the topic has a setting that Kafka lacks")
        for retention, left in [(60000, 3), (60001, 0)]:
            tool(software.venv(*CONFLUENT), "-c", REPLACE_SETTINGS, cluster.address, retention)
            cluster.tool(f"faults run-retention --url 127.0.0.1:{cluster.http_ports[0]}")
            same(len(cluster.values("events")), left, "the events")


def only_a_retention_that_the_user_sets_deletes_old_results(directory: Path, binary: Path) -> None:
    """Kafka Streams gives its output the timestamps of its input, which are as old as the seed."""
    def left_after_retention() -> list[str]:
        cluster.tool(f"faults run-retention --url 127.0.0.1:{cluster.http_ports[0]}")
        return [topic for topic in topics if cluster.values(topic)]

    topics = ["orders", "created", "expiring"]
    with Seeded(directory, binary, 1).start() as cluster:
        cluster.tool("topics create created")
        cluster.tool("topics --create --topic expiring --config retention.ms=604800000")
        for topic in topics:
            cluster.tool(f"produce {topic} --json --allow old-timestamps", OLD_RECORD)
        same(left_after_retention(), ["orders", "created"], "the topics with old records")
        cluster.nodes[0].configure("ottla.seed.dir=")
        cluster.restart()
        same(left_after_retention(), ["orders", "created"], "the topics with old records after a start without the folder")
        cluster.tool("configs --alter --entity-type brokers --entity-default --add-config log.retention.ms=604800000")
        same(left_after_retention(), [], "the topics with old records under a dynamic retention")
    with Seeded(directory, binary, 1, "log.retention.hours=168").start() as cluster:
        topics = ["orders"]
        cluster.tool("produce orders --json --allow old-timestamps", OLD_RECORD)
        same(left_after_retention(), [], "the topics with old records under a static retention")


def old_records_are_found_by_their_time_after_a_reset_that_keeps_topics(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1, "log.retention.check.interval.ms=3600000", "log.initial.task.delay.ms=3600000").start() as cluster:
        # The record is years younger than the seed's, so it begins a new segment.
        cluster.tool("produce events --json", '{"value": "of-a-test", "partition": 0}\n')
        cluster.reset(KEEP_TOPICS)
        same(cluster.tool("get-offsets --topic-partitions events:0 --time 1000"), "events:0:4\n", "the first offset after that time")


def a_reset_returns_to_the_folder(directory: Path, binary: Path) -> None:
    for nodes in (1, 3):
        with Seeded(directory, binary, nodes).start() as cluster:
            registry = Registry(cluster.registry_ports[cluster.active_controller() - 1])
            for options, versions in [(KEEP_TOPICS, [1, 2]), ("", [1])]:
                cluster.tool("produce events", "of-a-test\n")
                cluster.values("events --group audit")
                for command in ("topics delete zone", "topics delete large", "topics create large -p 1",
                                "configs --alter --topic events --add-config retention.ms=1"):
                    cluster.tool(command)
                url = f"--url=127.0.0.1:{cluster.http_ports[-1]}"
                mark = cluster.tool(f"wait mark events {url}").strip()
                registry.require("PUT", "/config/users-value", {"compatibility": "NONE"})
                added = registry.require("POST", "/subjects/users-value/versions", {"schema": '"int"'})["id"]
                registry.require("DELETE", "/subjects/users-value/versions/1")
                cluster.reset(options)
                expect("retention.ms=-1 .*:retention.ms=60000", cluster.tool("configs --describe --topic events"))
                tool(binary, "wait", "records", "events", 1, "--after", mark, "--timeout=0", url, code=1)
                cluster.expect_folder()
                same(registry.require("GET", "/subjects/users-value/versions"), versions, "the versions")
                same(registry.require("GET", f"/schemas/ids/{added}")["schema"], '"int"', "a cached id")
            same(registry.call("GET", "/config/users-value")[0], 404, "the subject's own level")
            cluster.expect_no_errors()
            if nodes > 1:
                cluster.nodes[cluster.active_controller() % nodes].stop()
                cluster.reset()
                same(cluster.values("events --group audit"), ["e2"], "the events with a node down")


def a_reset_outlasts_its_caller_and_a_killed_one_is_reported(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1).start() as cluster:
        impatient = [binary, "faults", "reset", "--timeout=1", f"--url=127.0.0.1:{cluster.http_ports[0]}"]
        with cluster.without_the_last_file():
            tool(*impatient, code=1)
            until("the topic is empty", lambda: not any(it.stat().st_size for it in cluster.nodes[0].data.glob("zone-0/*.log")))
        cluster.wait("records zone 1")
        with cluster.without_the_last_file():
            tool(*impatient, code=1)
            until("the topic is empty", lambda: not any(it.stat().st_size for it in cluster.nodes[0].data.glob("zone-0/*.log")))
            cluster.nodes[0].kill()
        cluster.restart()
        expect("a reset did not finish", cluster.nodes[0].log.read_text())


def a_secured_cluster_loads_it(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 3, security=Security()).start() as cluster:
        cluster.expect_folder()
        cluster.reset()
        cluster.expect_folder()


def the_flag_brings_the_registry_and_an_export_gives_the_folder_back(directory: Path, binary: Path) -> None:
    folders = [write_folder(directory / "written", FILES), directory / "first", directory / "second"]
    export = ["export", "--all-records", "--groups"]
    tool(binary, "run", "--port=0", "--seed", folders[0], "--", binary, *export, folders[1])
    with serving([binary, "cluster", "--temporary", "--seed", folders[1]], directory / "cluster.log") as ready:
        done = tool(binary, *export, folders[2], "-b", ready["bootstrap_servers"], "--schema-registry", ready["schema_registry"])
    expect("4 topics, 1 subject, 8 records and 1 group", done.stderr)
    same(contents(folders[2]), contents(folders[1]), "the second export")
    cluster = [binary, "cluster", "--temporary", "--port=0", "--stop-with-stdin", "--seed", folders[0]]
    expect("only one of", tool("env", f"KAFKA_OTTLA_SEED_DIR={folders[1]}", *cluster, code=1).stderr)


STEPS = [clients_wait_for_the_load, a_killed_load_is_refused_without_the_seed_and_repeated_with_it, a_cluster_loads_all_once_whichever_nodes_are_killed,
         the_part_of_a_killed_load_can_be_kept, no_node_takes_the_settings_of_the_loader_from_a_client,
         a_mistake_names_its_line_and_leaves_nothing, existing_data_stays_and_old_records_last_until_their_retention_changes, a_reset_returns_to_the_folder,
         only_a_retention_that_the_user_sets_deletes_old_results, old_records_are_found_by_their_time_after_a_reset_that_keeps_topics,
         a_reset_outlasts_its_caller_and_a_killed_one_is_reported, a_secured_cluster_loads_it,
         the_flag_brings_the_registry_and_an_export_gives_the_folder_back]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory() as directory:
        return tuple(run_steps(select_steps(STEPS, arguments.step), Path(directory), software.ottla()))
