"""Writes the contents of `seeds-*.tar.xz`, or tells what a broker serves from them.

An archive has a folder that is `written` by hand, one that the release has `exported`, and the `data` that it has seeded from the export.
Since 22a106d, it also has an export with `decoded` records. Since 59a5dbf, one of its offsets has the metadata of Kafka Streams.
Since d7a5e28, settings have units, and the decoded export is marked as partial."""

import json
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rig import registry
from rig.seeds import serving, tool, write_folder
from rig.steps import require
from rig.values import same

FOLDERS = ["written", "exported", "data", "decoded"]
# The offsets of groups outlast the age of the archive. Retention has its default, which must not apply to a seed's old records.
FLAGS = [f"--override=offsets.retention.minutes={2**31 - 1}", "--override=offsets.topic.num.partitions=2", "--override=log.index.size.max.bytes=4096"]
# Later timestamps are those of a load.
LAST_FIXED_TIMESTAMP = 1_750_000_000_000
USER = '{"type": "record", "name": "User", "fields": [{"name": "name", "type": "string"}%s]}'
WRITTEN = {
    "topics.txt": "# The shop\r\nusers:3:1:compact\r\n\r\norders:2 retention.ms=3600000 max.message.bytes=54321\r\nevents\r\nplain:2\r\n"
                  "empty:4 retention.ms=7d max.message.bytes=2MiB\r\ndocuments\r\nreadings\r\n",
    "subjects.jsonl": r"""{"config": {"compatibilityLevel": "FULL"}}
{"subject": "users-value", "config": {"compatibilityLevel": "NONE"}}
{"subject": "users-value", "version": 1, "id": 17, "file": "schemas/users-value/1.avsc", "metadata": {"properties": {"owner": "shop"}}}
{"subject": "users-value", "file": "project/user.avsc"}
{"subject": "old", "version": 3, "id": 5, "schemaType": "JSON", "schema": "{\"type\":\"string\"}", "deleted": true}
{"subject": "team", "version": 1, "id": 18, "schema": "[\"User\"]", "references": [{"name": "User", "subject": "users-value", "version": 1}]}
{"subject": "orders-value", "message": "shop.Order"}
{"subject": "documents-value", "version": 1, "id": 6, "file": "project/document.json", "schemaType": "JSON"}
{"subject": "readings-value", "version": 1, "id": 7, "file": "project/reading.avsc"}
{"subject": "readings-key", "version": 1, "id": 8, "file": "project/sensor.proto", "schemaType": "PROTOBUF"}
""",
    "schemas/users-value/1.avsc": USER % "",
    "project/user.avsc": USER % ', {"name": "age", "type": ["null", "int"], "default": null}',
    "project/document.json": '{"type": "object", "properties": {"id": {"type": "integer"}, "text": {"type": "string"}}}',
    "project/reading.avsc": """{"type": "record", "name": "Reading", "fields": [
  {"name": "count", "type": "long"},
  {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 8, "scale": 2}},
  {"name": "time", "type": {"type": "long", "logicalType": "timestamp-millis"}},
  {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}},
  {"name": "code", "type": "bytes"},
  {"name": "weights", "type": {"type": "map", "values": {"type": "array", "items": "double"}}},
  {"name": "note", "type": ["null", "string", "int", "long"]}
]}""",
    "project/sensor.proto": 'syntax = "proto3"; message Sensor { int64 id = 1; bytes code = 2; repeated float limits = 3; map<string, bool> tags = 4; }',
    "schemas/users-key.avsc": '"int"',
    "schemas/a%2Fb.avsc": '"long"',
    "schemas/orders-value.proto": 'syntax = "proto3"; package shop; import "common/item.proto"; message Refund {} message Order { Item item = 1; }',
    "schemas/common/item.proto": 'syntax = "proto3"; package shop; message Item { string name = 1; }',
    "schemas/events-value.json": '{"type": "object", "required": ["id"]}',
    "records/users.jsonl": r"""{"key": 1, "value": {"name": "Zoë", "age": 7}}
{"key": 2, "value": null}
{"key": 3, "value": {"base64": "AAAAABECYQ=="}}
{"key": 4, "value": "\u0000\u0000\u0000\u0000\u0011\u0002b"}
""",
    "records/orders.jsonl": """{"partition": 1, "offset": 10, "timestamp": 1700000000000, "value": "not encoded"}
{"partition": 1, "timestamp": "2024-01-31T12:00:00Z", "value": {"item": {"name": "lamp"}}}
{"partition": 1, "offset": 20, "timestamp": 1700000002000, "value": {"item": {"name": "desk"}}}
""",
    "records/events.json": '[\n  {"value": {"id": 1}, "headers": {"source": "shop"}},\n  {"value": {"id": 2}}\n]\n',
    "records/plain.jsonl": """{"key": "alice", "value": {"base64": "/wA="}, "headers": [{"key": "a", "value": null}, {"key": "a", "value": "b"}]}
{"key": "bob", "value": {"any": [1.50, "JSON"]}}
{"value": ""}
""",
    # Each style of a JSON document, a number that a double would change, and a property that the schema lacks. The last one stays bytes.
    "records/documents.jsonl": r"""{"value": {"id": 1, "text": "ä"}, "value_schema": {"id": 6}}
{"value": {"id": 2, "text": "ä"}, "value_schema": {"id": 6, "style": "spaced"}}
{"value": {"id": 3, "text": "ä"}, "value_schema": {"id": 6, "style": "ascii"}}
{"value": {"id": 4, "text": "ä"}, "value_schema": {"id": 6, "style": "python"}}
{"value": {"id": 5, "text": "ä\u001f"}, "value_schema": {"id": 6, "style": "java"}}
{"value": {"id": {"$number": "9007199254740993"}}, "value_schema": {"id": 6}}
{"value": {"id": 7, "more": 1.50}, "value_schema": {"id": 6, "additionalProperties": true}}
{"value": "\u0000\u0000\u0000\u0000\u0006{ \"id\" : 8 }"}
""",
    # The types of Avro and Protobuf that JSON lacks.
    "records/readings.jsonl": r"""{"key": {"id": "9007199254740993", "code": "/w==", "limits": [0.1, "NaN"], "tags": {"a": true}},
 "value": {"count": 9007199254740993, "price": 23.55, "time": 1700000000000, "state": "PAID", "code": "\u00ff", "weights": {"a": [0.1]}, "note": {"long": 5}}}
{"key": {}, "value": {"count": -1, "price": -0.5, "time": 0, "state": "NEW", "code": "", "weights": {}, "note": null}}
""".replace("\n ", " "),
    "offsets.csv": "billing,orders,1,15\nbilling,events,0,2\naudit,orders,1,0\n",
    "offset-metadata.jsonl": '{"group": "billing", "topic": "orders", "partition": 1, "metadata": "AgAAAYvP5WgAAAAAAA=="}\n',
}


def write(binary: Path, directory: Path) -> None:
    written, exported, data, decoded = (directory / name for name in FOLDERS)
    with serving([binary, *FLAGS, "--temporary", "--seed", write_folder(written, WRITTEN)], directory / "log") as node:
        server = f"--bootstrap-server={node['bootstrap_servers']}"
        tool(binary, "consume", "plain", "--group=readers", "--stop-at-end", "--json", server)
        # One partition then begins after offset 0.
        tool(binary, "export", exported, "--last=2", "--all-records-of=users,plain", "--groups", server, "--schema-registry", node["schema_registry"])
        tool(binary, "export", decoded, "--all-records", "--decode", "--partial", "--groups", server, "--schema-registry", node["schema_registry"])
    for topic in "users", "orders", "events", "documents", "readings":
        require('"value_schema"' in (decoded / f"records/{topic}.jsonl").read_text(), f"no record of {topic} is decoded")
    with serving([binary, *FLAGS, "--data-dir", data, "--seed", exported], directory / "log"):
        pass


def schema_facts(url: str) -> Iterator[str]:
    def get(path: str) -> Any:
        status, _, text = server.send("GET", path)
        same(status, 200, f"{path}: {text}")
        return json.loads(text)

    server = registry.Registry(int(url.rpartition(":")[2])).wait_until_ready()
    yield f"subjects {get('/subjects')}"
    for path in "/config", "/config/users-value":
        yield f"{path} {get(path)['compatibilityLevel']}"
    for version in get("/schemas?deleted=true"):
        yield "schema " + json.dumps([version.get(key) for key in ("subject", "version", "id", "schema", "references", "metadata")])


def served_facts(binary: Path, node: dict[str, Any]) -> Iterator[str]:
    def ask(*words: str) -> str:
        return tool(binary, *words, "--json", "--bootstrap-server", node["bootstrap_servers"]).stdout

    tool(binary, "faults", "run-retention", "--url", node["control"])
    for topic in json.loads(ask("topics", "--describe")):
        if not topic["name"].startswith("_"):
            records = [json.loads(line) for line in ask("consume", topic["name"], "--stop-at-end").splitlines()]
            # A seed suspends the retention that a topic has stored, which is then reported only as a synonym.
            described = tool(binary, "configs", "--describe", "--topic", topic["name"], "--bootstrap-server", node["bootstrap_servers"]).stdout
            if stored := re.search(r"DYNAMIC_TOPIC_CONFIG:retention\.ms=(-?\d+)", described):
                topic["configs"]["retention.ms"] = stored[1]
            else:
                # What a topic inherits is the cluster's choice, and no part of the seed.
                topic["configs"].pop("retention.ms", None)
            yield f"topic {topic['name']} has {topic['partition_count']} partitions, {len(records)} records and {topic['configs']}"
            for record in records:
                time = record["timestamp"] if record["timestamp"] <= LAST_FIXED_TIMESTAMP else "loaded"
                yield "record " + json.dumps([*(record[key] for key in ("topic", "partition", "offset", "key", "value", "headers")), time])
    for group in json.loads(ask("consumer-groups", "--describe", "--all-groups")):
        yield f"group {group['name']} {sorted((each['topic'], each['partition'], each['offset']) for each in group['offsets'])}"
    yield from schema_facts(node["schema_registry"])
    with tempfile.TemporaryDirectory() as copy:
        tool(binary, "export", copy, "--all-records", "--groups", "--bootstrap-server", node["bootstrap_servers"], "--schema-registry", node["schema_registry"])
        for file in Path(copy).glob("offset-metadata.jsonl"):
            yield from (f"offset metadata {json.loads(line)}" for line in file.read_text().splitlines())


def facts(binary: Path, directory: Path) -> Iterator[str]:
    # Older archives lack a folder. If another one is missing, so are its recorded facts.
    for name in (name for name in FOLDERS if (directory / name).exists()):
        source = ["--schema-registry", "--data-dir"] if name == "data" else ["--temporary", "--seed"]
        with serving([binary, *FLAGS, *source, directory / name], directory / "log") as node:
            yield from (f"{name}: {fact}" for fact in served_facts(binary, node))
