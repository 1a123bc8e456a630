"""Runs the process of a broker or a cluster."""

import json
import logging
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from threading import Thread
from typing import IO, Any

from . import _binary, _log

START_TIMEOUT_SECONDS = 60
STOP_TIMEOUT_SECONDS = 30

if sys.platform == "win32":
    # A console of its own, without a window. Ctrl-C reaches all processes of a console, and would stop the broker before the test's teardown.
    _CREATION_FLAGS = subprocess.CREATE_NO_WINDOW
else:
    _CREATION_FLAGS = 0


@contextmanager
def run(subcommand: list[str], settings: dict[str, object], schema_registry: bool, port: int = 0,
        flags: Sequence[str] = ()) -> Iterator[tuple[subprocess.Popen[bytes], IO[bytes], dict[str, Any]]]:
    """The value is the process, its standard error, and the JSON that it prints when it is ready."""
    # The input is closed when this process ends, so the broker does not outlive a test that is killed.
    command = [_binary.find(), *subcommand, *flags, "--port=0", "--temporary", "--json", "--stop-with-stdin",
               *(f"--override={key}={value}" for key, value in settings.items())]
    if schema_registry:
        command.append("--schema-registry")
    if port:
        command.append(f"--localhost-port={port}")
    # A file, because a pipe that nobody reads would block the broker.
    # In its own session, the broker can still remove its data when the test's process group is killed.
    with _log.create() as (output, errors), subprocess.Popen(command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=output,
                                                             start_new_session=True, creationflags=_CREATION_FLAGS) as process:
        started: dict[str, Any] = {}
        try:
            if not (line := _first_line(process)):
                _stop(process)
                cause = f" within {START_TIMEOUT_SECONDS} s" if line is None else ""
                raise RuntimeError(f"The {'cluster' if subcommand else 'broker'} did not start{cause}:\n{_log.read(errors, 0)}")
            started = json.loads(line)
            # Not warnings.warn, which would fail suites that run with -W error.
            for warning in started.get("warnings", []):
                logging.getLogger("ottla").warning(warning)
            yield process, errors, started
        finally:
            _stop(process)
            # A broker that was killed could not remove its data.
            if process.returncode != 0 and (directory := started.get("temporary_directory")):
                shutil.rmtree(directory, ignore_errors=True)


def _first_line(process: subprocess.Popen[bytes]) -> bytes | None:
    """Empty if the process has ended, and None after the timeout."""
    stdout = process.stdout
    assert stdout
    lines: list[bytes] = []

    def read() -> None:
        with suppress(OSError, ValueError):  # After the timeout, the pipe is closed.
            lines.append(stdout.readline())

    # On a thread, because Windows cannot wait for a pipe with a timeout.
    reader = Thread(target=read, name="ottla-start", daemon=True)
    reader.start()
    reader.join(START_TIMEOUT_SECONDS)
    return lines[0] if lines else None


def _stop(process: subprocess.Popen[bytes]) -> None:
    if sys.platform == "win32":
        # There, `terminate` leaves a process no time to remove its data.
        assert process.stdin
        process.stdin.close()
    else:
        # Closing the input is not enough: a forked child of the test may hold it open.
        process.terminate()
    try:
        process.wait(STOP_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
