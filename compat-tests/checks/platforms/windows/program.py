"""ottla.exe as a user has it, for the time of one step."""

import contextlib
import json
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rig import wine
from rig.steps import require, until
from rig.values import same

SECONDS = 120
CONFLUENT = "confluent-kafka==2.16.2"
CLEAN_SHUTDOWN = ".kafka_cleanshutdown"
# Errors of the system count at any level, except those of sockets, from 10000 on: clients may hang up.
ERROR = re.compile(r"\] (ERROR|FATAL) |panicked|\(os error \d{1,4}\)")
# The file or its folder is not found, as on Linux.
DELETED_DURING_COMPACTION = re.compile(r"INFO Compaction of log \S+ was cancelled: .*\(os error [23]\)")


@dataclass
class Server:
    process: subprocess.Popen
    # What --json prints.
    status: dict[str, Any]
    log: Path

    @property
    def address(self) -> str:
        return self.status["bootstrap_servers"]

    def wait_for_clean_end(self) -> None:
        code = self.process.wait(SECONDS)
        require(code == 0, f"exit code {code}\n{self.log.read_text()[-2000:]}")
        require_no_errors(self.log)

    def close_input(self) -> None:
        self.process.stdin.close()
        self.wait_for_clean_end()


@dataclass
class Program:
    exe: Path
    launcher: Path
    # The working directory, on drive C.
    directory: Path

    def run(self, *arguments: str, text: str = "", code: int = 0) -> str:
        """The output of a command that must end with `code`; after a failure also its errors. Line endings stay as they are."""
        done = subprocess.run([self.launcher, *arguments], cwd=self.directory, input=text.encode(), capture_output=True, timeout=SECONDS, check=False)
        printed = (done.stdout + done.stderr).decode(errors="replace")
        require(done.returncode == code, f"{' '.join(arguments)} ended with {done.returncode}, not {code}\n{printed[-2000:]}")
        return printed if code else done.stdout.decode()

    @contextlib.contextmanager
    def serving(self, *arguments: str) -> Iterator[Server]:
        files = Path(tempfile.mkdtemp(dir=self.directory))
        status = files / "status.json"
        log = files / "broker.log"
        command = [self.launcher, "--json", "--stop-with-stdin", *arguments]
        with (open(status, "wb") as output, open(log, "wb") as errors,
              subprocess.Popen(command, cwd=self.directory, stdin=subprocess.PIPE, stdout=output, stderr=errors) as process):
            try:
                until("the broker starts", lambda: b"\n" in status.read_bytes() or process.poll() is not None, SECONDS)
                require(process.poll() is None, f"the broker ended with {process.returncode}\n{log.read_text()[-2000:]}")
                yield Server(process, json.loads(status.read_bytes()), log)
            finally:
                process.kill()

    def round_trip(self, server: Server, topic: str) -> None:
        self.run("produce", topic, "-b", server.address, text="book\n")
        self.require_records(server, topic, "book\n")

    def require_records(self, server: Server, topic: str, expected: str) -> None:
        found = self.run("consume", topic, "-b", server.address, "--stop-at-end")
        same(found, expected, topic)


@contextlib.contextmanager
def installed(binary: Path) -> Iterator[Program]:
    """Nothing can be downloaded within the block."""
    with wine.running(), tempfile.TemporaryDirectory(dir=wine.drive_c()) as name:
        directory = Path(name)
        # Alone in its folder, where it cannot find a library of the build.
        exe = directory / "Program Files/ottla.exe"
        exe.parent.mkdir()
        shutil.copy(binary, exe)
        yield Program(exe, wine.launcher(exe, directory), directory)


def require_no_errors(log: Path) -> None:
    errors = [line for line in log.read_text().splitlines() if ERROR.search(line) and not DELETED_DURING_COMPACTION.search(line)]
    require(not errors, "\n".join([f"the log has {len(errors)} errors:", *errors[:10]]))
