"""Loads schemas from files, folders and descriptor sets, with the commands and with the page in Chromium.

protoc, the libraries of Protobuf and Avro, and Confluent's serializers for Python make the input and read the output."""

import argparse
import json
import os
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path
from typing import Any

from checks.schemas.registry_clients import PYTHON
from rig import add_option, software
from rig.broker import Broker, free_ports
from rig.browser import Browser, Page, wait
from rig.registry import listener
from rig.steps import require, run_steps, select_steps
from rig.values import same
from rig.view_records import post


def record(name: str, **types: Any) -> str:
    return json.dumps({"type": "record", "name": name, "fields": [{"name": field, "type": kind} for field, kind in types.items()]})


PROPERTIES = {
    **{name: {"type": "string", "format": name} for name in ("uuid", "date", "email", "ipv4", "ipv6")},
    "price": {"$ref": "common/price.schema.json"}, "codes": {"type": "array", "minItems": 2, "items": {"type": "string", "pattern": "^[A-Z]{3}$"}},
}
FILES = {
    "proto/shop/order.proto": """// © Müller
        syntax = "proto3"; package shop; import "shop/types.proto"; import "google/protobuf/timestamp.proto";
        option java_package = "com.example"; option go_package = "shop";
        message Cancellation { string reason = 9; }
        message Order {
          reserved 7, 10 to 12; message Note { string text = 1; } map<string, Item> line_items = 1; message Tag {}
          optional Note note = 2; oneof when { google.protobuf.Timestamp paid_at = 3; } base.Money total = 4 [json_name = "sum"];
        }""",
    "proto/shop/types.proto": 'syntax = "proto3"; package shop; import public "base/types.proto"; message Item { base.Money price = 1; }',
    "proto/vendor/base/types.proto": 'syntax = "proto2"; package base; message Money { required sint32 cents = 1; map<int32, bool> flags = 2; }',
    "other/old.proto": 'syntax = "proto2"; message Old { repeated group Part = 1 { optional int32 n = 2; } }',
    "other/new.proto": 'edition = "2023"; message New { repeated int32 n = 1; New inner = 2 [features.message_encoding = DELIMITED]; }',
    "avro/common/z.avsc": record("base.Money", cents="int", currency={"type": "enum", "name": "Currency", "symbols": ["EUR", "NOK"]}),
    "avro/y.avsc": record("shop.Item", price="base.Money"),
    "avro/x.avsc": record("shop.Order", id={"type": "string", "logicalType": "uuid"}, item="shop.Item", total="base.Money", paid_in="base.Currency"),
    "json/order.schema.json": json.dumps({"type": "object", "properties": PROPERTIES}),
    "json/common/price.schema.json": json.dumps({"type": "object", "properties": {"cents": {"$ref": "numbers.json#/definitions/cents"}}}),
    "json/common/numbers.json": json.dumps({"definitions": {"cents": {"type": "integer", "exclusiveMinimum": 10, "multipleOf": 5}}}),
}
PROTOBUF = {"type": "shop.order_pb2.Order"}
PROTOBUF_ORDER = {"lineItems": {"lämp": {"price": {"cents": -5}}}, "note": {"text": "a"}, "paidAt": "2026-01-02T03:04:05Z", "sum": {"cents": 7}}
PRINTED_ORDER = PROTOBUF_ORDER | {"lineItems": {"lämp": {"price": {"cents": -5, "flags": {}}}}, "sum": {"cents": 7, "flags": {}}}
AVRO = {"files": [name for name in FILES if name.endswith(".avsc")]}
MONEY = {"cents": 5, "currency": "NOK"}
AVRO_ORDER = {"id": "123e4567-e89b-12d3-a456-426614174000", "item": {"price": MONEY}, "total": MONEY, "paid_in": "EUR"}


class Project:
    """The files, a broker with a registry, and its page."""

    def __init__(self, folder: Path, broker: Broker, url: str, page: Page) -> None:
        self.folder = folder
        self.broker = broker
        self.url = url
        self.page = page
        for name, text in FILES.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(text.replace("\n", "\r\n").encode("cp1252"))
        for words in ("--python_out=. shop/order.proto shop/types.proto base/types.proto old.proto new.proto", "-oalone.desc shop/order.proto",
                      "-oall.binpb --include_imports --include_source_info shop/order.proto", "-oother.protoset old.proto new.proto"):
            self.run([software.venv(*PYTHON), "-m", "grpc_tools.protoc", "-Iproto", "-Iproto/vendor", "-Iother", *words.split()])

    def run(self, command: list, text: str = "") -> str:
        variables = {**os.environ, "OTTLA_BOOTSTRAP_SERVER": self.broker.address, "OTTLA_SCHEMA_REGISTRY": self.url}
        done = subprocess.run(command, cwd=self.folder, env=variables, input=text, capture_output=True, encoding="utf-8", timeout=120, check=False)
        if done.returncode:
            raise RuntimeError(f"{command}: {done.stderr[-2000:]}")
        return done.stdout

    def ottla(self, line: str, value: Any = None) -> str:
        return self.run([self.broker.binary, *line.split()], json.dumps(value))

    def refusal(self, line: str, value: Any = None) -> str:
        try:
            output = self.ottla(line, value)
        except RuntimeError as error:
            return str(error)
        raise RuntimeError(f"{line} has succeeded: {output}")

    def write_json_schemas(self, files: dict[str, str | list[str]]) -> None:
        """Each file has a type, or the $refs of its properties a and b."""
        for name, kind in files.items():
            schema = {"type": kind} if isinstance(kind, str) else {"type": "object", "properties": {key: {"$ref": ref} for key, ref in zip("ab", kind)}}
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(json.dumps({"$schema": "http://json-schema.org/draft-07/schema#", **schema}))

    def client(self, topic: str, **plan: Any) -> Any:
        """The topic's last value."""
        plan = {"broker": self.broker.address, "url": self.url, "topic": topic, **plan}
        return json.loads(self.run([*software.python("schema_projects.py", *PYTHON)(), json.dumps(plan)]))

    def exchange(self, topic: str, options: str, value: Any, printed: Any = None, **plan: Any) -> None:
        """Each side reads what the other has written. `printed` is the value with the defaults of Protobuf's fields."""
        printed = printed or value
        self.client(topic, write=value, **plan)
        same(json.loads(self.ottla(f"consume {topic} -e --last 1 {options if '--schema-file' in options else '--decode'}")), printed)
        self.ottla(f"produce {topic} {options}", printed)
        same(self.client(topic, **plan), value)

    def pick(self, *names: str) -> None:
        browser = self.page.browser
        kind = "folder" if (self.folder / names[0]).is_dir() else "files"
        [field] = wait("the field", lambda: browser.run(f"document.querySelector('[name={kind}]')")).values()
        browser.call("POST", f"/element/{field}/value", {"text": "\n".join(str(self.folder / name) for name in names)})

    def register_in_page(self, topic: str, path: str, preview: str, **fields: str) -> None:
        self.ottla(f"topics create {topic}")
        self.page.go("schemas")
        self.page.use("Register schema")
        self.pick(path)
        self.page.fill(name=f"{topic}-value", **fields)
        self.page.confirm(preview)
        self.page.see("Versions 1")

    def produce_sample(self, topic: str) -> None:
        self.page.go(f"topics/{topic}")
        self.page.use("Produce")
        self.page.use("Insert a sample")
        wait("the sample", lambda: self.page.browser.run("document.querySelector('textarea').value"))
        self.page.confirm()
        self.page.expect("dialog", [])


def records_without_a_registry(project: Project) -> None:
    for path in ("proto/shop/order.proto", "proto", "all.binpb", "alone.desc -I proto -I proto/vendor"):
        project.exchange("plain", f"--schema-file {path} --message Order", PROTOBUF_ORDER, PRINTED_ORDER, url=None, **PROTOBUF)
    for name, value, defaults in (("Old", {"part": [{"n": 1}]}, {}), ("New", {"inner": {"n": [1, 2]}}, {"n": []})):
        project.exchange("plain", f"--schema-file other.protoset --message {name}", value, value | defaults, url=None, type=f"{name.lower()}_pb2.{name}")
    project.exchange("plain", "--schema-file avro/x.avsc", AVRO_ORDER, url=None, **AVRO)


def serializers_find_what_was_registered(project: Project) -> None:
    ids = {project.ottla(f"schemas register p-value {path}") for path in ("proto/shop/order.proto", "proto", "all.binpb", "alone.desc")}
    same(len(ids), 1)
    project.ottla("schemas register a-value avro")
    subjects = project.ottla("schemas list")
    for registers in (False, True):
        project.exchange("p", "-s p-value --message Order", PROTOBUF_ORDER, PRINTED_ORDER, registers=registers, **PROTOBUF)
        project.exchange("a", "-s a-value", AVRO_ORDER, registers=registers, **AVRO)
    same(project.ottla("schemas list"), subjects)


def a_draft_tells_the_format(project: Project) -> None:
    project.write_json_schemas({"drafts/order.json": "string"})
    same(len({project.ottla(f"schemas register draft {words}") for words in ("drafts/order.json", "drafts", "drafts/order.json -t json")}), 1)
    require("add --type" in project.refusal("schemas register draft json/common/numbers.json"), "a format was guessed")


def json_references_lead_out_of_their_folder(project: Project) -> None:
    project.write_json_schemas({"up/events/e.json": ["../common/money.json"], "up/common/money.json": ["currency.json"], "up/common/currency.json": "string"})
    project.ottla("schemas register up-value up/events/e.json -t json")
    project.ottla("produce up -s up-value", {"a": {"a": "EUR"}})
    same(project.client("up"), {"a": {"a": "EUR"}})


def json_references_can_be_namesakes(project: Project) -> None:
    project.write_json_schemas({
        "ids/orders/id.json": "integer", "ids/orders/order.json": ["id.json"], "ids/users/id.json": "string", "ids/users/user.json": ["id.json"],
        "ids/both.json": ["orders/order.json", "users/user.json"], "ids/orders/mixed.json": ["id.json", "../users/user.json"],
        "ids/key.json": "string", "ids/orders/key.json": "integer", "ids/orders/keys.json": ["key.json", "../key.json"]})
    for file, subjects, valid, invalid in (
        ("orders/order", ["id.json"], {"a": 1}, {"a": "x"}),
        ("users/user", ["users/id.json"], {"a": "x"}, {"a": 1}),
        ("orders/keys", ["orders/key.json", "key.json"], {"a": 1, "b": "x"}, {"b": 1}),
        ("both", ["orders/order.json", "users/user.json", "users/id.json", "orders/id.json"], {"a": {"a": 1}, "b": {"a": "x"}}, {"b": {"a": 1}}),
    ):
        topic = Path(file).name
        same(*(project.ottla(f"schemas register {topic}-value ids/{file}.json -t json") for _ in range(2)))
        same([each["subject"] for each in json.loads(project.ottla(f"schemas show {topic}-value --json"))["references"]], subjects)
        project.ottla(f"produce {topic} -s {topic}-value", valid)
        project.refusal(f"produce {topic} -s {topic}-value", invalid)
        same(project.client(topic), valid)
    require("would know both" in project.refusal("schemas register mixed ids/orders/mixed.json"), "one name stands for two files")
    project.write_json_schemas({"ids/users/id.json": "boolean"})
    require("users/id.json would refuse" in project.refusal("schemas register new ids/users/user.json"), "an incompatible change was taken")


def the_page_reads_with_a_project(project: Project) -> None:
    page = project.page
    project.client("shown", url=None, write=PROTOBUF_ORDER, **PROTOBUF)
    project.client("shown", url=None, write={"reason": "late"}, type="shop.order_pb2.Cancellation")
    for names in (["proto"], ["all.binpb"], [name for name in reversed(FILES) if name.startswith("proto/")]):
        page.go("topics/shown")
        page.use("Schema file")
        project.pick(*names)
        page.see("one of shop.Cancellation, shop.Order")
        page.fill(message="Order")
        page.confirm("lineItems")
        page.see('{"lineItems":{"lämp"')
    page.open_record(1)
    page.see("another message")


def the_page_writes_the_message_of_the_topic(project: Project) -> None:
    page = project.page
    project.register_in_page("events", "all.binpb", "Register the schema as a new version of the subject events-value.")
    page.go("topics/events")
    page.use("Produce")
    page.fill(value="{}")
    page.confirm()
    page.see("the value fits both shop.Cancellation and shop.Order")
    project.client("events", write=PROTOBUF_ORDER, **PROTOBUF)
    project.produce_sample("events")
    same(project.client("events", **PROTOBUF)["lineItems"].keys(), {"key"})


def deserializers_read_the_samples(project: Project) -> None:
    project.register_in_page("avro", "avro", "base.Money")
    project.produce_sample("avro")
    same(project.client("avro", **AVRO)["paid_in"], "EUR")
    project.register_in_page("json", "json", "common/numbers.json", format="JSON")
    project.produce_sample("json")
    same(project.client("json")["price"], {"cents": 15})
    same(project.ottla("schemas register json-value json/order.schema.json"), f"{json.loads(project.ottla('schemas show json-value --json'))['id']}\n")


def the_broker_limits_the_files(project: Project) -> None:
    for size, status in ((500_000, 200), (500_001, 400)):
        files = json.dumps({"files": [{"name": "a.avsc", "text": '"int"'.ljust(size)}]})
        same(post(project.page.address, "sample", schema=files)[0], status)
        same(post(project.page.address, "check-schema", name="large", files=files)[0], status)


STEPS = [records_without_a_registry, serializers_find_what_was_registered, the_page_reads_with_a_project, the_page_writes_the_message_of_the_topic,
         deserializers_read_the_samples, the_broker_limits_the_files, a_draft_tells_the_format, json_references_lead_out_of_their_folder,
         json_references_can_be_namesakes]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, int, int]:
    *ports, http, registry = free_ports(4)
    settings = [f"ottla.http.listener=127.0.0.1:{http}", "ottla.http.view.write.enable=true", listener(registry)]
    with (tempfile.TemporaryDirectory() as directory, Broker(directory, ports=ports, settings=settings).format().start() as broker,
          closing(Browser(directory)) as browser):
        browser.show_as("desktop", "light")
        project = Project(Path(directory, "project"), broker, f"http://127.0.0.1:{registry}", Page(browser, f"http://127.0.0.1:{http}"))
        return run_steps(select_steps(STEPS, arguments.step), project)
