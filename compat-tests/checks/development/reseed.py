"""The day after a seed's load: a start names what has changed in the folder, and with --reseed loads it again, wholly or not at all.

As in the check `seed`, a named pipe in place of a file holds a load at a known point."""

import argparse
import base64
import contextlib
import json
import os
import random
import shutil
import tempfile
from pathlib import Path
from typing import Any

from checks.development.seed import FILES, LAST_FILE, Seeded
from checks.protocol.clients import CONFLUENT
from rig import add_option, software
from rig.cluster import Node
from rig.registry import Registry
from rig.security import Security
from rig.seeds import serving, tool, write_folder
from rig.steps import expect, require, run_steps, select_steps, until
from rig.terminal import Terminal
from rig.values import same

RESEED = "ottla.seed.reload.enable=true"
PULLED = FILES | {"topics.txt": FILES["topics.txt"] + "refunds:6 cleanup.policy=compact\n"}
CHANGED = "has changed since it was loaded"
LEAVE_A_TRANSACTION_OPEN = """import os, sys
from confluent_kafka import Producer
producer = Producer({"bootstrap.servers": sys.argv[1], "transactional.id": "mine"})
producer.init_transactions()
producer.begin_transaction()
producer.produce("events", "open", partition=1)
producer.flush()
os._exit(0)"""


def last_start(node: Node) -> str:
    """The log since this function was last called for the node."""
    marker = node.directory / "log-read"
    seen = int(marker.read_text()) if marker.exists() else 0
    text = node.log.read_text()
    marker.write_text(str(len(text)))
    return text[seen:]


def add_local_data(cluster: Seeded) -> None:
    cluster.tool("produce zone", "mine\n")
    cluster.tool("topics create local")


def expect_local_data(cluster: Seeded) -> None:
    same(cluster.values("zone"), ["last", "mine"], "the records")
    require("refunds" not in cluster.tool("topics list"), "the cluster has a topic of the new folder")


def expect_pulled(cluster: Seeded) -> None:
    cluster.expect_folder()
    topics = [name for name in cluster.tool("topics list").split() if not name.startswith("_")]
    same(topics, ["events", "large", "orders", "refunds", "users", "zone"], "the topics")
    expect("PartitionCount: 6", cluster.tool("topics --describe --topic refunds"))


def spawn_with_a_pipe_as_the_last_file(cluster: Seeded) -> list[Path]:
    """Starts each node with its own copy of the changed folder. The rehearsal and the load each wait until the pipe is written."""
    pipes = []
    for node in cluster.nodes:
        folder = write_folder(node.directory / "seed", PULLED)
        pipes.append(folder / LAST_FILE)
        pipes[-1].unlink()
        os.mkfifo(pipes[-1])
        last_start(node)
        node.configure(f"ottla.seed.dir={folder}").spawn()
    return pipes


def metadata_line(group: str, topic: str, partition: int, length: int) -> str:
    return json.dumps({"group": group, "topic": topic, "partition": partition, "metadata": "m" * length}) + "\n"


def a_start_names_what_differs_and_the_option_loads_it(directory: Path, binary: Path) -> None:
    def start(folder: Path, *flags: str) -> str:
        with serving([binary, "--data-dir", directory / "data", "--seed", folder, *flags], directory / "node.log") as ready:
            return "\n".join(ready["warnings"]) + tool(binary, "topics", "list", "-b", ready["bootstrap_servers"]).stdout

    first = start(write_folder(directory / "first", FILES), "--reseed")
    clone = write_folder(directory / "clone", {name: text.replace("\n", "\r\n") for name, text in FILES.items()} | {"NOTES.md": "notes"})
    same(start(clone), first, "warnings and topics with another clone")
    write_folder(clone, {"topics.txt": PULLED["topics.txt"].replace("zone:1\n", "").replace("large:3", "large:4"), "offsets.csv": "audit,events,0,0\n",
                         "records/events.jsonl": '{"value": "new"}\n', "schemas/refunds-value.avsc": '"int"'}).joinpath(LAST_FILE).unlink()
    warning = start(clone)
    for part in ("loaded: changed topics large; removed topics zone; changed records of events; removed records of zone; changed offsets of audit",
                 "ottla apply", "start with --reseed", r"refunds\nusers"):
        expect(part, warning)
    reloaded = first.replace("zone\n", "").replace("users\n", "refunds\nusers\n")
    expect(rf"\A--reseed deleted the old data.*changed topics large.*{reloaded}\Z", start(clone, "--reseed"))
    for flags in (["--reseed"], []):
        same(start(clone, *flags), reloaded, "warnings and topics after the reload")


def a_reload_prints_three_lines_and_says_to_restart_clients(directory: Path, binary: Path) -> None:
    flags = ["--port=0", f"--data-dir={directory / 'on-a-terminal'}", f"--seed={directory / 'pulled'}", "--reseed"]
    for files in (FILES, PULLED):
        write_folder(directory / "pulled", files)
        with contextlib.closing(Terminal(binary, *flags)) as terminal:
            before_banner = terminal.see(r"(?s)(.*)Ottla \S+ is ready")[1]
    expect(r"\A.*The seed folder has changed.*\n.*Loaded 5 topics.*\n.*Warning: --reseed deleted the old data.*Restart .*clients.*\n\Z", before_banner)


def a_reload_frees_the_old_data_before_it_writes_the_new(directory: Path, binary: Path) -> None:
    def old_logs() -> list[Path]:
        return [log for node in cluster.nodes for log in node.data.glob("local-*")]

    for nodes in (1, 3):
        with Seeded(directory, binary, nodes, RESEED).start() as cluster:
            add_local_data(cluster)
            cluster.stop()
            before = old_logs()
            require(before, "the topic has no logs")
            pipes = spawn_with_a_pipe_as_the_last_file(cluster)
            until("the rehearsal has begun", lambda: all("Checking it" in node.log.read_text() for node in cluster.nodes), pause=0.02)
            same(old_logs(), before, "the old logs while the folder is not validated")
            for pipe in pipes:
                pipe.write_text(FILES[LAST_FILE])
            until("the new topics exist", lambda: any(cluster.nodes[0].data.glob("refunds-*")), pause=0.02)
            same(old_logs(), [], "the old logs during the load")
            for node in cluster.nodes:
                node.kill()


def a_reload_equals_a_first_load(directory: Path, binary: Path) -> None:
    for nodes, security in [(1, None), (3, None), (3, Security())]:
        with Seeded(directory, binary, nodes, RESEED, security=security).start() as cluster:
            add_local_data(cluster)
            cluster.values("zone --group mine")
            if not security:
                tool(software.venv(*CONFLUENT), "-c", LEAVE_A_TRANSACTION_OPEN, cluster.address)
                Registry(cluster.registry_ports[0]).require("POST", "/subjects/mine-value/versions", {"schema": '"int"'})
            cluster.restart()
            expect_local_data(cluster)
            write_folder(cluster.folder, PULLED)
            cluster.restart()
            require("mine" not in cluster.tool("groups list") + cluster.tool("transactions list"), "a group or transaction is left")
            if not security:
                same(Registry(cluster.registry_ports[0]).require("GET", "/subjects?deleted=true"), ["users-value"], "the subjects")
                same(Registry(cluster.registry_ports[0]).require("GET", "/subjects/users-value/versions/1")["id"], 3, "the id after the used ones")
            expect_pulled(cluster)
            same(sum(last_start(node).count("Loading the seed") for node in cluster.nodes), 2, "the number of loads")


def a_mistake_leaves_all_as_it_was(directory: Path, binary: Path) -> None:
    large = json.dumps({"value": base64.b64encode(random.randbytes(2 << 20)).decode()})
    with Seeded(directory, binary, 1, RESEED, "ottla.max.partitions=100", "initial.broker.registration.timeout.ms=10000").start() as cluster:
        add_local_data(cluster)
        node = cluster.nodes[0]
        node.stop()
        for error, added in [
            (f"{LAST_FILE}, line 2: ", {LAST_FILE: '{"value": 1, "partition": 1}'}),
            ("users.jsonl, line 2: ", {"records/users.jsonl": '{"key": "a", "value": {"name": 1}}'}),
            ("offsets.csv, line 2: ", {"offsets.csv": "audit,events,2,0"}),
            ("topics.txt, line 6: ", {"topics.txt": "x min.compaction.lag.ms=9 max.compaction.lag.ms=1"}),
            ("topics.txt, line 6: ", {"topics.txt": "x:1:3"}),
            ("topics.txt, line 6: ", {"topics.txt": "x ottla.seed.retention.ms=1"}),
            ("offset.metadata.max.bytes is 4096", {"offsets.csv": "long,events,0,0", "offset-metadata.jsonl": metadata_line("long", "events", 0, 4097)}),
            ("x.old: expected a file with the name TOPIC.jsonl", {"topics.txt": "x.old", "records/x.old": '{"value": 1}'}),
            ("ottla.max.partitions", {"topics.txt": "x:99"}),
            ("segment.bytes", {"topics.txt": "x segment.bytes=1048576", "records/x.jsonl": large}),
        ]:
            shutil.rmtree(cluster.folder)
            write_folder(cluster.folder, PULLED | {name: PULLED.get(name, "") + text for name, text in added.items()})
            expect(error, tool(binary, node.properties, code=1).stdout)
        shutil.rmtree(cluster.folder)
        write_folder(cluster.folder, PULLED)
        expect("delete.topic.enable", tool(binary, node.properties, "--override=delete.topic.enable=false", code=1).stdout)
        write_folder(cluster.folder, FILES)
        node.configure("ottla.seed.reload.enable=false").start()
        expect_local_data(cluster)


def a_group_whose_offsets_exceed_one_batch_is_loaded(directory: Path, binary: Path) -> None:
    folder = write_folder(directory / "wide", {"topics.txt": "wide:12\n", "offsets.csv": "".join(f"g,wide,{it},0\n" for it in range(12)),
                                               "offset-metadata.jsonl": "".join(metadata_line("g", "wide", it, 4096) for it in range(12))})
    with serving([binary, "--temporary", "--seed", folder, "--override=message.max.bytes=21000"], directory / "wide.log") as ready:
        tool(binary, "export", directory / "wide-copy", "--groups", "-b", ready["bootstrap_servers"])
    same((directory / "wide-copy/offsets.csv").read_text(), (folder / "offsets.csv").read_text(), "the committed offsets")


def data_that_no_seed_has_filled_is_never_replaced(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1, "ottla.seed.dir=").start() as cluster:
        cluster.tool("produce orders", "mine\n")
        node = cluster.nodes[0].configure(cluster.setting)
        node.stop()
        expect("is known to come from a seed folder", tool(binary, node.properties, "--reseed", code=1).stdout)
        node.start()
        expect("Added the topics events, large, users, zone", last_start(node))
        same((cluster.values("orders"), cluster.values("zone")), (["mine"], ["last"]), "the records")
        node.stop()
        expect("is known to come from a seed folder", tool(binary, node.properties, "--reseed", code=1).stdout)


def a_reset_keeps_the_memory_true(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1).start() as cluster:
        cluster.reset()
        cluster.restart()
        require(CHANGED not in last_start(cluster.nodes[0]), "a warning after a reset with the same folder")
        write_folder(cluster.folder, PULLED)
        cluster.reset()
        cluster.restart()
        expect("new topics refunds", last_start(cluster.nodes[0]))
        cluster.nodes[0].configure(f"ottla.seed.dir={write_folder(directory / 'before', FILES)}")
        cluster.restart()
        expect("a reset loaded another version", last_start(cluster.nodes[0]))


def a_reset_is_no_load(directory: Path, binary: Path) -> None:
    def run(data: str, script: str, *flags: object, code: int = 0) -> str:
        done = tool(binary, "run", "--port=0", f"--data-dir={directory / data}", *flags, "--", "sh", "-c", f"o={binary}; {script}", code=code)
        return done.stdout + done.stderr

    def broker(data: str, *flags: str) -> contextlib.AbstractContextManager[dict[str, Any]]:
        """Unlike `ottla run`, a broker starts on data that differs from its seed."""
        return serving([binary, f"--data-dir={directory / data}", seed, *flags], directory / "reset.log")

    folder = write_folder(directory / "reset", {"topics.txt": "a.b:1\na_b:1\n", "records/a_b.jsonl": '{"value": 1}\n'})
    seed = f"--seed={folder}"
    run("own", "$o topics create mine")
    with broker("own") as ready:
        tool(binary, "faults", "reset", "--keep-topics", "--url", ready["control"])
    expect("is known to come from a seed folder", run("own", "true", seed, "--reseed", code=125))
    run("seeded", "echo 2 | $o produce a_b && $o faults reset", seed)
    run("seeded", f"echo '{{' > {folder}/records/a.b.jsonl && ! $o faults reset && rm {folder}/records/a.b.jsonl", seed)
    expect(r"(?s)^1\n.*deleted the old data", run("seeded", "$o consume a_b -e", seed, "--reseed"))
    first_schema = f"""mkdir {folder}/schemas && echo '"long"' > {folder}/schemas/a_b-value.avsc && $o faults reset"""
    run("seeded", first_schema, seed)
    with broker("seeded") as ready:
        expect(r"^1\n", tool(binary, "consume", "a_b", "-e", "--decode", "-b", ready["bootstrap_servers"], "--schema-registry", ready["schema_registry"]).stdout)


def a_killed_reload_begins_again(directory: Path, binary: Path) -> None:
    for nodes, victims in [(1, slice(0, 1)), (3, slice(0, 1)), (3, slice(1, 2)), (3, slice(0, 3))]:
        with Seeded(directory, binary, nodes, RESEED).start() as cluster:
            add_local_data(cluster)
            cluster.stop()
            pipes = spawn_with_a_pipe_as_the_last_file(cluster)
            # Each node's rehearsal gets the file, and the load waits for it.
            for pipe in pipes:
                pipe.write_text(FILES[LAST_FILE])
            until("the new topics exist", lambda: any(cluster.nodes[0].data.glob("refunds-*")), pause=0.02)
            loader_first = sorted(cluster.nodes, key=lambda node: "Loading the seed" not in last_start(node))
            for node in loader_first[victims]:
                node.kill()
            write_folder(cluster.folder, PULLED)
            for node, pipe in zip(cluster.nodes, pipes, strict=True):
                with open(pipe, "r+b", buffering=0) as waiting:
                    if node is loader_first[0] and node.process:
                        until("the loader waits", lambda pid=node.process.pid, path=pipe: path in (it.resolve() for it in Path(f"/proc/{pid}/fd").iterdir()))
                    write_folder(pipe.parent, {".new": FILES[LAST_FILE]}).joinpath(".new").replace(pipe)
                    waiting.write(FILES[LAST_FILE].encode())
            for node in loader_first[victims]:
                node.configure("ottla.seed.reload.enable=false").spawn()
            for node in cluster.nodes:
                node.wait_until_ready()
            expect_pulled(cluster)


def kills_at_any_moment_end_in_the_new_folder(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1, RESEED).start() as cluster:
        node = cluster.nodes[0]
        for number, line in enumerate(["Checking it", "Discarding the data", "Loading the seed", "Creating the", "Created topic zone", "Loaded "]):
            add_local_data(cluster)
            node.kill()
            write_folder(cluster.folder, {"topics.txt": PULLED["topics.txt"].replace("zone:1", f"zone:1 segment.ms={10**9 + number}")})
            write_folder(cluster.folder, {name: text for name, text in PULLED.items() if name != "topics.txt"})
            before = node.log.read_text().count(line)
            node.spawn()
            until(line, lambda text=line, count=before: node.log.read_text().count(text) > count, pause=0.001)
            cluster.restart()
            expect_pulled(cluster)


def only_all_brokers_together_reload(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 3, RESEED).start() as cluster:
        add_local_data(cluster)
        write_folder(cluster.folder, PULLED)
        for node in cluster.nodes:
            node.stop()
            node.start()
            expect("because another broker serves clients", last_start(node))
        expect_local_data(cluster)
        third = cluster.nodes[2]
        for files in (FILES, PULLED | {"offsets.csv": ""}):
            third.configure(f"ottla.seed.dir={write_folder(directory / 'other', files)}")
            for _ in range(2):
                cluster.restart()
                expect(CHANGED, last_start(cluster.nodes[0]))
                expect_local_data(cluster)
        cluster.stop()
        for node in cluster.nodes[:2]:
            node.configure("initial.broker.registration.timeout.ms=10000").spawn()
        expect("node 3 has not joined", "".join(last_start(node.wait_until_ready()) for node in cluster.nodes[:2]))
        expect_local_data(cluster)
        third.configure(cluster.setting)
        cluster.restart()
        expect_pulled(cluster)


def the_commands_take_the_flag(directory: Path, binary: Path) -> None:
    folder = write_folder(directory / "of-commands", FILES)
    cluster = [binary, "cluster", "--directory", directory / "cluster", "--seed", folder]
    run = [binary, "run", "--port=0", "--data-dir", directory / "run", "--seed", folder]
    for files, flags, is_warned in [(FILES, [], False), (FILES, [], False), (PULLED, [], True), (PULLED, ["--reseed"], True)]:
        write_folder(folder, files)
        with serving([*cluster, *flags], directory / "cluster.log") as ready:
            same("new topics refunds" in json.dumps(ready), is_warned, "the cluster's warning")
            same("refunds" in tool(binary, "topics", "list", "-b", ready["bootstrap_servers"]).stdout, bool(flags), "the cluster's new topic")
        done = tool(*run, *flags, "--", binary, "topics", "list")
        same(("deleted the old data" in done.stderr, "refunds" in done.stdout), (bool(flags), files is PULLED), "the warning and the new topic")


def thousands_of_topics_are_remembered(directory: Path, binary: Path) -> None:
    names = [f"a-topic-with-quite-a-long-name-{number:04}" for number in range(3000)]
    command = [binary, "--data-dir", directory / "large", "--seed", directory / "many"]
    for topics, flags, warning in [(names, [], ""), (names, [], ""), (names[:-1], [], f"removed topics {names[-1]}."),
                                   (names[:5], ["--reseed"], "deleted the old data"), (names[:5], [], "")]:
        write_folder(directory / "many", {"topics.txt": "\n".join(topics)})
        with serving([*command, *flags], directory / "many.log") as ready:
            same([warning in it for it in ready["warnings"]], [True] if warning else [], f"the warnings {ready['warnings']}")


def apache_kafka_opens_the_directory_and_keeps_the_memory(directory: Path, binary: Path) -> None:
    with Seeded(directory, binary, 1).start() as cluster:
        node = cluster.nodes[0]
        for is_kafka in (True, False):
            node.stop()
            node.kafka = is_kafka
            node.start()
            same(cluster.values("zone"), ["last"], "the records")
        require("The seed" not in last_start(node), "a warning about the seed")


STEPS = [a_start_names_what_differs_and_the_option_loads_it, a_reload_equals_a_first_load, a_mistake_leaves_all_as_it_was,
         a_reload_prints_three_lines_and_says_to_restart_clients, a_reload_frees_the_old_data_before_it_writes_the_new,
         a_group_whose_offsets_exceed_one_batch_is_loaded, data_that_no_seed_has_filled_is_never_replaced, a_reset_keeps_the_memory_true,
         a_reset_is_no_load, a_killed_reload_begins_again, kills_at_any_moment_end_in_the_new_folder,
         only_all_brokers_together_reload, the_commands_take_the_flag, thousands_of_topics_are_remembered,
         apache_kafka_opens_the_directory_and_keeps_the_memory]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory() as directory:
        return tuple(run_steps(select_steps(STEPS, arguments.step), Path(directory), software.ottla()))
