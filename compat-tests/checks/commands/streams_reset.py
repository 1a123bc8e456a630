"""Compares Ottla's `kafka-streams-application-reset` with Kafka's, on a real Kafka Streams application.

Each tool resets its own run of the application. Their output and exit codes must agree, and so must the committed offsets and topics that they leave."""

import argparse
import contextlib
import re
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from checks.commands.tools import java, native, normalised, session
from checks.protocol.applications import STREAMS
from rig import add_option, software
from rig.broker import Broker
from rig.steps import expect, run_steps, select_steps, until
from rig.values import same

RESET = "streams-application-reset --application-id counts"
STORE = "counts-KSTREAM-AGGREGATE-STATE-STORE-0000000003"
STATE = "consumer-groups --describe --group counts\ntopics --list --exclude-internal"
RECORDS = 12
SETTINGS = ["group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1"]
# The application has stopped, but a member of a classic group stays until its session expires. PATIENCE is a file of client settings.
SESSION = f"""
{RESET} --input-topics orders
{RESET} --input-topics orders --force --to-offset 2 --internal-topics {STORE}-changelog
{STATE}
{RESET} --dry-run
{RESET} --dry-run --input-topics orders --to-earliest
{RESET} --dry-run --input-topics orders --to-latest
{RESET} --dry-run --input-topics orders,other --shift-by -1
{RESET} --dry-run --input-topics orders --shift-by 100
{RESET} --dry-run --input-topics orders --to-offset -5
{RESET} --dry-run --input-topics orders --to-datetime 2020-01-01T00:00:00.000
{RESET} --dry-run --input-topics orders --to-datetime 2100-01-01T00:00:00.000+01:00
{RESET} --dry-run --input-topics orders --by-duration P1D --config-file PATIENCE
{RESET} --dry-run --input-topics orders,{STORE}-repartition
{RESET} --dry-run --input-topics orders --intermediate-topics other
{RESET} --dry-run --input-topics orders --by-duration soon
{RESET} --dry-run --input-topics orders --to-datetime 2020-01-01TsoonZ
{RESET} --internal-topics counts
{RESET} --to-earliest --to-offset 1
{RESET} --config-file PATIENCE --command-config PATIENCE
streams-application-reset --input-topics orders
streams-application-reset --application-id unknown --input-topics other
{STATE}
{RESET} --input-topics orders --from-file RESET-PLAN --intermediate-topics other
{STATE}
{RESET} -input-topics=orders
{STATE}
"""
# What may differ between the tools.
DIFFERENCES = [
    # Kafka prints Java objects for the members.
    (r"members: \[.*\]", "members"),
    # Kafka prints an error a second time, in its stack trace.
    (r"(?m)^(java\.[\w.]+Exception.*|ERROR: Resetting offsets failed\.)$", ""),
]


def ottla(broker: Broker, command: str, text: str = "") -> str:
    return subprocess.run([broker.binary, *command.split(), "--bootstrap-server", broker.address], input=text, capture_output=True, text=True, timeout=120,
                          check=True).stdout


@contextlib.contextmanager
def broker_with_input(binary: Path) -> Iterator[Broker]:
    with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=binary, settings=SETTINGS) as broker:
        broker.format().start()
        for topic, partitions in (("orders", 2), ("other", 1), ("counts", 1), ("countship-totals-changelog", 1)):
            ottla(broker, f"topics create {topic} --partitions {partitions}")
        for partition in range(2):
            ottla(broker, f"produce orders --partition {partition}", "7\n" * (RECORDS // 2))
        ottla(broker, "produce other", "a\nb\nc\n")
        yield broker


@contextlib.contextmanager
def application(broker: Broker, protocol: str, outputs: int) -> Iterator[list[int]]:
    """Runs the application with an empty state directory. Yields its counts as soon as the output topic has this many."""
    java_binary, *program = software.java("WordCount.java", *STREAMS)()
    state = tempfile.mkdtemp(dir=broker.directory)
    with subprocess.Popen([java_binary, "-Dsession.ms=900000", *program, "orders", "counts", state, broker.address, protocol], stderr=subprocess.DEVNULL) as process:
        try:
            until("the application has counted its input", lambda: len(ottla(broker, "consume counts -e").split()) >= outputs, 300, pause=1)
            yield [int(count) for count in ottla(broker, "consume counts -e").split()]
        finally:
            process.terminate()


def comparable(text: str, tool: str) -> list[str]:
    for pattern, replacement in DIFFERENCES:
        text = re.sub(pattern, replacement, text)
    text = re.sub(r"(?<=inferred internal topics \[).*(?=\])", lambda names: ", ".join(sorted(names[0].split(", "))), text)
    if tool == "consumer-groups":
        # The size of the repartition topic depends on the number of transactions.
        text = re.sub(r"(?m)^(counts +\S+-repartition +\d+).*", r"\1", text)
    return list(normalised(text, tool))


def both_tools_reset_an_application_alike(binary: Path) -> None:
    outputs = []
    for tools in ("java", "native"):
        with broker_with_input(binary) as broker:
            with application(broker, "classic", RECORDS) as counts:
                same(counts, [*range(1, RECORDS + 1)])
            plan = broker.directory / "plan.csv"
            plan.write_text("orders,0,3\norders,1,99\n")
            steps = session(broker, SESSION.replace("RESET-PLAN", str(plan)))
            outputs.append(java(steps, broker.directory) if tools == "java" else native(steps, binary)[0])
            if tools == "native":
                with application(broker, "classic", 2 * RECORDS) as counts:
                    same(counts, [*range(1, RECORDS + 1)] * 2)
                # Kafka's tool removes the members even in a dry run.
                ottla(broker, f"{RESET} --force --dry-run")
                expect("Stable", ottla(broker, "consumer-groups --describe --group counts --state"))
    expect("exit 1: .*still active", outputs[1][0])
    expect(rf"\ANo input.*\nDeleting inferred internal topics \[{STORE}-repartition\]", outputs[1][4].partition("\n")[2])
    differences = [f"{line}\nKafka: {wanted}\nOttla: {got}" for (line, tool, *_), wanted, got in zip(steps, *outputs, strict=True)
                   if comparable(wanted, tool) != comparable(got, tool)]
    if differences:
        raise RuntimeError("\n".join(differences))


def an_application_with_the_streams_protocol_is_reset_only_when_stopped(binary: Path) -> None:
    with broker_with_input(binary) as broker:
        with application(broker, "streams", RECORDS):
            for printed in native(session(broker, f"{RESET}\n{RESET} --force"), binary)[0]:
                expect("exit 1: ERROR: Streams group 'counts' is still active", printed)
        until("the member has left", lambda: "Empty" in ottla(broker, "streams-groups --describe --group counts --state"), 120)
        expect(rf"{STORE}-changelog, {STORE}-repartition", ottla(broker, f"{RESET} --input-topics orders"))
        with application(broker, "streams", 2 * RECORDS) as counts:
            same(counts, [*range(1, RECORDS + 1)] * 2)


STEPS = [both_tools_reset_an_application_alike, an_application_with_the_streams_protocol_is_reset_only_when_stopped]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    return run_steps(select_steps(STEPS, arguments.step), software.ottla())
