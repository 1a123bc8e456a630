"""Runs one table of cases through `ottla produce`, `ottla copy`, a seed and the web UI's dialogs, among keys that Java, librdkafka and Sarama have written.

An application writes its keys, Ottla writes some, and then the application writes those too. Each key's last two records must be in one partition.
The check `view-replay` has Spring's dead letters."""

import argparse
import json
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from checks.web import view_overview
from checks.web.view_overview import Visit
from checks.web.view_records import lines, upload
from rig import software
from rig.browser import Browser
from rig.steps import run_steps, select_steps
from rig.terminal import LocalBroker, local_broker
from rig.values import same

CLIENTS = {
    "java": software.java("Keys.java", "org.apache.kafka:kafka-clients:4.4.0", software.NO_LOGGING),
    "librdkafka": software.python("keys.py", "confluent-kafka==2.16.2"),
    "sarama": software.go("sarama", "keys"),
}
REGISTRY = "ottla.schema.registry.listener=127.0.0.1:0"
SCHEMA = json.dumps({"type": "record", "name": "Price", "fields": [
    {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}}]})
PRICE = '{"amount":"19.99"}'

options = view_overview.options


@dataclass(frozen=True)
class Case:
    name: str
    client: str
    # The application has written this many keys.
    count: int
    # Ottla writes the keys with these numbers. From `count` on they are new.
    numbers: Sequence[int] = (1, 500, 501)
    partitions: int = 6
    # The topic had this many partitions when the application wrote.
    earlier_partitions: int | None = None
    # This many other keys have been placed by Java's hash.
    strays: int = 0
    key_type: str = "string"

    def key(self, number: int) -> str:
        return f"user-{number}" if self.key_type == "string" else str(1_790_000_000_000_123_456 + number)

    def own_keys(self) -> list[str]:
        return [self.key(number) for number in self.numbers]


CASES = [
    Case("java", "java", 40),
    Case("librdkafka", "librdkafka", 40),
    Case("sarama", "sarama", 40),
    Case("few-librdkafka", "librdkafka", 4, numbers=(0, 1, 2)),
    Case("few-sarama", "sarama", 4, numbers=(0, 1, 2)),
    Case("strays", "librdkafka", 200, strays=3),
    Case("grown", "sarama", 40, partitions=7, earlier_partitions=3),
    Case("longs", "java", 40, key_type="long"),
]
Topics = dict[str, Case]


def application_writes(broker: LocalBroker, topics: Topics, value: str, keys: Callable[[Case], list[str]]) -> None:
    for client, program in CLIENTS.items():
        text = "".join(f"{topic} {case.key_type} {key} {value}\n" for topic, case in topics.items() if case.client == client for key in keys(case))
        if text:
            subprocess.run([*program(), broker.address], input=text, text=True, check=True, timeout=300)


def prepare(broker: LocalBroker, prefix: str) -> Topics:
    """Creates a topic for each case, with the application's keys."""
    topics = {f"{prefix}-{case.name}": case for case in CASES}
    for topic, case in topics.items():
        broker.run(f"topics create {topic} --partitions {case.earlier_partitions or case.partitions} --config cleanup.policy=compact")
        broker.run(f"produce {topic} -K : -X partitioner=java", "".join(f"stray-{number}:v\n" for number in range(case.strays)))
    application_writes(broker, topics, "before", lambda case: [case.key(number) for number in range(case.count)])
    for topic, case in topics.items():
        if case.earlier_partitions:
            broker.run(f"topics alter {topic} --partitions {case.partitions}")
    return topics


def read(broker: LocalBroker, topic: str) -> list[dict]:
    return [json.loads(line) for line in broker.run(f"consume {topic} -e --json").stdout.splitlines()]


def verify(broker: LocalBroker, topics: Topics) -> None:
    """Compares the stored keys and the partitions of Ottla's records with those that the application gives them."""
    application_writes(broker, topics, "after", Case.own_keys)
    for topic, case in topics.items():
        records = read(broker, topic)
        ours, theirs = (sorted(json.dumps([one["key"], one["partition"]]) for one in records if one["value"] == value) for value in ("ottla", "after"))
        same([topic, len(ours), ours], [topic, len(case.numbers), theirs])


def fill_source(broker: LocalBroker, topic: str, case: Case) -> str:
    """Returns a topic with one partition, from which the case's records can be sent again."""
    source = f"source-of-{topic}"
    broker.run(f"produce {source} -K : --key-type {case.key_type}", "".join(f"{key}:ottla\n" for key in case.own_keys()))
    return source


def keys_of_produce(visit: Visit) -> None:
    topics = prepare(visit.broker, "produce")
    for topic, case in topics.items():
        visit.broker.run(f"produce {topic} -K :", "".join(f"{key}:ottla\n" for key in case.own_keys()))
    verify(visit.broker, topics)


def keys_of_a_pipe(visit: Visit) -> None:
    topics = prepare(visit.broker, "pipe")
    for topic, case in topics.items():
        visit.broker.run(f"produce {topic} --json", lines(read(visit.broker, fill_source(visit.broker, topic, case))))
    verify(visit.broker, topics)


def keys_of_copy(visit: Visit) -> None:
    topics = prepare(visit.broker, "copy")
    for topic, case in topics.items():
        visit.broker.run(f"copy {fill_source(visit.broker, topic, case)} {topic}")
    verify(visit.broker, topics)


def keys_of_a_seed(visit: Visit) -> None:
    """Each case is seeded twice: after the application's exported records, and alone with the name of its partitioner."""
    exported = prepare(visit.broker, "seed")
    named = {f"named-{case.name}": case for case in CASES}
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "records").mkdir()
        Path(directory, "topics.txt").write_text("".join(
            f"{topic} {case.partitions}{f' partitioner={case.client}' * (topic in named)}\n" for topic, case in (exported | named).items()))
        for topic, case in (exported | named).items():
            own = [{"key": key, "value": "ottla", **({"key_type": "java.lang.Long"} if case.key_type == "long" else {})} for key in case.own_keys()]
            Path(directory, "records", f"{topic}.jsonl").write_text(lines((read(visit.broker, topic) if topic in exported else []) + own))
        with local_broker(software.ottla(), f"ottla.seed.dir={directory}") as seeded:
            verify(seeded, exported | named)
        with local_broker(software.ottla()) as applied:
            applied.run(f"apply {directory}")
            verify(applied, exported | named)


def keys_of_the_dialog_produce(visit: Visit) -> None:
    topics = prepare(visit.broker, "dialog")
    for topic, case in topics.items():
        visit.go(f"topics/{topic}", "Offset")
        for key in case.own_keys():
            visit.act("Produce", key=key, value="ottla")
    verify(visit.broker, topics)


def keys_of_the_dialog_upload(visit: Visit) -> None:
    topics = prepare(visit.broker, "upload")
    for topic, case in topics.items():
        upload(visit, topic, [{"key": key, "value": "ottla"} for key in case.own_keys()])
        visit.confirm("3 records will be written")
        visit.expect("dialog", [])
    verify(visit.broker, topics)


def keys_of_the_dialog_resend(visit: Visit) -> None:
    topics = prepare(visit.broker, "resend")
    for topic, case in topics.items():
        source = fill_source(visit.broker, topic, case)
        for offset in range(len(case.numbers)):
            visit.go(f"topics/{source}/record/0/{offset}")
            visit.act("Resend", name=topic)
    verify(visit.broker, topics)


def keys_of_the_dialog_resend_all(visit: Visit) -> None:
    topics = prepare(visit.broker, "resend-all")
    for topic, case in topics.items():
        visit.go(f"topics/{fill_source(visit.broker, topic, case)}", "3 records")
        visit.act("Resend all", f"3 records will be written to {topic}", name=topic)
    verify(visit.broker, topics)


def tombstones_leave_no_value(visit: Visit) -> None:
    by_command, by_dialog = prepare(visit.broker, "tombstone"), prepare(visit.broker, "tombstone-dialog")
    # In a topic that has grown, a key then has a value in two partitions.
    application_writes(visit.broker, by_command | by_dialog, "after", Case.own_keys)
    for topic, case in by_command.items():
        visit.broker.run(f"produce {topic} --tombstone", "\n".join(case.own_keys()))
    for topic, case in by_dialog.items():
        visit.go(f"topics/{topic}", "Offset")
        for key in case.own_keys():
            visit.act("Produce", key=key, mode="tombstone")
    for topic, case in (by_command | by_dialog).items():
        latest = {(json.dumps(one["key"]), one["partition"]): one["value"] for one in read(visit.broker, topic)}
        kept = case.count + case.strays - sum(number < case.count for number in case.numbers)
        same([topic, sum(value is not None for value in latest.values())], [topic, kept])


def values_follow_the_topics_subject(visit: Visit) -> None:
    def by_dialog(topic: str) -> None:
        visit.go(f"topics/{topic}")
        visit.act("Produce", value=PRICE)

    def by_upload(topic: str) -> None:
        upload(visit, topic, [{"key": None, "value": json.loads(PRICE)}])
        visit.confirm("1 record will be written", f"subject {topic}-value")
        visit.expect("dialog", [])

    def by_resend(topic: str) -> None:
        visit.go("topics/draft/record/0/0")
        visit.act("Resend", name=topic, value=PRICE)

    visit.broker.run("produce draft", "text")
    writers = {"command": lambda topic: visit.broker.run(f"produce {topic}", PRICE), "dialog": by_dialog, "upload": by_upload, "resend": by_resend}
    for name, write in writers.items():
        for state, flags, expected in ("empty", None, '{"amount":19.99}'), ("encoded", "", '{"amount":19.99}'), ("plain", "--raw value", PRICE):
            topic = f"{state}-{name}"
            visit.broker.run(f"topics create {topic}")
            visit.broker.run(f"schemas register {topic}-value - --type avro", SCHEMA)
            if flags is not None:
                visit.broker.run(f"produce {topic} {flags}", PRICE)
            write(topic)
            printed = visit.broker.run(f"consume {topic} -e --decode --partial").stdout.splitlines()
            same([topic, printed], [topic, [expected] * (1 + (flags is not None))])


STEPS = [keys_of_produce, keys_of_a_pipe, keys_of_copy, keys_of_a_seed, keys_of_the_dialog_produce, keys_of_the_dialog_upload, keys_of_the_dialog_resend,
         keys_of_the_dialog_resend_all, tombstones_leave_no_value, values_follow_the_topics_subject]


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory() as directory, local_broker(software.ottla(), REGISTRY) as broker, closing(Browser(directory)) as browser:
        browser.show_as("desktop", "light")
        return run_steps(select_steps(STEPS, arguments.step), Visit(browser, broker, arguments.pictures))
