"""A reset of a seeded broker loads only the topics that may have changed, and clients cannot tell it from one that loads all.

Which topics were written again is taken from the files of their logs."""

import argparse
import contextlib
import json
import os
import random
import signal
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

from checks.development.reset import JAVA, KEEP_TOPICS, LIBRDKAFKA, Application, ResettableCluster
from checks.protocol.clients import CONFLUENT
from rig import add_option, live_groups, software
from rig.seeds import tool, write_folder
from rig.steps import require, run_steps, select_steps, until
from rig.values import same

CLIENT = software.python("seeded_tests.py", *CONFLUENT)
WHOLE = ""
SEEDED_AT = 1_600_000_000_000
LINES = {"plain": ":2", "single": ":1", "table": ":1 cleanup.policy=compact", "stamped": ":1 message.timestamp.type=LogAppendTime", "encoded": ":1",
         "untimed": ":1"}
# Its records get the time of each load.
ALWAYS = {"untimed"}
WRITES = ["produce", "produce_idempotently", "leave_a_transaction_open", "delete_records", "change_a_setting", "add_a_partition", "create_it_again"]
READS = ["consume", "consume_as_the_seeded_group"]
COMMITS = ["move_the_seeded_group", "leave_a_commit_open"]
OTHERS = ["share", "run-compaction", "move-leader", "edit the records", "edit the offsets", "edit the line"]
# Longer than the tick of a file system's clock, within which a reset trusts no file.
SETTLING_SECONDS = 0.1


def records(topic: str, count: int = 6) -> str:
    time_field = {} if topic in ALWAYS else {"timestamp": SEEDED_AT}
    return "".join(json.dumps({"key": f"k{it % 4}", "value": f"seeded {it}", **time_field}) + "\n" for it in range(count))


class Seeded(ResettableCluster):
    def __init__(self, directory: Path, binary: Path, nodes: int, lines: dict[str, str] = LINES) -> None:
        self.folder = write_folder(Path(tempfile.mkdtemp(dir=directory)), {
            "topics.txt": "".join(f"{name}{rest}\n" for name, rest in lines.items()) + "bare:1\n",
            "offsets.csv": "".join(f"billing,{name},0,1\n" for name in lines),
            "schemas/encoded-value.avsc": '"string"',
            **{f"records/{name}.jsonl": records(name) for name in lines}})
        self.topics = set(lines)
        time.sleep(SETTLING_SECONDS)
        super().__init__(directory, binary, nodes, f"ottla.seed.dir={self.folder}", "remote.log.storage.system.enable=false", *live_groups.SETTINGS,
                         "ottla.schema.registry.listener=", "log.cleaner.backoff.ms=3600000", "offsets.topic.num.partitions=3",
                         "transaction.state.log.num.partitions=3", "share.coordinator.state.topic.num.partitions=3")

    def client(self, *arguments: str) -> str:
        return tool(*CLIENT(), self.address, *arguments).stdout

    def logs(self, topic: str) -> set[tuple[Path, int]]:
        """Gets a new entry if the topic is created again, or gets records. Emptied segments disappear in the background."""
        folders = [it for node in self.nodes for it in sorted(node.data.glob(f"{topic}-*")) if not it.name.endswith("-delete")]
        entries = set()
        for file in (file for it in folders for file in it.glob("*.log")):
            with contextlib.suppress(FileNotFoundError):
                if (status := file.stat()).st_size:
                    entries.add((file, status.st_mtime_ns))
        return entries

    def written_by_reset(self, kind: str) -> set[str]:
        before = {it: self.logs(it) for it in self.topics}
        self.reset(kind)
        return {it for it in self.topics if self.logs(it) - before[it]}

    def edit(self, name: str, old: str, new: str) -> None:
        """Swaps two texts. The file keeps its inode and its time of modification, as with `cp -p`."""
        path = self.folder / name
        text, before = path.read_text(), path.stat()
        path.write_text(text.replace(old, new) if old in text else text.replace(new, old))
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
        time.sleep(SETTLING_SECONDS)

    def act(self, action: str, topic: str) -> None:
        url = f"--url 127.0.0.1:{self.http_ports[self.active_controller() - 1]}"
        if action == "share":
            self.tool("configs --alter --group workers --add-config share.auto.offset.reset=earliest")
            self.tool(f"console-share-consumer --topic {topic} --group workers --max-messages 1")
        elif action == "run-compaction":
            for port in self.http_ports:
                self.tool(f"faults run-compaction --url 127.0.0.1:{port}")
        elif action == "move-leader":
            if len(self.nodes) > 1:
                self.tool(f"faults move-leader {topic} 0 {url}")
        elif action == "edit the records":
            self.edit(f"records/{topic}.jsonl", "seeded 5", "edited 5")
        elif action == "edit the offsets":
            self.edit("offsets.csv", f",{topic},0,1", f",{topic},0,2")
        elif action == "edit the line":
            self.edit("topics.txt", f"{topic}{LINES[topic]}\n", f"{topic}{LINES[topic]} segment.jitter.ms=1\n")
        else:
            self.client(action, topic)

    def seen_after_reset(self, kind: str) -> tuple[set[str], dict[str, Any]]:
        """The topics that it has written, and what clients see. Where offsets go on, they count from the start of the log."""
        begun = time.time() * 1000
        written = self.written_by_reset(kind)
        seen = json.loads(self.client("snapshot"))
        bases = {name: 0 if kind == WHOLE else start for name, (start, _) in seen["ends"].items()}
        seen["ends"] = {name: [it - bases[name] for it in ends] for name, ends in seen["ends"].items()}
        seen["groups"] = {group: {name: it - bases[name] for name, it in own.items()} for group, own in seen["groups"].items()}
        for name, own in seen["records"].items():
            own[:] = [[offset - bases[name], "now" if at >= begun else at, *rest] for offset, at, *rest in own]
        seen["all groups"] = self.tool("groups list --json")
        seen["transactions"] = sorted(self.tool("transactions list").splitlines())
        return written, seen

    def load_all_at_the_next_reset(self) -> None:
        self.tool(f"configs --alter --entity-type brokers --entity-default --add-config max.connections={time.time_ns() % 10**9 + 1000}")


def compare_with_a_full_load(cluster: Seeded, kind: str, history: list[Any]) -> set[str]:
    written, seen = cluster.seen_after_reset(kind)
    cluster.load_all_at_the_next_reset()
    all_written, expected = cluster.seen_after_reset(kind)
    same(all_written, cluster.topics, "the topics of a full load")
    for part in expected:
        same(seen[part], expected[part], f"after {history} and a reset {kind}, the {part}")
    return written


def each_action_costs_only_its_topic(directory: Path, binary: Path, _: argparse.Namespace) -> None:
    with Seeded(directory, binary, 1) as cluster:
        cluster.start()
        for kind in (WHOLE, KEEP_TOPICS):
            same(cluster.written_by_reset(kind), ALWAYS, "the topics written after no test")
            for action in [*WRITES, *READS, *COMMITS, *OTHERS]:
                topic = "table" if action == "run-compaction" else "plain"
                is_spared = action in [*COMMITS, "move-leader", *(READS if kind == WHOLE else [])]
                cluster.act(action, topic)
                same(compare_with_a_full_load(cluster, kind, [action]), ALWAYS | (set() if is_spared else {topic}), f"the topics written after {action}")
                # The comparison has read all topics.
                cluster.reset(kind)
            # A whole reset has spared them, so they still count as read.
            cluster.reset(KEEP_TOPICS)
        same(cluster.written_by_reset(WHOLE), cluster.topics, "the topics whose offsets had gone on")
        cluster.edit("schemas/encoded-value.avsc", '"string"', '["null", "string"]')
        require("encoded" in compare_with_a_full_load(cluster, WHOLE, ["another schema"]), "records keep their old encoding")
        cluster.expect_no_errors()


def stable_timestamps_spare_topics_that_no_test_has_changed(directory: Path, binary: Path, _: argparse.Namespace) -> None:
    def timestamps() -> set[int]:
        return {at for _, at, *_ in json.loads(cluster.client("snapshot"))["records"]["untimed-0"]}

    with Seeded(directory, binary, 1) as cluster:
        cluster.nodes[0].configure("ottla.seed.stable.timestamps.enable=true")
        cluster.start()
        for kind in (KEEP_TOPICS, WHOLE):
            same(cluster.written_by_reset(kind), set(), "the topics written after no test")
        first = timestamps()
        cluster.act("produce", "untimed")
        same(cluster.written_by_reset(WHOLE), {"untimed"}, "the topics written after a test")
        same(timestamps(), first, "the timestamps, which must stay equal to those of spared topics")
        cluster.reset(KEEP_TOPICS)
        require(min(timestamps()) > max(first), "a running application gets records that are older than its last ones")


def random_histories_end_as_with_a_full_load(directory: Path, binary: Path, arguments: argparse.Namespace) -> None:
    for nodes in (1, 3):
        chance, spared = random.Random(arguments.seed + nodes), 0
        with Seeded(directory, binary, nodes) as cluster:
            cluster.start()
            for _ in range(arguments.rounds):
                history: list[Any] = [f"seed {arguments.seed}"]
                for _ in range(chance.randint(1, 3)):
                    history.append(chance.choice([WHOLE, WHOLE, KEEP_TOPICS]))
                    cluster.reset(history[-1])
                    for topic in chance.sample(sorted(LINES), chance.randint(0, 3)):
                        history.append((chance.choice([*WRITES, *READS, *COMMITS, *OTHERS]), topic))
                        cluster.act(*history[-1])
                spared += len(cluster.topics - compare_with_a_full_load(cluster, chance.choice([WHOLE, KEEP_TOPICS]), history))
            require(spared, "each reset has loaded all topics")
            cluster.expect_no_errors()


def connected_consumers_get_the_records_again(directory: Path, binary: Path, _: argparse.Namespace) -> None:
    seeded = [json.loads(it)["value"] for it in records("").splitlines()]
    for program, nodes, protocols in [(LIBRDKAFKA, 3, ["classic", "consumer"]), (JAVA, 1, ["classic", "consumer", "share"])]:
        with Seeded(directory, binary, nodes, dict.fromkeys([*protocols, "unread"], ":2")) as cluster:
            cluster.start()
            for protocol in protocols:
                with Application(cluster, program, protocol) as application:
                    cluster.wait(f"assigned {protocol}")
                    cluster.reset(KEEP_TOPICS)
                    for times in (1, 2, 3):
                        wanted = sorted(seeded * times)
                        until(f"the {protocol} group has got the folder {times} times",
                              lambda wanted=wanted, output=application.output: sorted(output.read_text().splitlines()) == wanted, seconds=30)
                        same(cluster.written_by_reset(KEEP_TOPICS), {protocol}, "the topics written")


def idle_consumers_get_the_records_again(directory: Path, binary: Path, _: argparse.Namespace) -> None:
    """None sends a request between the last two resets. Stopped in a fetch, it gets the records of the first one, too."""
    seeded = [json.loads(it)["value"] for it in records("").splitlines()]
    with Seeded(directory, binary, 1) as cluster:
        cluster.start()
        for action, times in [("wait_at_the_end", 1), ("wait_at_the_commit", 1), ("wait_in_a_fetch", 2)]:
            with subprocess.Popen([*CLIENT(), cluster.address, action, "single"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
                assert process.stdout
                same(process.stdout.readline(), "ready\n", "its first line")
                process.send_signal(signal.SIGSTOP)
                try:
                    same(cluster.written_by_reset(KEEP_TOPICS), ALWAYS | {"single"}, f"the topics written for {action}")
                    cluster.reset(KEEP_TOPICS)
                finally:
                    process.send_signal(signal.SIGCONT)
                same(process.communicate("\n", timeout=60)[0].splitlines(), seeded * times, f"the records of {action}")
            cluster.reset(KEEP_TOPICS)


def waits_ignore_the_records_of_a_spared_topic(directory: Path, binary: Path, _: argparse.Namespace) -> None:
    with Seeded(directory, binary, 3) as cluster:
        cluster.start().reset()
        for kind in (WHOLE, KEEP_TOPICS):
            for url in (f"--url=127.0.0.1:{port}" for port in cluster.http_ports):
                mark = cluster.tool(f"wait mark plain {url}").strip()
                cluster.client("produce", "plain")
                cluster.reset(kind)
                written = cluster.written_by_reset(kind)
                same(written, ALWAYS, "the topics written")
                tool(binary, "wait", "records", "plain", 1, "--after", mark, "--timeout=0", url, code=1)


def failures_and_restarts_leave_nothing_stale(directory: Path, binary: Path, _: argparse.Namespace) -> None:
    for nodes, kind in [(1, WHOLE), (1, KEEP_TOPICS), (3, WHOLE), (3, KEEP_TOPICS)]:
        with Seeded(directory, binary, nodes) as cluster:
            cluster.start().reset()
            # The reset fails after it has loaded `plain` and a part of `single`.
            cluster.client("produce", "plain")
            write_folder(cluster.folder, {"records/single.jsonl": records("single", 200_000) + "{\n"})
            tool(binary, "faults", "reset", *kind.split(), f"--url=127.0.0.1:{cluster.http_ports[cluster.active_controller() - 1]}", code=1)
            write_folder(cluster.folder, {"records/single.jsonl": records("single")})
            time.sleep(SETTLING_SECONDS)
            same(compare_with_a_full_load(cluster, kind, ["a failed reset"]), ALWAYS | {"plain", "single"}, "the topics written")
            cluster.reset(kind)
            # The node forgets who has read.
            node = cluster.nodes[cluster.active_controller() % nodes]
            node.kill()
            node.spawn()
            node.wait_until_ready()
            same(compare_with_a_full_load(cluster, kind, ["a restart"]), cluster.topics, "the topics written after a restart")


STEPS = [each_action_costs_only_its_topic, stable_timestamps_spare_topics_that_no_test_has_changed,
         random_histories_end_as_with_a_full_load, connected_consumers_get_the_records_again,
         idle_consumers_get_the_records_again, waits_ignore_the_records_of_a_spared_topic, failures_and_restarts_leave_nothing_stale]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)
    parser.add_argument("--rounds", type=int, default=8, help="random histories for each size of cluster")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the random histories")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory(prefix="ottla-reset-") as directory:
        return tuple(run_steps(select_steps(STEPS, arguments.step), Path(directory), software.ottla(), arguments))
