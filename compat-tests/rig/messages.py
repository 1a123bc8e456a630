"""Kafka's messages as dicts, written and read as the definitions inside its jars say.

Every API and version that a release has can be called by its field names, without a client between. Fields that are left out
have their defaults; fields that a version lacks are not sent."""

import struct
import uuid

from codec.definitions import NEVER, of_kafka, versions
from rig import wire

NUMBERS = {"int8": "b", "int16": "h", "uint16": "H", "int32": "i", "uint32": "I", "int64": "q", "float64": "d", "bool": "?"}
API_VERSIONS = "ApiVersions"


class Message:
    """One message in one version."""

    def __init__(self, definition, version):
        self.key, self.version = definition["apiKey"], version
        self.flexible = version in versions(definition["flexibleVersions"])
        self.fields = definition["fields"]
        self.structs = {struct["name"]: struct["fields"] for struct in definition.get("commonStructs", [])}

    def inner(self, field):
        """The fields of a struct or of the elements of an array; none for other types."""
        return field.get("fields") or self.structs.get(field["type"].removeprefix("[]"), [])

    def present(self, fields):
        """The fields that this version has, first those that have no tag."""
        tagged = [field for field in fields if self.flexible and self.version in versions(field.get("taggedVersions"), NEVER)]
        plain = [field for field in fields if field not in tagged and self.version in versions(field.get("versions"), NEVER)]
        return plain, tagged

    def is_nullable(self, field):
        return self.version in versions(field.get("nullableVersions"), NEVER)

    def _is_compact(self, field):
        return self.flexible and self.version in versions(field.get("flexibleVersions"))

    def write(self, values):
        return self._write_fields(self.fields, values)

    def _write_fields(self, fields, values):
        plain, tagged = self.present(fields)
        out = b"".join(self._write_value(field, values[field["name"]] if field["name"] in values else default(field)) for field in plain)
        if self.flexible:
            given = sorted((field["tag"], self._write_value(field, values[field["name"]])) for field in tagged if field["name"] in values)
            out += unsigned(len(given)) + b"".join(unsigned(tag) + unsigned(len(value)) + value for tag, value in given)
        return out

    def _write_value(self, field, value):
        kind = field["type"]
        if kind in NUMBERS:
            return struct.pack(">" + NUMBERS[kind], value)
        if kind == "uuid":
            return value.bytes
        if kind[0].isupper():
            mark = b"" if not self.is_nullable(field) else b"\xff" if value is None else b"\1"
            return mark + (b"" if value is None else self._write_fields(self.inner(field), value))
        length = "h" if kind == "string" else "i"
        if value is None:
            return unsigned(0) if self._is_compact(field) else struct.pack(">" + length, -1)
        if kind.startswith("[]"):
            item = element(field)
            body = b"".join(self._write_value(item, each) for each in value)
        else:
            body = value = value.encode() if kind == "string" else value
        return (unsigned(len(value) + 1) if self._is_compact(field) else struct.pack(">" + length, len(value))) + body

    def read(self, data):
        source = Source(data)
        values = self._read_fields(self.fields, source)
        if source.left():
            raise ValueError(f"{source.left()} bytes follow the answer")
        return values

    def _read_fields(self, fields, source):
        plain, tagged = self.present(fields)
        values = {field["name"]: self._read_value(field, source) for field in plain}
        if self.flexible:
            for _ in range(source.unsigned()):
                tag, size = source.unsigned(), source.unsigned()
                value = Source(source.take(size))
                values.update({field["name"]: self._read_value(field, value) for field in tagged if field["tag"] == tag})
        return values

    def _read_value(self, field, source):
        kind = field["type"]
        if kind in NUMBERS:
            return source.number(NUMBERS[kind])
        if kind == "uuid":
            return uuid.UUID(bytes=source.take(16))
        if kind[0].isupper():
            is_null = self.is_nullable(field) and source.number("b") < 0
            return None if is_null else self._read_fields(self.inner(field), source)
        size = source.unsigned() - 1 if self._is_compact(field) else source.number("h" if kind == "string" else "i")
        if size < 0:
            return None
        if kind.startswith("[]"):
            item = element(field)
            return [self._read_value(item, source) for _ in range(size)]
        return source.take(size).decode() if kind == "string" else source.take(size)


class Source:
    """Bytes that are taken from the front."""

    def __init__(self, data):
        self.data, self.at = data, 0

    def left(self):
        return len(self.data) - self.at

    def take(self, size):
        if size > self.left():
            raise ValueError("the answer ends in the middle of a field")
        self.at += size
        return self.data[self.at - size:self.at]

    def number(self, code):
        return struct.unpack(">" + code, self.take(struct.calcsize(code)))[0]

    def unsigned(self):
        value = shift = 0
        while True:
            byte = self.take(1)[0]
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value


def element(array):
    """The elements of an array as a field; they are never null."""
    return {**array, "type": array["type"][2:], "nullableVersions": "none"}


def unsigned(value):
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes([*out, value])


def default(field):
    """What a field has when nobody sets it."""
    kind, value = field["type"], field.get("default")
    if value == "null":
        return None
    if kind == "bool":
        return str(value).lower() == "true"
    if kind == "float64":
        return float(value or 0)
    if kind in NUMBERS:
        return int(str(value or 0), 0)
    return {"string": value or "", "uuid": uuid.UUID(int=0), "bytes": b""}.get(kind, [] if kind.startswith("[]") else {})


class Messages:
    """The requests and responses of a release, and its records of transactions, from its jars."""

    def __init__(self, folder):
        self.definitions = of_kafka(jar for name in ("clients", "transaction-coordinator") for jar in folder.glob(f"kafka-{name}-*.jar"))

    def request(self, api, version):
        return Message(self.definitions[api + "Request"], version)

    def response(self, api, version):
        return Message(self.definitions[api + "Response"], version)

    def transaction(self, transactional_id, values):
        """A batch for `__transaction_state` with the state of a transactional id. `values` are the fields of TransactionLogValue."""
        key = struct.pack(">h", 0) + Message(self.definitions["TransactionLogKey"], 0).write({"TransactionalId": transactional_id})
        return wire.batch([struct.pack(">h", 1) + Message(self.definitions["TransactionLogValue"], 1).write(values)], key)


class Client:
    """A connection that calls APIs by name."""

    def __init__(self, messages, address, name="client", timeout=30, login=None):
        self.messages, self.name = messages, name
        self.connection = wire.Connection(address, timeout=timeout, login=login)

    def frame(self, api, version, values):
        request = self.messages.request(api, version)
        # The header of a flexible request has tagged fields: none.
        body = (b"\0" if request.flexible else b"") + request.write(values)
        return wire.frame(request.key, version, body, client=self.name)

    def send(self, api, version, values):
        self.connection.send(self.frame(api, version, values))

    def receive(self, api, version):
        answer, response = self.connection.read(), self.messages.response(api, version)
        # So has that of a flexible response, save that of ApiVersions, which old clients must read.
        return response.read(answer[1:] if response.flexible and api != API_VERSIONS else answer)

    def call(self, api, version, **values):
        self.send(api, version, values)
        return self.receive(api, version)

    def close(self):
        self.connection.close()
