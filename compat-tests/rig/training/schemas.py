"""The messages of rig/messages.py from Ottla's own schemas, since the training cannot download Kafka's jars."""

import functools
import re
from typing import Any

from codec.definitions import of_ours
from rig.messages import Message

Definition = dict[str, Any]


def field(line: str, nested: list[Any]) -> Definition:
    """A line of crates/protocol/schemas/NOTATION.md as Kafka's JSON has it."""
    head, _, attributes = line.partition("(")
    name, kind = head.split()
    result: Definition = {"name": name, "type": kind, "versions": "0+", "fields": [field(*each) for each in nested]}
    for attribute in attributes.rstrip(")").split(", "):
        if re.match(r"v\d", attribute):
            result["versions"] = attribute[1:]
        elif attribute.startswith("null"):
            result["nullableVersions"] = attribute.partition(":")[2] or "0+"
        elif attribute.startswith("tag "):
            result["tag"] = int(attribute.removeprefix("tag "))
        elif attribute.startswith("= "):
            result["default"] = attribute.removeprefix("= ")
        elif attribute == "flex:none":
            result["flexibleVersions"] = "none"
    if "tag" in result:
        result["taggedVersions"] = result["versions"]
    return result


@functools.cache
def definitions() -> dict[str, Definition]:
    return {
        name: {
            "apiKey": int(words[words.index("key") + 1]) if "key" in words else None,
            "flexibleVersions": words[words.index("flex") + 1],
            "fields": [field(*each) for each in fields],
            "commonStructs": [{"name": struct, "fields": [field(*each) for each in inner]} for struct, inner in structs.items()],
        } for name, (words, fields, structs) in of_ours().items()}


class ReusedMessage(Message):
    """Selects the fields of each struct once, which otherwise takes most of the training's time."""

    def __init__(self, definition: Definition, version: int) -> None:
        super().__init__(definition, version)
        self.selected: dict[int, Any] = {}

    def present(self, fields: list[Definition]) -> Any:
        if id(fields) not in self.selected:
            self.selected[id(fields)] = super().present(fields)
        return self.selected[id(fields)]


@functools.cache
def message(name: str, version: int) -> Message:
    return ReusedMessage(definitions()[name], version)


class OwnMessages:
    """Stands in for `Messages`."""

    def __init__(self) -> None:
        self.definitions = definitions()

    def request(self, api: str, version: int) -> Message:
        return message(f"{api}Request", version)

    def response(self, api: str, version: int) -> Message:
        return message(f"{api}Response", version)
