"""A record as the broker returns it to a test."""

import base64
import dataclasses
import json
from typing import Any


@dataclasses.dataclass(frozen=True)
class TopicRecord:
    """A record of a topic. `key` and `value` are text, which is JSON if they have a schema. `key_bytes` and `value_bytes` are as stored.

    `decode_error` says why the registry could not decode a key or value that names a schema."""

    partition: int
    offset: int
    timestamp_ms: int
    key: str | None
    value: str | None
    headers: list[tuple[str, str | None]]
    key_bytes: bytes | None = dataclasses.field(repr=False)
    value_bytes: bytes | None = dataclasses.field(repr=False)
    decode_error: str | None

    def json(self) -> Any:
        """Parses the value as JSON. A tombstone gives None."""
        if self.value is None:
            return None
        try:
            return json.loads(self.value)
        except ValueError as error:
            raise ValueError(f"The value is not JSON: {self}") from error


def parse_record(fields: dict[str, Any]) -> TopicRecord:
    key_bytes, value_bytes = (None if fields[name] is None else base64.b64decode(fields[name]) for name in ("key_bytes", "value_bytes"))
    headers = [(header["key"], header["value"]) for header in fields["headers"]]
    return TopicRecord(fields["partition"], fields["offset"], fields["timestamp_ms"], fields["key"], fields["value"], headers, key_bytes, value_bytes,
                       fields["decode_error"])
