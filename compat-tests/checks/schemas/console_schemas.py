"""Compares kafka-avro-console-producer and its kin with Confluent's, and exchanges records with Confluent's serializers for Python.

Confluent's tools are not on Maven Central, so their results are in expected/confluent-console.txt."""

import argparse
import json
import subprocess
from pathlib import Path

from checks.schemas import registry_clients
from rig import software, transcripts
from rig.steps import require, run_steps

EXPECTED = software.HERE / "expected/confluent-console.txt"
TOOLS = {"AVRO": "avro", "JSON": "json-schema", "PROTOBUF": "protobuf"}


def results_are_those_of_confluents_tools(arguments: argparse.Namespace) -> None:
    changed = transcripts.differences(EXPECTED, software.ottla(), bool(arguments.record), arguments.record)
    require(not changed, "\n      ".join(["they differ:", *changed]))


def exchange(kind: str, addresses: dict[str, str]) -> None:
    def tool(role: str, *words: str, lines: str = "") -> str:
        command = [software.ottla(), f"{TOOLS[kind]}-console-{role}", "--bootstrap-server", addresses["broker"], "--topic", kind,
                   "--property", f"schema.registry.url={addresses['url']}", *words]
        done = subprocess.run(command, input=lines, capture_output=True, encoding="utf-8", timeout=120, check=False)
        require(done.returncode == 0, done.stderr)
        return done.stdout

    records = registry_clients.RECORDS[:2]
    first, second = (registry_clients.schema(kind, record) for record in records)
    descriptors = registry_clients.descriptors(second) if kind == "PROTOBUF" else None
    tool("producer", "--property", f"value.schema={first}", lines=json.dumps(records[0]))
    plan = {**addresses, "format": kind, "descriptors": descriptors, "topic": kind, "reads": [kind], "count": 2,
            "writes": [{"schema": second, "record": records[1], "descriptors": descriptors}]}
    registry_clients.step(kind, "python", plan, [200, *records])()
    printed = tool("consumer", "--from-beginning", "--max-messages", "2")
    require([json.loads(line) for line in printed.splitlines()] == records, printed)


def tools_and_serializers_read_each_other(_: argparse.Namespace) -> None:
    with registry_clients.registry(software.ottla()) as addresses:
        for kind in TOOLS:
            exchange(kind, addresses)


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--record", type=Path, metavar="DIRECTORY", help="run Confluent's tools from there, and add the results that are missing")


def run(arguments: argparse.Namespace) -> tuple[int, int, int]:
    return run_steps([results_are_those_of_confluents_tools, tools_and_serializers_read_each_other], arguments)
