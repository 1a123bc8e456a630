"""Looks after a seed folder as a team does: masks its records, exports again, and finds links and leftovers in it.

The recipes are read from the manual, so its own commands are run."""

import argparse
import base64
import contextlib
import json
import re
import shlex
import tempfile
from pathlib import Path
from typing import Any

from checks.development.week import running
from checks.protocol.applications import STREAMS
from rig import add_option, software
from rig.seeds import contents, serving, tool, write_folder
from rig.steps import expect, refute, require, run_steps, select_steps, total, until
from rig.values import same

GUIDE = software.HERE.parent / "docs/develop/export-a-seed.md"
REFERENCE = software.HERE.parent / "docs/reference/seeds.md"
LOOKUPS = software.java("Lookups.java", *STREAMS, software.NO_LOGGING)
USER = {"type": "record", "name": "User", "fields": [{"name": "email", "type": "string"}, {"name": "tags", "type": {"type": "array", "items": "string"}}]}
# The schema id 1, and what avro.Marshal of github.com/hamba/avro/v2 2.31.0 writes for {"email": "zoe@corp.example", "tags": ["new"]}.
FROM_GO = "\0\0\0\0\x01 zoe@corp.example\x01\x08\x06new\0"
PLAIN = ['{"id": 9007199254740993, "name": "Zoë", "email": "zoe@corp.example"}', '{"to":[{"email":"a\\"b@corp.example"},{"email":"c@corp.example"}],"n":1.0}',
         '{"email": null}', "no JSON", None]
USERS = {"topics.txt": "users:1\nplain:1\n", "schemas/users-value.avsc": json.dumps(USER),
         "records/users.jsonl": "".join(json.dumps({"value": it}) + "\n" for it in ({"email": "ann@corp.example", "tags": []}, FROM_GO, None)),
         "records/plain.jsonl": "".join(json.dumps({"value": it}) + "\n" for it in PLAIN)}
UNDOES = "undo your edits"


def recipe(page: Path, pattern: str) -> str:
    found = re.search(pattern, page.read_text())
    if not found:
        raise RuntimeError(f"{page.name} has no recipe that matches {pattern!r}")
    return found[1]


def export(binary: Path, node: dict[str, Any], folder: Path, *options: str, code: int = 0) -> str:
    registry = ["--schema-registry", node["schema_registry"]] if node["schema_registry"] else []
    return tool(binary, "export", folder, "-b", node["bootstrap_servers"], *registry, *options, code=code).stderr


def values(binary: Path, node: dict[str, Any], topic: str) -> list[Any]:
    lines = tool(binary, "consume", topic, "-b", node["bootstrap_servers"], "--stop-at-end", "--json").stdout.splitlines()
    return [json.loads(line)["value"] for line in lines]


def avro_from_go_is_decoded_and_seeds_the_same_bytes(directory: Path, binary: Path) -> None:
    with serving([binary, "--temporary", "--seed", write_folder(directory / "source", USERS)], directory / "log") as source:
        expect("2 decoded, 0 left as bytes", export(binary, source, directory / "kafka", "--all-records", "--decode"))
    with serving([binary, "--temporary", "--seed", directory / "kafka"], directory / "log") as copy:
        same(values(binary, copy, "users")[1], FROM_GO, "the record from Go")


def the_masking_recipe_covers_keys_headers_and_values(directory: Path, binary: Path) -> None:
    def nested(text: str) -> str:
        return json.dumps({"inner": json.dumps({"note": text})})

    address = b"\xff\x10dan@corp.example"
    others = [{"key": "zoe@corp.example", "headers": {"from": "Zoë <zoe@corp.example>"}, "value": nested("to\nzoë@почта.рф ?e=zoe%40corp.example")},
              {"value": "binary", "headers": {"from": {"base64": base64.b64encode(address).decode()}}}]
    folder = USERS | {"topics.txt": USERS["topics.txt"] + "z:3\n", "records/z.jsonl": "".join(json.dumps(it) + "\n" for it in others)}
    with serving([binary, "--temporary", "--seed", write_folder(directory / "source", folder)], directory / "log") as source:
        export(binary, source, directory / "kafka", "--all-records", "--decode")
    script = recipe(GUIDE, r"```python\n([^`]*)```")
    expect("left out offset", tool("sh", "-ec", 'cd "$0"; python3 -c "$1"', directory, script).stdout)
    with serving([binary, "--temporary", "--seed", directory / "kafka"], directory / "log") as copy:
        avro = ["\0\0\0\0\x01\"user4@example.com\0", FROM_GO.replace(" zoe@corp.example", '"user1@example.com'), None]
        same(values(binary, copy, "users"), avro, "the Avro records")
        aliases = {"zoe": "user1", "b": "user2", "c": "user3"}
        masked = [it and re.sub(r"(\w+)@corp\.example", lambda match: f"{aliases[match[1]]}@example.com", it) for it in PLAIN]
        same(values(binary, copy, "plain"), masked, "the plain records")
        shown = tool(binary, "consume", "z", "-b", copy["bootstrap_servers"], "--stop-at-end", "--format", "%k %h %s").stdout
        same(shown, "user1@example.com from=Zoë <user1@example.com> " + nested("to\nuser5@example.com ?e=user1%40example.com"), "the key, header and value")


def an_export_undoes_edits_only_on_request(directory: Path, binary: Path) -> None:
    folder = directory / "kafka"
    with serving([binary, "--temporary", "--seed", write_folder(directory / "source", USERS)], directory / "log") as source:
        export(binary, source, folder, "--all-records", "--decode")
        exported = contents(folder)
        for name, data in exported.items():
            (folder / name).write_bytes(data.replace(b"\n", b"\r\n"))
        refute(UNDOES, export(binary, source, folder, "--again"))
        tool("sed", "-i.bak", "s/corp.example/example.com/", folder / "records/users.jsonl")
        expect(rf"{UNDOES} to records/users\.jsonl\. ", export(binary, source, folder, "--again", code=1))
        export(binary, source, folder, "--again", "--discard-edits")
        require(exported.items() <= contents(folder).items(), "the files were not replaced")
        refute(UNDOES, export(binary, source, folder, "--again"))


def a_broken_link_stops_a_reload_and_keeps_the_data(directory: Path, binary: Path) -> None:
    folder = write_folder(directory / "kafka", USERS)
    start = [binary, "--data-dir", directory / "data", "--seed", folder]
    with serving(start, directory / "log") as node:
        tool(binary, "topics", "create", "local", "-b", node["bootstrap_servers"])
    for name in ("schemas", "records", "subjects.jsonl", "offsets.csv", "offset-metadata.jsonl", "schemas/users-value.avsc", "records/users.jsonl"):
        link, aside = folder / name, directory / "aside"
        if link.exists():
            link.rename(aside)
        link.symlink_to(directory / "not-mounted")
        with contextlib.suppress(RuntimeError), serving([*start, "--reseed"], directory / "log"):
            pass
        expect(f"ERROR .*{name}: it is a link to .*not-mounted", (directory / "log").read_text())
        link.unlink()
        if aside.exists():
            aside.rename(link)
    # A link that the loader does not read is no error.
    (folder / "latest").symlink_to(directory / "not-mounted")
    with serving([*start, "--reseed"], directory / "log") as node:
        expect("local", tool(binary, "topics", "list", "-b", node["bootstrap_servers"]).stdout)


def the_streams_recipe_keeps_the_tables_of_joins(directory: Path, binary: Path) -> None:
    def order(node: dict[str, Any], count: int) -> None:
        """Orders for the first customer, who is not among the last 1,000."""
        address = node["bootstrap_servers"]
        tool(binary, "produce", "orders", "-b", address, "--json", "--input", directory / "order.jsonl")
        with running(*LOOKUPS(), address, tempfile.mkdtemp(dir=directory)):
            until("the application has counted", lambda: len(totals(address)) >= count, 300, 1)
        same(totals(address), [f"Oslo {it + 1}" for it in range(count)], "the totals")

    def totals(address: str) -> list[str]:
        return tool("kcat", "-Ceq", "-b", address, "-t", "totals", "-f", "%k %s\n").stdout.splitlines()

    software.need("kcat")
    customers = "".join(f'{{"key": "customer-{it}", "value": "Oslo"}}\n' for it in range(1500))
    write_folder(directory, {"source/topics.txt": "customers:1\norders:1\ntotals:1\n", "source/records/customers.jsonl": customers,
                             "order.jsonl": '{"key": "order", "value": "customer-0"}\n'})
    with serving([binary, "--dev", "--temporary", "--seed", directory / "source"], directory / "log") as source:
        order(source, 1)
        export(binary, source, directory / "kafka", *shlex.split(recipe(REFERENCE, r"`(--last 1000 --group shop [^`]*)`")))
    with serving([binary, "--dev", "--temporary", "--seed", directory / "kafka"], directory / "log") as copy:
        order(copy, 2)


STEPS = [avro_from_go_is_decoded_and_seeds_the_same_bytes, the_masking_recipe_covers_keys_headers_and_values, an_export_undoes_edits_only_on_request,
         a_broken_link_stops_a_reload_and_keeps_the_data, the_streams_recipe_keeps_the_tables_of_joins]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    counts = []
    for step in select_steps(STEPS, arguments.step):
        with tempfile.TemporaryDirectory() as directory:
            counts.append(run_steps([step], Path(directory), software.ottla()))
    return tuple(total(counts))
