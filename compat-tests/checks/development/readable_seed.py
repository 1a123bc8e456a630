"""Folders of `ottla export --decode`: the records of Python's and Java's serializers are readable, exact, and can be edited with sed and jq.

The records have two versions of each schema, references, nested messages, and a third of their ids in headers."""

import argparse
import contextlib
import json
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from checks.schemas.registry_clients import PYTHON, registry
from rig import add_option, software
from rig.seeds import contents, serving, tool
from rig.steps import expect, refute, require, run_steps, select_steps
from rig.values import same

CLIENT = software.python("readable_records.py", *PYTHON)
JAVA = software.java("Rewrite.java", "org.apache.avro:avro:1.12.2", "com.fasterxml.jackson.core:jackson-databind:2.23.1",
                     "com.google.protobuf:protobuf-java:4.37.1", "org.slf4j:slf4j-nop:2.0.20")
# The part of the recipe in docs/develop/export-a-seed.md that is for decoded records.
RECIPE = '(.value | objects | .email | values) = "user@example.com"'
MIN_SHARE = 0.99


class Source:
    """A broker with the records, and its export."""

    def __init__(self, directory: Path, binary: Path, broker: str, url: str) -> None:
        self.directory, self.binary, self.broker, self.url = directory, binary, broker, url
        tool(*CLIENT(), broker, url, *JAVA())
        self.values = read(broker, url)
        self.folder = directory / "kafka"
        self.summary = self.export(self.folder, "--decode", "--partial", "--schema-registry", url)
        self.log = directory / "log"

    def export(self, folder: Path, *options: str, code: int = 0) -> str:
        return tool(self.binary, "export", folder, "-b", self.broker, "--all-records", *options, code=code).stderr

    def copy(self) -> Path:
        return self.folder.copy(Path(tempfile.mkdtemp(dir=self.directory), "kafka"))

    @contextlib.contextmanager
    def seeded(self, folder: Path) -> Iterator[tuple[str, str]]:
        with serving([self.binary, "--temporary", "--seed", folder], self.log) as node:
            yield node["bootstrap_servers"], node["schema_registry"]

    def values_of(self, folder: Path) -> list[dict[str, Any]]:
        with self.seeded(folder) as (broker, url):
            return read(broker, url)

    def warnings(self) -> list[str]:
        return [line for line in self.log.read_text().splitlines() if ".jsonl" in line]


def read(broker: str, url: str) -> list[dict[str, Any]]:
    return [json.loads(line, parse_constant=str) for line in tool(*CLIENT(), broker, url).stdout.splitlines()]


def files(folder: Path) -> list[Path]:
    return sorted(folder.glob("records/*.jsonl"))


def nearly_all_records_are_readable(source: Source) -> None:
    same(len(files(source.folder)), 7, "the files")
    for file in files(source.folder):
        records = [json.loads(line) for line in file.read_bytes().splitlines()]
        decoded = sum("value_schema" in it for it in records)
        print(f"      {file.stem}: {decoded} of {len(records)}")
        require(decoded >= MIN_SHARE * len(records), source.summary)
        expect("Tromsø", file.read_text())
        expect("Łukasz 😀", file.read_text())
    text = "".join(file.read_text() for file in files(source.folder))
    same(text.count("@corp.example"), sum(bool(it.get("email")) for it in source.values), "the addresses that grep finds")
    fields = text.count('_schema":{')
    expect(f"Keys and values: {fields} decoded", source.summary)


def the_copy_has_the_same_bytes(source: Source) -> None:
    with source.seeded(source.folder) as (broker, _):
        for file in files(source.folder):
            copy, original = (tool(source.binary, "consume", file.stem, "-b", it, "--stop-at-end", "--json").stdout for it in (broker, source.broker))
            same(copy, original, file.stem)
    same(source.warnings(), [], "the warnings")


def a_second_export_has_the_same_files(source: Source) -> None:
    folder = source.copy()
    source.export(folder, "--decode", "--partial", "--schema-registry", source.url)
    require(contents(folder) == contents(source.folder), "the files differ")


def sed_replaces_a_text_by_a_longer_one(source: Source) -> None:
    folder = source.copy()
    tool("sed", "-i.old~", "s/Oslo/Bergen/g; s/Tromsø/Ålesund/g", *files(folder))
    expected = json.dumps(source.values, ensure_ascii=False).replace("Oslo", "Bergen").replace("Tromsø", "Ålesund")
    same(source.values_of(folder), json.loads(expected), "what the deserializers read")


def jq_replaces_a_field_and_keeps_all_numbers(source: Source) -> None:
    software.need("jq")
    folder = source.copy()
    for file in files(folder):
        file.write_text(tool("jq", "-c", RECIPE, file).stdout)
    require(any(it.get("id") == 2**53 + 1 for it in source.values), "no number would be rounded")
    expected = [{**it, "email": "user@example.com"} if it.get("email") else it for it in source.values]
    same(source.values_of(folder), expected, "what the deserializers read")


def a_mistake_names_file_line_and_field(source: Source) -> None:
    for topic in ("avro", "protobuf", "json"):
        folder = source.copy()
        tool("sed", "-i.old~", '2s/"city"/"ctiy"/', folder / f"records/{topic}.jsonl")
        log = tool(source.binary, "--temporary", "--port=0", "--seed", folder, code=1).stdout
        expect(rf"{topic}\.jsonl, line 2: .*ctiy", log)


def other_records_stay_and_are_counted(source: Source) -> None:
    key = json.loads(files(source.folder)[0].read_bytes().splitlines()[0])["key_schema"]["id"]
    values = ["text", {"base64": "/w=="}, f"\0\0\0\0{key:c}\x08Oslo", f"\0\0\0\0{key:c}\x08Bergen", f"\0\0\0\0{key:c}\x08Bergen", None]
    lines = source.directory / "mixed.jsonl"
    lines.write_text("".join(json.dumps({"value": it}) + "\n" for it in values))
    tool(source.binary, "produce", "mixed", "-b", source.broker, "--json", "--raw", "value", "--input", lines)
    folder = source.directory / "mixed"
    summary = source.export(folder, "--decode", "--partial", "--topic", "mixed", "--schema-registry", source.url)
    tool(source.binary, "topics", "delete", "mixed", "-b", source.broker)
    expect("mixed: 3 of 5 values stay bytes; the first is at offset 1 of partition 0", summary)
    same([json.loads(it)["value"] for it in files(folder)[0].read_text().splitlines()], [*values[:2], "Oslo", *values[3:]], "the values")
    with source.seeded(folder) as (broker, _):
        same(tool(source.binary, "consume", "mixed", "-b", broker, "--stop-at-end", "--json").stdout.count("Bergen"), 2, "the misfits")
    same(len(source.warnings()), 1, "the warnings")
    expect(r"mixed\.jsonl, line 4: .*do not fit .*2 bytes follow", source.warnings()[0])


def ids_count_only_with_their_schemas(source: Source) -> None:
    errors = tool(source.binary, "produce", "copy", "-b", source.broker, "--json", "--input", files(source.folder)[0], code=1).stderr
    expect("Line 1: .*--seed", errors)
    refute("copy", tool(source.binary, "topics", "list", "-b", source.broker).stdout)
    folder = source.directory / "without"
    expect("--decode.*cannot be used with.*--no-schemas", source.export(folder, "--decode", "--no-schemas", code=2))
    summary = source.export(folder, "--decode", "--partial", "--schema-registry", f"{source.url}/absent")
    expect("have schema ids, but the export has no schemas", summary)
    expect("avro: 300 of 300 values stay bytes", summary)


STEPS = [nearly_all_records_are_readable, the_copy_has_the_same_bytes, a_second_export_has_the_same_files, sed_replaces_a_text_by_a_longer_one,
         jq_replaces_a_field_and_keeps_all_numbers, a_mistake_names_file_line_and_field, other_records_stay_and_are_counted, ids_count_only_with_their_schemas]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    binary = software.ottla()
    with tempfile.TemporaryDirectory() as directory, registry(binary) as source:
        return tuple(run_steps(select_steps(STEPS, arguments.step), Source(Path(directory), binary, source["broker"], source["url"])))
