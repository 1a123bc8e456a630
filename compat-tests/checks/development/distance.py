"""Runs the everyday commands against a cluster that is far away: counts their round trips, and exports under a quota while a broker restarts."""

import argparse
import contextlib
import itertools
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from rig import add_option, far_link, software, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.proxy import Proxy
from rig.security import Security
from rig.seeds import contents, serving, tool, write_topics
from rig.steps import expect, require, run_steps, select_steps, until
from rig.values import same

# Topics, groups, and the partitions of the topic `wide`.
USUAL_SIZE = 30
RECORDS = 12
# Lines of 1,000 bytes.
INPUT_LINES = 15_000
# A command, its most round trips at any size, and a text of its output with how often it is there for each unit of size.
COMMANDS = [
    ("export {directory}/last --last 10 --groups --no-schemas", 16, "", 0),
    ("export {directory}/since --since 1d --no-schemas", 14, "", 0),
    ("consume wide --last 10 -e", 6, "\n", 10),
    ("consume wide --since 1d -e", 7, "\n", RECORDS),
    ("consume --include topic.* --last 1 -e", 12, "\n", 1),
    ("consume wide --group new -e", 25, "\n", RECORDS),
    ("topics list", 3, "topic", 1),
    ("topics describe", 7, "Topic: topic", 2),
    ("groups list", 5, "of-topic", 1),
    ("groups describe new", 12, "wide", 1),
    ("groups describe --all-groups", 13, "'of-topic", 1),
    ("groups describe --all-groups --json", 13, "of-topic", 1),
    ("groups reset-offsets --all-groups --all-topics --shift-by 1 --nearest --execute", 16, "of-topic", 1),
    ("groups reset-offsets --all-groups --topic topic0 --by-duration P1D --dry-run", 16, "of-topic", 1),
    ("groups delete-offsets new --topic wide", 9, "wide", 1),
    ("groups delete --all-groups", 8, "of-topic", 1),
    # Batches grow with the share of the timeout that a response takes, which must not depend on this machine.
    ("produce topic0 -X request.timeout.ms=600000 --input {directory}/lines", 11, "", 0),
    ("produce wide -X request.timeout.ms=600000 -K : --input {directory}/lines", 12, "", 0),
    ("produce wide --json --input {directory}/last/records/wide.jsonl", 12, "", 0),
    ("copy wide copied", 25, "", 0),
    ("topics empty --topic topic.*", 8, "Emptied", 1),
    # These ask until the broker shows their change, so their limits have more room.
    ("topics create more --partitions 2", 25, "", 0),
    ("topics --alter --topic topic.*0 --partitions 2", 25, "", 0),
    ("topics --delete --topic topic.*", 25, "", 0),
]


def write_lines(path: Path, count: int) -> Path:
    path.write_text("".join(f"{it:09}:{'x' * 989}\n" for it in range(count)))
    return path


def count_all(binary: Path, directory: Path, size: int) -> list[int]:
    seed = write_topics(directory / "seed", {"wide": size} | {f"topic{it}": 1 for it in range(size)}, RECORDS)
    write_lines(directory / "lines", INPUT_LINES)
    settings = [f"ottla.seed.dir={seed}", "offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0"]
    counts = []
    with Broker(directory, binary=binary, settings=settings) as broker, far_link.listen_for(broker) as listener:
        broker.format().start()
        for command, _, text, times in COMMANDS:
            words = [it.format(directory=directory) for it in command.split()]
            count, output = far_link.count_round_trips(listener, broker, [binary, *words, "--bootstrap-server", far_link.address_of(listener)])
            require(not text or output.count(text) == times * size, f"{command} has printed {output[-500:]}")
            counts.append(count)
    for folder, records in (("last", 10), ("since", RECORDS)):
        same(sum(it.count(b"\n") for it in contents(directory / folder / "records").values()), 2 * size * records, f"the records in {folder}")
    return counts


def round_trips_do_not_grow_with_the_cluster(binary: Path, directory: Path) -> None:
    software.need_linux("/proc tells whether a command waits")
    usual, tenfold = (count_all(binary, directory / str(size), size) for size in (USUAL_SIZE, 10 * USUAL_SIZE))
    above = []
    for (command, limit, *_), *counts in zip(COMMANDS, usual, tenfold, strict=True):
        print(f"      {counts[0]:4} {counts[1]:4}  {command}")
        above += [f"{command}: {max(counts)} > {limit}"] if max(counts) > limit else []
    same(above, [], "the commands with too many round trips")


def a_large_export_needs_few_fetches(binary: Path, directory: Path) -> None:
    """One partition has 51 MB, which would take 50 round trips with Kafka's default limit of 1 MiB for each partition."""
    software.need_linux("/proc tells whether a command waits")
    seed = write_topics(directory / "large/seed", {"orders": 1}, 51_000, 1000)
    with Broker(seed.parent, binary=binary, settings=[f"ottla.seed.dir={seed}"]) as broker, far_link.listen_for(broker) as listener:
        broker.format().start()
        command: list[str | Path] = [binary, "export", seed.parent / "out", "--all-records", "-b", far_link.address_of(listener)]
        count, output = far_link.count_round_trips(listener, broker, command)
    expect("51000 records", output)
    require(count <= 12, f"the export takes {count} round trips")


def read_with_kcat(address: str, topic: str, settings: dict[str, str], form: str = "%p %o %T %k %s\n") -> list[str]:
    software.need("kcat")
    return tool("kcat", "-Ceq", "-b", address, "-t", topic, "-f", form, *(f"-X{key}={it}" for key, it in settings.items())).stdout.splitlines()


def large_batches_keep_to_the_limit_of_the_topic(binary: Path, directory: Path) -> None:
    """Only the administrator may see the limit."""
    security = Security()
    lines = write_lines(directory / "lines", 3000)
    with Broker(directory / "limit", kafka=True, security=security, settings=["message.max.bytes=40000"]) as kafka:
        kafka.format().start()
        admin = ["--bootstrap-server", kafka.address, "--command-config", security.admin.file(directory)]
        tool(binary, "acls", "--add", "--allow-principal", "User:client", "--operation", "Write", "--topic", "*", *admin)
        for login in (security.admin, security.client):
            for acks in ("all", "1"):
                topic = f"{login.user}-{acks}"
                tool(binary, "topics", "create", topic, *admin)
                tool(binary, "produce", topic, "-i", lines, "-X", f"acks={acks}", "-b", kafka.address, "--command-config", login.file(directory))
                require(read_with_kcat(kafka.address, topic, security.admin.librdkafka(), "%s\n") == lines.read_text().splitlines(), f"{topic} differs")


def an_export_outlasts_a_quota_and_a_restart(binary: Path, directory: Path) -> None:
    """Each broker has 10 MB, four times what the quota allows at once. The user lacks DescribeConfigs, and knows only the broker that restarts."""
    security = Security()
    folder = directory / "far"
    topics = ["orders", "payments"]
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(directory / "kafka", kafka=(1, 2, 3), security=security, settings=["offsets.topic.num.partitions=3"]))
        address, *_ = [stack.enter_context(far_link.delayed(node, 0.05)) for node in cluster.nodes]
        cluster.start()
        lines = write_lines(directory / "lines", INPUT_LINES)
        for command in [*(f"topics create {it} --partitions 12" for it in topics), *(f"produce {it} -K : -i {lines}" for it in topics),
                        "groups reset-offsets billing --create --topic orders --to-offset 7 --execute",
                        "acls --add --allow-principal User:client --operation Read --topic * --group *",
                        "configs --alter --user client --add-config consumer_byte_rate=262144"]:
            tool(binary, *command.split(), "--bootstrap-server", address, "--command-config", security.admin.file(directory))
        expected = {it: sorted(read_with_kcat(address, it, security.admin.librdkafka())) for it in topics}
        export = stack.enter_context(subprocess.Popen([binary, "export", folder, "--all-records", "--groups", "--partial", "-b", address,
                                                       "--command-config", security.client.file(directory)], stderr=subprocess.PIPE, text=True))
        stack.callback(export.kill)
        until("the first records are there", (folder / ".export/new/records").exists)
        cluster.nodes[0].kill()
        require(export.poll() is None, "the export has ended before the restart")
        cluster.nodes[0].start()
        expect(f"Wrote 2 topics, 0 subjects, {2 * INPUT_LINES} records and 1 group", export.communicate(timeout=600)[1])
    expect(r"\A(Cannot read the settings of .*\n){2}\Z", (folder / "incomplete.txt").read_text())
    with serving([binary, "--temporary", "--seed", folder], directory / "copy.log") as ready:
        for topic in topics:
            require(sorted(read_with_kcat(ready["bootstrap_servers"], topic, {})) == expected[topic], f"the copy of {topic} differs")
        tool(binary, "export", directory / "near", "--all-records", "--groups", "-b", ready["bootstrap_servers"])
    for name in ("offsets.csv", *(f"records/{it}.jsonl" for it in topics)):
        require((folder / name).read_bytes() == (directory / "near" / name).read_bytes(), f"{name} depends on how it has arrived")


class Tap(Proxy):
    """Calls `on_bytes` before it passes on what a client has sent."""

    on_bytes: Callable[[bytes], object]

    def _requests(self, client: socket.socket) -> Iterator[bytes]:
        for data in super()._requests(client):
            self.on_bytes(data)
            yield data


@contextlib.contextmanager
def tapped(address: str, on_bytes: Callable[[bytes], object]) -> Iterator[list[str]]:
    """Gives the options that lead a command through the tap."""
    tap = Tap(free_ports(1)[0], int(address.rpartition(":")[2]))
    tap.on_bytes = on_bytes
    tap.start()
    try:
        yield ["-b", address, "--map-address", f"{address}=127.0.0.1:{tap.port}"]
    finally:
        tap.stop()


def batches_stay_small_on_a_slow_link(binary: Path, directory: Path) -> None:
    """At 40 kB/s, the largest batch would take six times the timeout."""
    lines = write_lines(directory / "lines", 600)
    with serving([binary, "--temporary"], directory / "log") as ready, tapped(ready["bootstrap_servers"], lambda it: time.sleep(len(it) / 40_000)) as slow:
        for acks in ("all", "1"):
            tool(binary, "produce", acks, "-i", lines, "-X", f"acks={acks}", "-X", "request.timeout.ms=2000", "-X", "retries=0", *slow)
            require(read_with_kcat(ready["bootstrap_servers"], acks, {}, "%s\n") == lines.read_text().splitlines(), f"the records with acks={acks} differ")


def a_large_batch_gets_through_a_link_that_slows_down(binary: Path, directory: Path) -> None:
    lines = write_lines(directory / "lines", 500)
    sizes = []

    def limit_after_burst(data: bytes) -> None:
        sizes.append(len(data))
        time.sleep(len(data) / 60_000 if sum(sizes) > 20_000 else 0)

    with serving([binary, "--temporary"], directory / "log") as ready, tapped(ready["bootstrap_servers"], limit_after_burst) as slow:
        tool(binary, "produce", "orders", "-i", lines, "-X", "request.timeout.ms=2000", "-X", "retries=3", *slow)
        require(read_with_kcat(ready["bootstrap_servers"], "orders", {}, "%s\n") == lines.read_text().splitlines(), "the records differ")


def an_export_notices_a_topic_that_is_replaced(binary: Path, directory: Path) -> None:
    lines = write_lines(directory / "lines", 3000)
    fetches = itertools.count(1)
    with serving([binary, "--temporary"], directory / "log") as ready:
        direct = ["-b", ready["bootstrap_servers"]]

        def replace_at_first_fetch(request: bytes) -> None:
            if request[4:6] == wire.FETCH.to_bytes(2) and next(fetches) == 1:
                tool(binary, "topics", "delete", "orders", *direct)
                tool(binary, "produce", "orders", "-i", lines, *direct)

        tool(binary, "produce", "orders", "-i", lines, *direct)
        with tapped(ready["bootstrap_servers"], replace_at_first_fetch) as options:
            expect("deleted meanwhile", tool(binary, "export", directory / "mixed", "--all-records", "--partial", *options).stderr)
    require(not (directory / "mixed/records/orders.jsonl").exists(), "the export has records of two topics")


STEPS = [round_trips_do_not_grow_with_the_cluster, a_large_export_needs_few_fetches, large_batches_keep_to_the_limit_of_the_topic,
         an_export_outlasts_a_quota_and_a_restart, batches_stay_small_on_a_slow_link, a_large_batch_gets_through_a_link_that_slows_down,
         an_export_notices_a_topic_that_is_replaced]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory() as directory:
        return run_steps(select_steps(STEPS, arguments.step), software.ottla(), Path(directory))
