"""Compares the schema registry with recorded responses of Confluent's, and lets it continue a topic that Confluent's wrote.

The responses in expected/registry/ are those of version 8.3.1. The topic is continued in the broker and by a registry that runs alone. A missing
topic gets a warning only if the cluster has records."""

import argparse
import contextlib
import gzip
import json
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from typing import Any

from rig import software
from rig.broker import Broker, free_ports
from rig.registry import Registry, listener, write_topic
from rig.registry_replay import Replay
from rig.steps import run_steps
from rig.values import same

# The scenarios that differ on purpose, with the reason.
KNOWN_DIFFERENCES = {f"quirk/protobuf/refuses-{number}": "valid escapes of bytes are accepted" for number in (42, 58)}


def recorded(name: str, field: str) -> list[Any]:
    with gzip.open(software.HERE / f"expected/registry/{name}.jsonl.gz") as lines:
        return [entry for entry in map(json.loads, lines) if field in entry]


def compare(registry: Registry, scenarios: list[Any], clean_up: bool) -> None:
    replay = Replay(registry)
    problems = []
    equal = 0
    for scenario in scenarios:
        found = replay.scenario(scenario["steps"])
        equal += not found
        if bool(found) != (scenario["name"] in KNOWN_DIFFERENCES):
            problems.append("\n    ".join([scenario["name"], *(found[:5] or ["is equal, but listed as a known difference"])]))
        if clean_up:
            replay.clean_up(scenario["steps"])
    print(f"      {equal} of {len(scenarios)} scenarios are equal")
    if problems or not scenarios:
        raise RuntimeError("\n".join(problems) or "no such scenario")


def recorded_scenarios(arguments: argparse.Namespace) -> None:
    port, *ports = free_ports(3)
    scenarios = [each for each in recorded("cases", "steps") if each["name"].startswith(arguments.scenario)][::arguments.every]
    with tempfile.TemporaryDirectory(prefix="ottla-registry-") as directory, Broker(directory, ports=ports, settings=[listener(port)]) as broker:
        broker.format().start()
        compare(Registry(port).wait_until_ready(), scenarios, clean_up=True)


@contextlib.contextmanager
def broker_with_recorded_topic() -> Iterator[tuple[Broker, int]]:
    """Its registry is off. Also yields a free port."""
    port, *ports = free_ports(3)
    with tempfile.TemporaryDirectory(prefix="ottla-registry-") as directory, Broker(directory, ports=ports) as broker:
        write_topic(broker.format().start(), ((each["key"], each["value"]) for each in recorded("schemas-topic", "key")))
        yield broker, port


def continue_recorded_topic(port: int) -> None:
    registry = Registry(port).wait_until_ready()
    compare(registry, recorded("schemas-topic", "steps"), clean_up=False)
    values = [json.loads(each["value"] or "{}") for each in recorded("schemas-topic", "key")]
    highest = max(value["id"] for value in values if "id" in value and not value["subject"].startswith(":."))
    new = registry.require("POST", "/subjects/continued/versions", {"schema": '{"type":"fixed","name":"Continued","size":1}'})["id"]
    if new <= highest:
        raise RuntimeError(f"a new schema has id {new}, but the topic had ids up to {highest}")


def recorded_topic_in_the_broker(_: argparse.Namespace) -> None:
    with broker_with_recorded_topic() as (broker, port):
        broker.stop()
        with Broker(broker.directory, binary=broker.binary, ports=broker.ports, settings=[listener(port)]).start():
            continue_recorded_topic(port)


@contextlib.contextmanager
def registry_alone(broker: Broker, port: int, *settings: str) -> Iterator[None]:
    overrides = [f"kafkastore.bootstrap.servers={broker.address}", f"listeners=http://127.0.0.1:{port}", *settings]
    with subprocess.Popen([broker.binary, "schema-registry", *(f"--override={each}" for each in overrides)], stdout=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def recorded_topic_alone(_: argparse.Namespace) -> None:
    with broker_with_recorded_topic() as (broker, port), registry_alone(broker, port):
        continue_recorded_topic(port)


def a_failing_topic_does_not_hold_up_the_first_start(_: argparse.Namespace) -> None:
    port, http, *ports = free_ports(4)
    settings = ["ottla.faults.enable=true", f"ottla.http.listener=127.0.0.1:{http}"]
    with tempfile.TemporaryDirectory(prefix="ottla-registry-") as directory, Broker(directory, ports=ports, settings=settings) as broker:
        broker.format().start()
        software.sh([broker.binary, "topics", "--bootstrap-server", broker.address, "--create", "--topic", "orders"])
        software.sh([broker.binary, "faults", "fail", "ListOffsets", "NOT_LEADER_OR_FOLLOWER", "--topic", "orders", "--url", f"http://127.0.0.1:{http}"])
        # The registry's usual client id is exempt from faults.
        with registry_alone(broker, port, "kafkastore.client.id=other", "kafkastore.request.timeout.ms=2500"):
            # A client with the usual API timeout would repeat the request for a minute.
            Registry(port).wait_until_ready(seconds=40).require("POST", "/subjects/first/versions", {"schema": '"int"'})


def unused_settings_are_reported(_: argparse.Namespace) -> None:
    port, no_broker = free_ports(2)
    unused = ["kafkastore.default.api.timeout.ms", "kafkastore.unknown", "unknown"]
    settings = [f"kafkastore.bootstrap.servers=127.0.0.1:{no_broker}", f"listeners=http://127.0.0.1:{port}", "cub.kafka.timeout=0",
                "kafkastore.init.timeout.ms=1", "kafkastore.topic=other", "kafkastore.topic.replication.factor=1", *(f"{key}=5000" for key in unused)]
    variables = {f"SCHEMA_REGISTRY_{key.upper().replace('.', '_')}": value for key, value in (each.split("=", 1) for each in settings)}
    done = subprocess.run([software.ottla(), "schema-registry"], env=os.environ | variables, capture_output=True, text=True, timeout=60, check=False)
    same(sorted(re.findall(r"the setting (\S+) has no effect", done.stdout + done.stderr)), unused, "reported")


def a_missing_topic_is_a_warning_beside_records(_: argparse.Namespace) -> None:
    for topics, records in (([], ""), (["orders"], ""), (["orders"], "one\n")):
        port, *ports = free_ports(3)
        with tempfile.TemporaryDirectory(prefix="ottla-registry-") as directory, Broker(directory, ports=ports) as broker:
            broker.format().start()
            for topic in topics:
                software.sh([broker.binary, "topics", "--bootstrap-server", broker.address, "--create", "--topic", topic])
                subprocess.run([broker.binary, "produce", topic, "--bootstrap-server", broker.address], input=records, text=True, check=True)
            broker.stop()
            with Broker(directory, ports=ports, settings=[listener(port)]).start():
                Registry(port).wait_until_ready()
            if ("schema ids begin at 1" in broker.log.read_text()) != bool(records):
                raise RuntimeError(f"with the topics {topics} and the records {records!r}, the log is:\n{broker.tail()}")


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--scenario", default="", metavar="PREFIX", help="only the scenarios whose names begin so, such as text/avro")
    parser.add_argument("--every", type=int, default=1, metavar="N", help="only each Nth scenario")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    others = [recorded_topic_in_the_broker, recorded_topic_alone, a_missing_topic_is_a_warning_beside_records,
              a_failing_topic_does_not_hold_up_the_first_start, unused_settings_are_reported]
    return run_steps([recorded_scenarios, *([] if arguments.scenario else others)], arguments)
