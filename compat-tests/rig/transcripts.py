"""Runs the command lines in a file, and compares their exit codes, standard output and stored records with the recorded ones.

A line with `$ ` is a command for bash, and the indented lines below it are its results. The commands of a file run in order, on a new broker,
in a copy of the directory `NAME-files` beside the file. `$BROKER` and `$REGISTRY` are the broker's addresses.
To add a command, write it without results, and record them. Results that are there are never replaced."""

import difflib
import io
import os
import re
import shutil
import struct
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from rig import registry, software, wire
from rig.broker import Broker, free_ports

# Retention never runs, however slow the machine is.
SETTINGS = ["offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "log.index.size.max.bytes=4096", "log.initial.task.delay.ms=3600000"]
COMMAND = re.compile(r"(?m)^\$ (.*)\n((?:    .*\n)*)")
# Length, attributes, first timestamp and number of records.
BATCH_HEADER = struct.Struct(">8xi9xh4xq22xi")
CODECS = [None, "gzip", "snappy", "lz4", "zstd"]


def quoted(data: bytes | None) -> str:
    return "null" if data is None else repr(data)[1:]


def read_varint(stream: io.BytesIO) -> int:
    number = shift = 0
    while (byte := stream.read(1)[0]) & 0x80:
        number |= (byte & 0x7f) << shift
        shift += 7
    number |= byte << shift
    return (number >> 1) ^ -(number & 1)


def read_field(stream: io.BytesIO) -> bytes | None:
    length = read_varint(stream)
    return None if length < 0 else stream.read(length)


def describe_records(batches: bytes) -> Iterator[str]:
    """Not by `ottla consume`, in which a change could hide one of `ottla produce`."""
    while batches:
        length, attributes, first_timestamp, count = BATCH_HEADER.unpack_from(batches)
        stream = io.BytesIO(batches[BATCH_HEADER.size:])
        batches = batches[12 + length:]
        if codec := CODECS[attributes & 7]:
            yield from [f"compressed with {codec}"] * count
            continue
        for _ in range(count):
            _length, _attributes, delay, _offset = (read_varint(stream) for _ in range(4))
            parts = [quoted(read_field(stream)), quoted(read_field(stream))]
            parts += [f"{quoted(read_field(stream))}={quoted(read_field(stream))}" for _ in range(read_varint(stream))]
            timestamp = first_timestamp + delay
            is_now = abs(timestamp / 1000 - time.time()) < 600
            yield " ".join(parts if is_now else [*parts, f"at {timestamp}"])


class WatchedBroker(Broker):
    """Has a schema registry, and tells what was stored."""

    def __init__(self, directory: Path, binary: Path, ports: list[int]) -> None:
        self.registry_port = ports[2]
        super().__init__(directory, binary=binary, ports=ports[:2], settings=[*SETTINGS, registry.listener(self.registry_port)])
        self.seen_bytes: dict[str, int] = {}

    def changes(self) -> Iterator[str]:
        """Since the last call, without internal topics."""
        leaders = wire.leaders(wire.Connection(self.address).call(wire.metadata()))
        names = sorted(f"{topic}-{partition}" for topic, partition in leaders if not topic.startswith("_"))
        for name in sorted(self.seen_bytes.keys() - names):
            del self.seen_bytes[name]
            yield f"deleted {name}"
        for name in names:
            if name not in self.seen_bytes:
                yield f"created {name}"
            log = b"".join(file.read_bytes() for file in sorted((self.data / name).glob("*.log")))
            yield from (f"stored {name} {record}" for record in describe_records(log[self.seen_bytes.get(name, 0):]))
            self.seen_bytes[name] = len(log)


class Shell:
    def __init__(self, directory: Path, files: Path, broker: WatchedBroker) -> None:
        self.broker = broker
        self.directory = shutil.copytree(files, directory / "files")
        for name in ["ottla", *(f"kafka-{tool}{end}" for tool in software.sh([broker.binary, "tools"]).split() for end in ("", ".sh"))]:
            (directory / name).symlink_to(broker.binary)
        registry.Registry(broker.registry_port).wait_until_ready()
        self.variables = {"PATH": f"{directory}:{os.environ['PATH']}", "TZ": "UTC", "LC_ALL": "C", "BROKER": broker.address,
                          "REGISTRY": f"http://127.0.0.1:{broker.registry_port}"}
        self.variables |= {"OTTLA_BOOTSTRAP_SERVER": self.variables["BROKER"], "OTTLA_SCHEMA_REGISTRY": self.variables["REGISTRY"]}

    def run(self, command: str) -> tuple[str, str]:
        """The results, and the standard error, which is not promised."""
        done = subprocess.run(["bash", "-c", command], cwd=self.directory, env=self.variables, input=b"", capture_output=True, timeout=120, check=False)
        output = re.sub(rb"127\.0\.0\.1:\d+", b"ADDRESS", done.stdout)
        output = re.sub(rb'(TopicId: |"id": ?")[\w-]{22}', rb"\1ID", output)
        lines = [f"exit {done.returncode}", *(f"out {quoted(line)}" for line in io.BytesIO(output))]
        lines += self.broker.changes()
        return "".join(f"    {line}\n" for line in lines), done.stderr.decode(errors="replace")


def differences(file: Path, binary: Path, records: bool, programs: Path | None = None) -> list[str]:
    """With `records`, commands without results get those of this run. The directory `programs` comes first in the path."""
    text = file.read_text(encoding="utf-8")
    found = []

    def compare(match: re.Match[str]) -> str:
        command, expected = match.groups()
        results, errors = shell.run(command)
        if records and not expected:
            return match[0] + results
        if results != expected:
            changed = [line for line in difflib.ndiff(expected.splitlines(), results.splitlines()) if line[0] in "+-"]
            found.extend([f"{file.name}: $ {command}", *changed, *(f"      error {line}" for line in errors.splitlines()[:3])])
        return match[0]

    with tempfile.TemporaryDirectory() as directory, WatchedBroker(Path(directory, "broker"), binary, free_ports(3)) as broker:
        broker.format().start()
        shell = Shell(Path(directory), file.with_name(f"{file.stem}-files"), broker)
        if programs:
            shell.variables["PATH"] = f"{programs.resolve()}:{shell.variables['PATH']}"
        completed = COMMAND.sub(compare, text)
    if records:
        file.write_text(completed, encoding="utf-8")
    return found
