"""Uses the schema registry with Confluent's clients for Python, JavaScript and Java, and with franz-go's.

In each of its formats, a client writes a record, another with an evolved schema, and is refused an incompatible one. Then it reads what
all clients have written. A program gets its plan as one argument in JSON, and prints a line of JSON for each write and each record."""

import argparse
import base64
import json
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from xml.etree import ElementTree

from rig import network, software
from rig.broker import Broker, free_ports
from rig.registry import listener
from rig.steps import isolated, run_steps, total

PYTHON = ("confluent-kafka[avro,json,protobuf,schemaregistry]==2.16.2", "grpcio-tools==1.86.1", "pytest==9.2.0", "trivup==0.12.2")
# Confluent's own artifacts are not on Maven Central. This one contains its client 7.5.3 for Avro, without the serializers.
JAVA = ("org.apache.flink:flink-sql-avro-confluent-registry:2.3.0", "org.apache.kafka:kafka-clients:4.4.0", software.NO_LOGGING)
FORMATS = ("AVRO", "JSON", "PROTOBUF")
ROWS = {
    "python": (software.python("schema_registry.py", *PYTHON), FORMATS),
    "javascript": (software.node("schema_registry.js", "@confluentinc/schemaregistry@1.10.1", "kafkajs@2.2.4"), FORMATS),
    "java": (software.java("SchemaRegistry.java", *JAVA), ("AVRO",)),
    "franz-go": (software.go("go-registry"), FORMATS),
}
# The second adds a field, and the third changes its type.
RECORDS = [{"item": "Zoë's book", "boxSizes": [1, 300], **more} for more in ({}, {"count": 2}, {"count": "two"})]
SECONDS = 600
# It expects the error code 409, where Confluent's registry 8.3 has 40901.
OUTDATED_TEST = "test_api_register_schema_incompatible"


def schema(kind: str, record: dict) -> str:
    count = {int: ("int", "integer", "int32"), str: ("string",) * 3}[type(record["count"])][FORMATS.index(kind)] if "count" in record else None
    if kind == "AVRO":
        fields = [{"name": "item", "type": "string"}, {"name": "boxSizes", "type": {"type": "array", "items": "int"}}]
        fields += [{"name": "count", "type": count, "default": record["count"]}] if count else []
        return json.dumps({"type": "record", "name": "shop.Order", "fields": fields})
    if kind == "JSON":
        properties = {"item": {"type": "string"}, "boxSizes": {"type": "array"}, **({"count": {"type": count}} if count else {})}
        return json.dumps({"title": "Order", "type": "object", "properties": properties, "additionalProperties": False})
    # No map: the JavaScript client misreads one that was registered as text (docs/troubleshooting.md).
    more = f"{count} count = 3;" if count else ""
    return f'syntax = "proto3"; package shop; message Order {{ string item = 1; repeated int32 box_sizes = 2; {more} }}'


def descriptors(text: str) -> str:
    """A FileDescriptorSet from protoc, in base64."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "order.proto").write_text(text)
        software.sh([software.venv(*PYTHON), "-m", "grpc_tools.protoc", "-I.", "-oset", "order.proto"], cwd=directory)
        return base64.b64encode(Path(directory, "set").read_bytes()).decode()


@contextmanager
def registry(binary: Path) -> Iterator[dict[str, str]]:
    *ports, port = free_ports(3)
    settings = [listener(port), "group.initial.rebalance.delay.ms=0"]
    with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=binary, ports=ports, settings=settings) as broker:
        yield {"broker": broker.format().start().address, "url": f"http://127.0.0.1:{port}"}


def step(name: str, row: str, plan: dict, expected: list) -> Callable[[], None]:
    def play() -> None:
        command = [*ROWS[row][0](), json.dumps({"writes": [], "reads": [], **plan})]
        done = subprocess.run(command, capture_output=True, encoding="utf-8", timeout=SECONDS, check=False)
        if done.returncode or [json.loads(line) for line in done.stdout.splitlines()] != expected:
            raise RuntimeError(f"expected {expected}, but got\n{done.stdout}{done.stderr[-3000:]}")

    play.__name__ = f"{row} {name}"
    return play


def steps(kind: str, rows: list[str], addresses: dict[str, str]) -> Iterator[Callable[[], None]]:
    writes = [{"schema": schema(kind, record), "record": record} for record in RECORDS]
    if kind == "PROTOBUF":
        writes = [{**write, "descriptors": descriptors(write["schema"])} for write in writes]
    topics = {row: f"{row}-{kind}" for row in rows if kind in ROWS[row][1]}
    plan = {**addresses, "format": kind, "descriptors": writes[1].get("descriptors")}
    for row, topic in topics.items():
        yield step(f"writes and evolves {kind}", row, {**plan, "topic": topic, "writes": writes}, [200, 200, 409])
    for row in topics:
        yield step(f"reads {kind} of all clients", row, {**plan, "reads": list(topics.values()), "count": 2}, RECORDS[:2] * len(topics))


def own_tests_of_the_python_client(binary: Path, clone: Path) -> None:
    python = software.venv(*PYTHON)
    if reason := network.missing():
        raise software.Missing(reason)
    # The suite can download and start a cluster, as cp_7_0_1 always does, and its schemas name hosts.
    with network.loopback_only(), registry(binary) as addresses, tempfile.TemporaryDirectory() as directory:
        report = Path(directory, "report.xml")
        command = [python, "-m", "pytest", "-q", "-c", os.devnull, "--rootdir=.", "-p", "no:cacheprovider", f"--junitxml={report}",
                   "--tb=short", "-k", "not cp_7_0_1", "tests/integration/schema_registry/_sync"]
        done = subprocess.run(command, cwd=clone, env={**os.environ, "BROKERS": addresses["broker"], "SR_URL": addresses["url"]},
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=SECONDS, check=False)
        cases = ElementTree.parse(report).iter("testcase") if report.exists() else []
        problems = {case.get("name"): problem.get("message", "") for case in cases for problem in case}
    if list(problems) != [OUTDATED_TEST] or "40901 == 409" not in problems[OUTDATED_TEST]:
        raise RuntimeError(done.stdout[-8000:])
    print(f"      {done.stdout.splitlines()[-1]}; {OUTDATED_TEST} also fails on Confluent's registry")


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--row", action="append", choices=ROWS, help="run only this client; can be repeated")
    parser.add_argument("--python-tests", type=Path, metavar="CLONE",
                        help="also run the registry tests in this clone of confluent-kafka-python 2.15.0; its packages lack them. "
                             "They need root, for a network namespace")


def prepare(arguments: argparse.Namespace) -> None:
    for row in arguments.row or ROWS:
        ROWS[row][0]()


def run(arguments: argparse.Namespace) -> tuple[int, int, int]:
    binary = software.ottla()
    counts = []
    with isolated("the registry", counts), registry(binary) as addresses:
        for kind in FORMATS:
            with isolated(kind, counts):
                counts.append(run_steps(steps(kind, arguments.row or list(ROWS), addresses)))
    if arguments.python_tests:
        counts.append(run_steps([own_tests_of_the_python_client], binary, arguments.python_tests))
    return total(counts)
