"""Lives a team's week with a seed: exports from Kafka while Kafka Streams runs, and judges each copy by what the application computes on it.

The export is 50 ms away from Kafka, and the application is not. The folder is kept in git."""

import argparse
import collections
import contextlib
import json
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from checks.protocol.applications import STREAMS
from checks.schemas.registry_clients import PYTHON
from rig import add_option, far_link, software
from rig.broker import Broker, free_ports
from rig.registry import Registry
from rig.seeds import contents, serving, tool, write_folder
from rig.steps import expect, refute, require, run_steps, select_steps, until
from rig.values import same

TOTALS = software.java("Totals.java", *STREAMS, "org.apache.avro:avro:1.12.2", software.NO_LOGGING)
ORDERS = software.python("orders.py", *PYTHON)
WHOLE = ("--all-records", "--groups")
UNSETTLED = "were committing at each try"
AGE = {"type": "record", "name": "User", "fields": [{"name": "age", "type": "long"}]}


@contextlib.contextmanager
def running(*command: object) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([str(it) for it in command], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def counts_written(address: str) -> dict[str, list[int]]:
    counts = collections.defaultdict(list)
    # kcat learns of the end from an empty response. A busy application commits before a longer wait is over.
    for line in tool("kcat", "-Ceq", "-b", address, "-X", "fetch.wait.max.ms=10", "-t", "totals", "-f", "%s %k\n").stdout.splitlines():
        count, city = line.split(" ", 1)
        counts[city].append(int(count))
    return counts


class Team:
    def __init__(self, stack: contextlib.ExitStack, binary: Path, protocol: str) -> None:
        software.need("kcat", "git")
        self.binary, self.protocol = binary, protocol
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        small = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0"]
        self.kafka = stack.enter_context(Broker(self.directory / "source", kafka=True, settings=small)).format().start()
        address = self.kafka.address
        (port,) = free_ports(1)
        self.url = f"http://127.0.0.1:{port}"
        write_folder(self.directory, {"registry.properties": f"listeners={self.url}\nkafkastore.bootstrap.servers={address}\n"})
        stack.enter_context(running(binary, "schema-registry", self.directory / "registry.properties"))
        Registry(port).wait_until_ready()
        self.far = ["-b", address, "--map-address", f"{address}={stack.enter_context(far_link.delayed(self.kafka, 0.05, self.kafka.ports[0]))}"]
        for topic in ("orders", "totals"):
            tool(binary, "topics", "create", topic, "--partitions", 4, "-b", address)
        tool(*ORDERS(), address, self.url, "write", 60)
        stack.enter_context(running(*TOTALS(), address, self.url, self.directory / "state", protocol))
        until("the application has counted", lambda: sum(map(len, counts_written(address).values())) == 6000, 300, 2)

    @contextlib.contextmanager
    def busy(self) -> Iterator[None]:
        before = counts_written(self.kafka.address)
        with running(*ORDERS(), self.kafka.address, self.url, "stream"):
            until("the application is busy", lambda: counts_written(self.kafka.address) != before)
            yield

    def export(self, folder: Path, *more: str, code: int = 0) -> str:
        return tool(self.binary, "export", folder, *self.far, "--schema-registry", self.url, *more, code=code).stderr

    def export_while_busy(self, folder: Path, *more: str) -> str:
        """Exports again until the application is no gap."""
        with self.busy():
            for _ in range(5):
                if UNSETTLED not in (messages := self.export(folder, "--partial", *more)):
                    return messages
                print("      no stable moment")
        raise RuntimeError(messages)

    def laptop(self, folder: Path, *more: object) -> contextlib.AbstractContextManager[dict[str, Any]]:
        return serving([self.binary, "--dev", "--seed", folder, *(more or ["--temporary"])], self.directory / "laptop.log")

    def log(self) -> str:
        return (self.directory / "laptop.log").read_text()

    def expect_right_totals(self, ready: dict[str, Any], each_once: bool) -> dict[str, int]:
        """A further order for each city shows the state that the application has gone on with."""
        address, url = ready["bootstrap_servers"], ready["schema_registry"]
        tool(*ORDERS(), address, url, "write", 1)
        expected: dict[str, int] = json.loads(tool(*ORDERS(), address, url, "count").stdout)
        with running(*TOTALS(), address, url, tempfile.mkdtemp(dir=self.directory), self.protocol):
            # The first for the input, the second for what that has made of it.
            for _ in range(2):
                tool(self.binary, "wait", "committed", "shop", "--timeout", "200", "--url", ready["control"])
                time.sleep(1)
        written = counts_written(address)
        right = [city for city, total in expected.items() if written[city][-1:] == [total]]
        same(len(right), len(expected), "the right totals")
        if each_once:
            same([city for city, total in expected.items() if written[city] != list(range(1, total + 1))], [], "the cities with a count twice or never")
        return expected


def state_without_its_group_stays_out(team: Team) -> None:
    folder = team.directory / "last"
    messages = team.export(folder, "--last", "1000")
    with team.laptop(folder) as ready:
        team.expect_right_totals(ready, each_once=False)
    expect(r"application shop are left out.*--group shop --all-records-of 'shop-\.\*'", messages)


def state_that_is_cut_stays_out_with_its_group(team: Team) -> None:
    folder = team.directory / "cut"
    messages = team.export(folder, "--last", "1000", "--groups")
    with team.laptop(folder) as ready:
        team.expect_right_totals(ready, each_once=False)
    expect(r"(?s)application shop are left out.*add --all-records-of 'shop-\.\*'.* 8000 records and 0 groups", messages)
    expect("and 1 group", team.export(folder, "--last", "1000", "--groups", "--all-records-of", "shop-.*", "--all-records-of", "totals"))
    expect("let --exclude spare its topics, and add --all", team.export(folder, "--last", "1", "--groups", "--exclude", ".*-changelog"))
    expect("(?s)wrong results.*and 1 group", team.export(folder, "--last", "1", "--group", "shop", "--topic", "orders", "--partial"))
    expect("To get them back, export with .*--last 1", team.export(folder))
    expect("and 1 group", team.export(folder, "--last", "100000", "--groups"))


def a_name_alone_is_a_gap(team: Team) -> None:
    folder, lines = team.directory / "names", write_folder(team.directory, {"lines": "a\nb\n"}) / "lines"
    tool(team.binary, "produce", "wiki-pages-changelog", "-i", lines, "-b", team.kafka.address)
    tool(team.binary, "consume", "wiki-pages-changelog", "--group", "wiki", "-e", "-b", team.kafka.address)
    expect("(?s)named like the state.*: wiki-pages-changelog", team.export(folder, "--last=1", "--include=wiki.*", code=1))
    expect(" 1 record", team.export(folder, "--last=1", "--topic=wiki-pages-changelog"))
    expect("(?s)shop would compute wrong results.* 4 records", team.export(folder, "--last=1", "--topic=shop-counts-changelog", "--partial"))
    tool(team.binary, "topics", "delete", "wiki-pages-changelog", "-b", team.kafka.address)


def a_busy_application_goes_on_exactly(team: Team) -> None:
    for number in range(3):
        folder = team.directory / f"busy-{number}"
        team.export_while_busy(folder, *WHOLE)
        with team.laptop(folder) as ready:
            # The stream time, and for windows the last one that was emitted.
            tool(team.binary, "export", folder / ".copy", "--groups", "-b", ready["bootstrap_servers"])
            same((folder / ".copy/offset-metadata.jsonl").read_text(), (folder / "offset-metadata.jsonl").read_text(), "the metadata of the offsets")
            team.expect_right_totals(ready, each_once=True)


def the_ids_of_records_go_to_no_other_schema(team: Team) -> None:
    def expect_new_id(ready: dict[str, Any]) -> None:
        registry = Registry(int(ready["schema_registry"].rpartition(":")[2])).wait_until_ready()
        same(registry.require("POST", "/subjects/users-value/versions", {"schema": json.dumps(AGE)})["id"], 2, "the next id")
        same(registry.call("GET", "/schemas/ids/1")[0], 404, "the status for the records' id")

    folder, data = team.directory / "ids", f"--data-dir={team.directory / 'ids-data'}"
    messages = tool(team.binary, "export", folder, *team.far, "--last=5", "--topic=orders", "--partial").stderr
    with team.laptop(folder, "--temporary", "--schema-registry") as ready:
        expect_new_id(ready)
    expect("The records of orders have schema ids", messages)
    with team.laptop(folder, data):
        pass
    with team.laptop(folder, data, "--schema-registry") as ready:
        expect_new_id(ready)
    with team.laptop(write_folder(folder, {"schemas/users-value.avsc": json.dumps(AGE)})) as ready:
        expect_new_id(ready)


def the_week(team: Team) -> None:
    repository, data = team.directory / "repository", f"--data-dir={team.directory / 'week'}"
    folder = repository / "kafka"

    def commit() -> list[str]:
        git = ["git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@example.com"]
        for command in ("init", "add --all", "commit --message=seed"):
            tool(*git, *command.split())
        return tool(*git, "show", "--name-only", "--format=").stdout.split()

    team.export_while_busy(folder, *WHOLE, "--decode")
    commit()
    refute(r"127\.0\.0\.1", b"".join(contents(folder).values()).decode())
    orders = folder / "records/orders.jsonl"
    refute(r"base64|\\u0000", orders.read_text())
    # The application has counted the original, so the edited record goes after the group's offset.
    edited = json.loads(next(line for line in orders.read_text().splitlines() if "Oslo" in line).replace("Oslo", "Bergen"))
    with orders.open("a") as file:
        print(json.dumps(edited | {"offset": 10**9}), file=file)
    commit()
    with team.laptop(folder, data) as ready:
        same(team.expect_right_totals(ready, each_once=True)["Bergen"], 1, "the orders from Bergen")
    with team.laptop(folder, data):
        refute("WARN .*seed", team.log())

    tool(team.binary, "topics", "create", "refunds", "--partitions=6", "--config=cleanup.policy=compact", "-b", team.kafka.address)
    team.export_while_busy(folder, "--again", "--discard-edits")
    require({"kafka/topics.txt", "kafka/offsets.csv"} <= set(changed := commit()) and "kafka/selection.json" not in changed, f"{changed} have changed")
    with team.laptop(folder, data):
        expect("(?s)Added the topics refunds.*WARN .*has changed.*--reseed", team.log())
    with (team.directory / "laptop.log").open("w") as log, subprocess.Popen([team.binary, data, "--port=0", "--seed", folder, "--reseed"], stdout=log, stderr=log) as killed:
        try:
            until("the reload has deleted the topics", lambda: "Creating the" in team.log(), pause=0.001)
        finally:
            killed.kill()
    refute("Loaded .* from", team.log())
    with team.laptop(folder, data, "--reseed") as ready:
        expect("PartitionCount: 6.*cleanup.policy=compact", tool(team.binary, "topics", "describe", "refunds", "-b", ready["bootstrap_servers"]).stdout)
        first = team.expect_right_totals(ready, each_once=True)
        require("Bergen" not in first, "the edit has outlived the export")
        tool(team.binary, "faults", "reset", "--url", ready["control"])
        same(team.expect_right_totals(ready, each_once=True), first, "the totals of the second test")


STEPS = [state_without_its_group_stays_out, state_that_is_cut_stays_out_with_its_group, a_name_alone_is_a_gap,
         a_busy_application_goes_on_exactly, the_ids_of_records_go_to_no_other_schema, the_week]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)
    parser.add_argument("--protocol", choices=["classic", "streams"], default="classic", help="of the application's group")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with contextlib.ExitStack() as stack:
        return tuple(run_steps(select_steps(STEPS, arguments.step), Team(stack, software.ottla(), arguments.protocol)))
