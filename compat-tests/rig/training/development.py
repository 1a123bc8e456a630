"""Loads of a developer's day: a seed, records as JSON and with schemas, searches in the web UI, and an export."""

import json
import urllib.parse
from pathlib import Path

from rig.registry import Registry
from rig.seeds import write_folder
from rig.steps import require
from rig.training.records import events
from rig.training.target import Target

# Few, since these loads loop over each byte of JSON.
RECORDS = 1500
PARTITIONS = 3
ITEM = {"sku": "string", "price": "long", "count": "int"}
AVRO = {"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"], "default": None},
    {"name": "items", "type": {"type": "array", "items": {
        "type": "record", "name": "Item", "fields": [{"name": name, "type": kind} for name, kind in ITEM.items()]}}}]}
JSON_SCHEMA = {"type": "object", "required": ["id"], "properties": {
    "id": {"type": "integer"},
    "items": {"type": "array", "items": {
        "type": "object", "properties": {name: {"type": "string" if kind == "string" else "integer"} for name, kind in ITEM.items()}}}}}
PROTOBUF = """syntax = "proto3";
message Order { int32 id = 1; repeated Item items = 2; }
message Item { string sku = 1; int64 price = 2; int32 count = 3; }"""
# The topic `plain` has no schema.
TOPICS = ("plain", "avro", "json", "protobuf")


def write_seed(target: Target) -> Path:
    """A folder as written by hand, whose values the node encodes."""
    values = events(target.scaled(RECORDS), 2).splitlines()
    lines = "".join(f'{{"key": "order-{number}", "value": {value}}}\n' for number, value in enumerate(values))
    return write_folder(target.directory / "seed", {
        "topics.txt": "".join(f"{topic}:{PARTITIONS}\n" for topic in TOPICS),
        "schemas/avro-value.avsc": json.dumps(AVRO), "schemas/json-value.json": json.dumps(JSON_SCHEMA), "schemas/protobuf-value.proto": PROTOBUF,
        **{f"records/{topic}.jsonl": lines for topic in TOPICS}})


def consume(target: Target, options: str, count: int) -> str:
    lines = target.tool(f"consume --stop-at-end {options}")
    require(lines.count("\n") == count, f"consume {options} has not printed {count} records: {lines[:500]}")
    return lines


def json_and_schemas(target: Target, registry_url: str) -> None:
    count = target.scaled(RECORDS)
    target.create_topic("copy", PARTITIONS)
    target.tool("produce copy --json", stdin=consume(target, "plain --json", count))
    for topic in TOPICS[1:]:
        target.tool(f"produce {topic} --subject {topic}-value --schema-registry {registry_url}", stdin=events(count, 2))
        decoded = consume(target, f"{topic} --json --decode --schema-registry {registry_url}", 2 * count)
        require(decoded.count("sku") == 4 * count, f"the records of {topic} are not decoded: {decoded[:500]}")


def searches(target: Target, port: int) -> None:
    """As in real use, nearly all records fail a filter. These match only the first order."""
    client = Registry(port)
    sku = json.loads(events(1, 2))["items"][0]["sku"]
    for topic in TOPICS:
        for query in ({"from": "newest", "text": sku}, {"from": "oldest", "field": "id<1"}, {"from": "oldest", "key": "order-0"}):
            page = {"more": True}
            found = 0
            while page["more"]:
                position = {"next": page["next"]} if "next" in page else {}
                path = "/api/records?" + urllib.parse.urlencode({"topic": topic, **query, **position})
                status, _, text = client.send("GET", path, headers={"ottla-view": "1"})
                require(status == 200, f"GET {path}: {status} {text}")
                page = json.loads(text)
                found += len(page["records"])
            require(found, f"a search of {topic} for {query} has found nothing")
    client.connection.close()


def export(target: Target, registry_url: str) -> Path:
    target.tool(f"export exported --all-records --groups --exclude copy --schema-registry {registry_url}")
    return target.directory / "exported"
