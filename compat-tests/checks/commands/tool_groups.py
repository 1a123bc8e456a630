"""Uses the commands for consumer, share and streams groups: the warnings of a reset beside Kafka's, tables on a terminal, and `--if-exists`."""

import argparse
import re
import subprocess
import tempfile
from contextlib import ExitStack, closing

from checks.commands.tools import CLASSES
from rig import add_option, live_groups, software
from rig.steps import expect, refute, run_steps, select_steps, until
from rig.terminal import TIMEOUT, LocalBroker, Terminal, local_broker
from rig.values import same

LONG = "com.example.logistics.warehouse-management.shipment-events"


def make_idle_groups(broker: LocalBroker, topic: str) -> None:
    """One of each kind, named TOPIC-KIND. The topic has the offsets 3 to 9."""
    broker.run(f"produce {topic}", "record\n" * 10)
    broker.run("delete-records --offset-json-file /dev/stdin", f'{{"partitions": [{{"topic": "{topic}", "partition": 0, "offset": 3}}]}}')
    for kind in "consumer", "share":
        broker.run(f"{kind}-groups reset-offsets {topic}-{kind} --create --topic {topic} --to-offset 5 --execute")
    groups = live_groups.LiveGroups(broker.address)
    groups.join_streams_group(f"{topic}-streams", "thread", topic)
    groups.commit(f"{topic}-streams", "thread", topic, {0: 5})
    groups.leave("StreamsGroupHeartbeat", f"{topic}-streams", "thread")


def a_reset_warns_as_kafkas_does(broker: LocalBroker) -> None:
    make_idle_groups(broker, "jobs")
    broker.run("produce few", "record")
    broker.run("produce exact", "record")
    with tempfile.NamedTemporaryFile("w") as file:
        print("jobs,0,1\nfew,0,99\nexact,0,1", file=file, flush=True)
        for kind in live_groups.KINDS:
            topic = "--input-topic jobs" if kind == "streams" else "--topic jobs"
            ways = {f"--from-file {file.name}": 2, f"{topic} --to-offset 11 --export": 1, f"{topic} --to-datetime 2999-01-01T00:00:00.000": 0}
            if kind != "share":
                ways[f"{topic} --shift-by -9"] = 1
            for way, count in ways.items():
                arguments = f"--bootstrap-server {broker.address} --reset-offsets --group jobs-{kind} {way} --dry-run"
                command = software.kafka_command(CLASSES[f"{kind}-groups"], *arguments.split(), log_level="WARN")
                kafka = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True)
                ours = broker.run(f"{kind}-groups {arguments}")
                warnings = sorted(re.findall(r"(WARN .*) \(org.apache.kafka.tools", kafka.stderr))
                same([arguments, sorted(ours.stderr.splitlines()), count], [arguments, warnings, len(warnings)])
                same(sorted(ours.stdout.split()), sorted(kafka.stdout.split()))


def only_a_missing_group_is_no_error_with_if_exists(broker: LocalBroker) -> None:
    make_idle_groups(broker, "old")
    live_groups.LiveGroups(broker.address).join_consumer_group("busy", "member", "old")
    for tool, group in [("groups", "old-consumer"), ("share-groups", "old-share"), ("streams-groups", "old-streams")]:
        expect(rf"\('{group}'\) was successful", broker.run(f"{tool} delete missing {group} --if-exists").stdout)
        again = broker.run(f"{tool} delete {group} --if-exists")
        same(again.stdout + again.stderr, "")
        broker.run(f"{tool} delete {group}", code=1)
        expect("'busy'", broker.run(f"{tool} delete busy --if-exists", code=1).stderr)
        expect("if-exists", broker.run(f"{tool} describe busy --if-exists", code=2).stderr)


def check_descriptions(broker: LocalBroker, tool: str, group: str) -> None:
    for view in "", "--verbose", "--members", "--members --verbose", "--state", "--state --verbose":
        piped = broker.run(f"{tool} describe {group} {view}").stdout
        same(broker.show(f"{tool} --describe --group {group} {view}"), piped)
        shown = broker.show(f"{tool} describe {group} {view}")
        refute(r".{101}", shown)
        same([word for word in piped.split() if word not in "".join(shown.split())], [])


def descriptions_fit_a_terminal_and_lose_nothing(broker: LocalBroker) -> None:
    broker.run(f"topics create {LONG} -p 40")
    broker.run(f"topics create {LONG * 4} -p 2")
    group = "analytics-pipeline-shipment-enrichment"
    consumer = software.kafka_command(CLASSES["console-consumer"], "--bootstrap-server", broker.address, "--include", "com.example.*", "--group", group,
                                      "--command-property", f"client.id=consumer-{group}-1", "--command-property", "enable.auto.commit=false")
    with ExitStack() as stack:
        for _ in range(2):
            stack.enter_context(closing(Terminal(*consumer)))
        until("both have joined", lambda: re.search(r"Stable +2", broker.run(f"consumer-groups --describe --group {group} --state").stdout), TIMEOUT)
        check_descriptions(broker, "consumer-groups", group)
    groups = live_groups.LiveGroups(broker.address, f"{group}-StreamThread-1-consumer")
    groups.join_share_group(f"{group}-share", "member", LONG)
    check_descriptions(broker, "share-groups", f"{group}-share")
    groups.join_streams_group(group * 3, "member", LONG)
    until("its new internal topics are open", lambda: "Error" not in broker.show(f"streams-groups describe {group * 3}"), TIMEOUT)
    check_descriptions(broker, "streams-groups", group * 3)


STEPS = [a_reset_warns_as_kafkas_does, only_a_missing_group_is_no_error_with_if_exists, descriptions_fit_a_terminal_and_lose_nothing]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser, "--scenario")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with local_broker(software.ottla(), *live_groups.SETTINGS) as broker:
        return run_steps(select_steps(STEPS, arguments.step), broker)
