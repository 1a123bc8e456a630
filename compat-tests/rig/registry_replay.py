"""Replays recorded scenarios against a schema registry. expected/registry/README.md has their format."""

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any
from urllib.parse import quote

from rig.registry import Registry, parse

ID = re.compile(r"#(i?\d+)(\.[\w.-]+)?")
Step = dict[str, Any]


def essence(value: Any, ignore: Sequence[str]) -> Any:
    """A response without timestamps and wording."""
    if isinstance(value, list):
        return [essence(item, ignore) for item in value]
    if isinstance(value, dict):
        return {key: bool(item) if key == "messages" else item for key, item in value.items() if key not in ("ts", "message", *ignore)}
    return value


class Replay:
    def __init__(self, registry: Registry) -> None:
        self.registry = registry
        self.highest_id = 0
        # The current scenario's names for ids.
        self.ids: dict[str, int] = {}

    def bind(self, name: str, number: int) -> int:
        self.ids[name] = number
        self.highest_id = max(self.highest_id, number)
        return number

    def number(self, name: str) -> int:
        return self.ids.get(name) or self.bind(name, self.highest_id + 1000)

    def is_id(self, name: str, number: Any) -> bool:
        """Within a context, different names are different ids, and new ids lie above imported ones."""
        if type(number) is not int or number < 1:
            return False
        if name in self.ids:
            return self.ids[name] == number
        peers = {other: taken for other, taken in self.ids.items() if other.partition(".")[2] == name.partition(".")[2]}
        self.bind(name, number)
        return all(number > taken if other.startswith("#i") else number != taken for other, taken in peers.items())

    def differences(self, want: Any, got: Any, where: str = "response", any_order: bool = False) -> Iterator[str]:
        if isinstance(want, str) and ID.fullmatch(want):
            if not self.is_id(want, got):
                yield f"{where}: want id {want}, got {got}; the ids are {self.ids}"
        elif isinstance(want, dict) and isinstance(got, dict):
            for key in want | got:
                yield from self.differences(want.get(key, "(missing)"), got.get(key, "(missing)"), f"{where}.{key}")
        elif isinstance(want, list) and isinstance(got, list) and len(want) == len(got):
            rest = list(got)
            for index, item in enumerate(want):
                fitting = (at for at, other in enumerate(rest) if not any(self.differences(item, other)))
                yield from self.differences(item, rest.pop(next(fitting, 0) if any_order else 0), f"{where}[{index}]")
        elif type(want) is not type(got) or want != got:
            yield f"{where}: want {json.dumps(want)}, got {json.dumps(got)}"

    def step(self, step: Step) -> Iterator[str]:
        path = ID.sub(lambda name: str(self.number(name[0])), step["path"])
        body = step.get("body")
        if isinstance(body, dict) and ID.fullmatch(str(body.get("id"))):
            body = body | {"id": self.number(body["id"])}
        status, media_type, text = self.registry.send(step["method"], path, step.get("raw") if body is None else json.dumps(body), step.get("headers"))
        if status != step["status"]:
            yield f"want status {step['status']}, got {status} {text[:200]}"
        elif "text" in step:
            yield from self.differences(step["text"], text)
        elif "answer" in step:
            yield from self.differences(step["answer"], essence(parse(text), step.get("ignore", ())), any_order=step.get("any_order", False))
        yield from self.differences(step.get("type", media_type), media_type, "media type")

    def scenario(self, steps: list[Step]) -> list[str]:
        """Returns the differences."""
        self.ids = {}
        return [f"step {index}, {step['method']} {step['path']}: {line}" for index, step in enumerate(steps) for line in self.step(step)]

    def clean_up(self, steps: list[Step]) -> None:
        """Removes the settings, subjects and contexts that a scenario has left."""
        registry = self.registry
        for path in sorted({step["path"].split("?")[0] for step in steps if step["method"] == "PUT"}, key=lambda path: (len(path), path)):
            registry.send("DELETE", path)
        # A version can go only after those that refer to it.
        while subjects := registry.require("GET", "/subjects?deleted=true"):
            if not sum(self.delete("/subjects/" + quote(subject, safe="")) for subject in subjects):
                raise RuntimeError(f"these subjects cannot be deleted: {subjects}")
        for context in set(registry.require("GET", "/contexts")) - {"."}:
            registry.send("DELETE", "/contexts/" + quote(context, safe=""))

    def delete(self, subject_path: str) -> bool:
        """Returns whether at least one version is gone."""
        def remove(path: str) -> bool:
            self.registry.send("DELETE", path)
            return self.registry.send("DELETE", path + "?permanent=true")[0] == 200

        versions = f"{subject_path}/versions"
        return remove(subject_path) or any(remove(f"{versions}/{number}") for number in self.registry.require("GET", versions + "?deleted=true"))
