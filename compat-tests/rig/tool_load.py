"""Ottla's own producer and consumer as clients of a cluster with faults."""

import contextlib
import subprocess
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any

from rig import software
from rig.steps import until

TOPIC = "tools"
KEYS = 12
# Lines are written in so many portions a second.
PORTIONS = 20
MEMBER = ["--group", TOPIC, "--command-property", "session.timeout.ms=6000", "--command-property", "auto.commit.interval.ms=500",
          "--command-property", "partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor"]
READERS = {"alone": [], "member-1": MEMBER, "member-2": MEMBER}


class ToolLoad:
    """A console producer writes numbers. A console consumer must print each once and in the order of its key, and a group each at least once."""

    def __init__(self, binary: Path, address: str, directory: str, per_second: int, properties: Path | None = None) -> None:
        self.directory, self.written, self.ending = Path(directory), 0, threading.Event()
        common = ["--bootstrap-server", address, "--topic", TOPIC, *(["--command-config", str(properties)] if properties else [])]
        software.sh([binary, "topics", *common, "--create", "--partitions", "6"])
        self.producer = self._start("producer", [binary, "console-producer", *common, "--reader-property", "parse.key=true"], subprocess.PIPE)
        self.readers = [self._start(name, [binary, "console-consumer", *common, "--from-beginning", *flags], subprocess.DEVNULL)
                        for name, flags in READERS.items()]
        self.thread = threading.Thread(target=self._write, args=[per_second // PORTIONS], daemon=True)
        self.thread.start()

    def _start(self, name: str, command: list[Any], stdin: int) -> subprocess.Popen[bytes]:
        with open(self.directory / f"{name}.out", "wb") as out, open(self.directory / f"{name}.err", "wb") as err:
            return subprocess.Popen(command, stdin=stdin, stdout=out, stderr=err)

    def _write(self, portion: int) -> None:
        assert self.producer.stdin
        # If the producer has ended, its exit code tells.
        with contextlib.suppress(BrokenPipeError), self.producer.stdin as lines:
            while not self.ending.is_set():
                lines.write("".join(f"{number % KEYS}\t{number}\n" for number in range(self.written, self.written + portion)).encode())
                lines.flush()
                self.written += portion
                time.sleep(1 / PORTIONS)

    def _read(self, *names: str) -> list[int]:
        return [int(line) for name in names for line in (self.directory / f"{name}.out").read_text().split("\n")[:-1]]

    def finish(self) -> bool:
        """Ends all; returns whether nothing was lost."""
        self.ending.set()
        self.thread.join()
        codes = [self.producer.wait(600)]
        wanted = set(range(self.written))
        with contextlib.suppress(RuntimeError):
            until("all numbers", lambda: wanted <= set(self._read("alone")) and wanted <= set(self._read("member-1", "member-2")))
        for reader in self.readers:
            reader.terminate()
        codes += [reader.wait(60) for reader in self.readers]
        alone, group = self._read("alone"), self._read("member-1", "member-2")
        by_key = [[number for number in alone if number % KEYS == key] for key in range(KEYS)]
        faults = {"lost": len(wanted - set(alone)), "doubled": sum(count > 1 for count in Counter(alone).values()),
                  "keys out of order": sum(numbers != sorted(numbers) for numbers in by_key), "missed by the group": len(wanted - set(group))}
        print(f"tools: {self.written} lines, {faults}, read again by the group: {len(group) - len(set(group))}, exit codes {codes}", flush=True)
        return bool(wanted) and not any([*faults.values(), *codes])

    def kill(self) -> None:
        self.ending.set()
        for process in [self.producer, *self.readers]:
            process.kill()
