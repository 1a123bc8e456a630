"""Runs the process of a broker or a cluster."""

from __future__ import annotations

import json
import logging
import selectors
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO, Any

from . import _binary

START_TIMEOUT_SECONDS = 60
STOP_TIMEOUT_SECONDS = 30


@contextmanager
def run(subcommand: list[str], settings: dict[str, object], schema_registry: bool) -> Iterator[tuple[subprocess.Popen[bytes], IO[bytes], dict[str, Any]]]:
    """The value is the process, its standard error, and the JSON that it prints when it is ready."""
    # The input is closed when this process ends, so the broker does not outlive a test that is killed.
    command = [_binary.find(), *subcommand, "--port=0", "--temporary", "--json", "--stop-with-stdin",
               *(f"--override={key}={value}" for key, value in settings.items())]
    if schema_registry:
        command.append("--schema-registry")
    # A file, because a pipe that nobody reads would block the broker.
    # In its own session, the broker can still remove its data when the test's process group is killed.
    with tempfile.TemporaryFile() as errors, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors,
                                                              start_new_session=True) as process:
        try:
            if not (line := _first_line(process)):
                _stop(process)
                errors.seek(0)
                cause = f" within {START_TIMEOUT_SECONDS} s" if line is None else ""
                raise RuntimeError(f"The {'cluster' if subcommand else 'broker'} did not start{cause}:\n{errors.read().decode(errors='replace')}")
            started = json.loads(line)
            # Not warnings.warn, which would fail suites that run with -W error.
            for warning in started.get("warnings", []):
                logging.getLogger("ottla").warning(warning)
            yield process, errors, started
        finally:
            _stop(process)


def _first_line(process: subprocess.Popen[bytes]) -> bytes | None:
    """Empty if the process has ended, and None after the timeout."""
    assert process.stdout
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        return process.stdout.readline() if selector.select(START_TIMEOUT_SECONDS) else None


def _stop(process: subprocess.Popen[bytes]) -> None:
    # Closing the input is not enough: a forked child of the test may hold it open.
    process.terminate()
    try:
        process.wait(STOP_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
