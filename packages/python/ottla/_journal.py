"""What a broker saw during a test: its hints, its refusals, the warnings in its log, and its death."""

from __future__ import annotations

import logging
import os
import re
import subprocess
import time
from collections import Counter
from contextlib import suppress
from typing import IO, Any

from .faults import FaultError, Faults, Hint, _parse

MAX_LINES = 50
LAST_LINES = 5
TIMEOUT_SECONDS = 2
# The sockets of a process close a moment before it has an exit status.
EXIT_SECONDS = 0.1

# Each broker of a test warns that failures on demand are on.
_WARNINGS = re.compile(r"^\[.{23}\] (?:WARN|ERROR) (?!Failures on demand are on).*|^thread .* panicked at .*(?:\n[^[\n].*)*", re.MULTILINE)
_EXPLANATIONS = re.compile(r"^\[.{23}\] INFO .* \((?:hints|refusals)\)$", re.MULTILINE)
_ENDED_NODES = re.compile(r"^node \d+ has ended \(.*\)(?=;)", re.MULTILINE)

# The journals of running brokers, and of those that the current test has stopped. None unless pytest shows the reports.
watched: list[Journal] | None = None


class Journal:
    """Reports on a window of time, which begins with the broker or with `advance`. Leave it as a context manager before the broker stops."""

    def __init__(self, process: subprocess.Popen[bytes], stderr: IO[bytes], started: dict[str, Any], routes: dict[int, Faults]) -> None:
        self.title = f"Ottla at {started['bootstrap_servers']}"
        self.final_report: str | None = None
        self._process, self._stderr, self._routes = process, stderr, routes
        # Opened now, because the files go with the cluster. A single broker logs to its standard error.
        self._logs: dict[int, IO[bytes]] = {node["id"]: open(node["log"], "rb") if node["log"] else stderr for node in started["nodes"]}  # noqa: SIM115
        self._since_ms = 0
        self._offsets = dict.fromkeys([stderr, *self._logs.values()], 0)

    def __enter__(self) -> None:
        if watched is not None:
            watched.append(self)

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        # A test can still fail after its block. The log has to do for that, so that a passing test never waits for a paused node.
        self.final_report = self.report(ask=error is not None) if error is not None or watched is not None else ""
        for log in self._offsets.keys() - {self._stderr}:
            log.close()
        if error is not None and self.final_report and self not in (watched or ()):
            note = f"{self.title}:\n{self.final_report}"
            try:
                error.add_note(note)
            except AttributeError:  # Before Python 3.11, or a frozen exception.
                logging.getLogger("ottla").warning(note)

    def advance(self) -> None:
        self._since_ms = time.time_ns() // 1_000_000
        self._offsets = {log: os.fstat(log.fileno()).st_size for log in self._offsets}

    def hints(self) -> list[Hint]:
        responses, errors = self._ask()
        if not responses:
            raise errors[0] if errors else FaultError("The broker has no HTTP listener")
        hints = {hint["text"]: _parse(Hint, hint) for response in responses.values() for hint in response["hints"]}
        return sorted(hints.values(), key=lambda hint: hint.time_ms)

    def report(self, ask: bool = True) -> str:
        """Empty if there is nothing to say. It never raises, which would hide the test's own failure."""
        if self.final_report is not None:
            return self.final_report
        try:
            lines = list(dict.fromkeys(self._lines(ask)))
        except Exception as error:  # noqa: BLE001
            return f"No report: {error!r}"
        return "\n".join(lines if len(lines) <= MAX_LINES else [*lines[:MAX_LINES], f"... and {len(lines) - MAX_LINES} more lines"])

    def _lines(self, ask: bool) -> list[str]:
        responses, errors = self._ask() if ask else ({}, [])
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(EXIT_SECONDS if errors else 0)
        lines = _ENDED_NODES.findall(_read(self._stderr, self._offsets[self._stderr]))
        if (code := self._process.returncode) is not None:
            status = f"signal {-code}" if code < 0 else f"exit status {code}"
            lines += [f"The broker has died ({status}). Its last lines:", *_read(self._stderr, 0).splitlines()[-LAST_LINES:]]
        lines += [f"Hint: {hint['text']}" for response in responses.values() for hint in response["hints"]]
        counts: Counter[str] = Counter()
        for refusal in (refusal for response in responses.values() for refusal in response["refusals"]):
            counts[refusal["text"]] += refusal["count"]
        lines += [f"Refused: {text}" + (f" ({count} times)" if count > 1 else "") for text, count in counts.items()]
        for pattern, nodes in (_EXPLANATIONS, self._logs.keys() - responses.keys()), (_WARNINGS, self._logs.keys()):
            for node in sorted(nodes):
                log = self._logs[node]
                found = "\n".join(pattern.findall(_read(log, self._offsets[log])))
                lines += [line if log is self._stderr else f"node {node}: {line}" for line in found.splitlines()]
        return lines

    def _ask(self) -> tuple[dict[int, Any], list[Exception]]:
        """The responses by node, and why the other nodes gave none."""
        responses, errors = {}, list[Exception]()
        for node, route in self._routes.items():
            try:
                response = route._request("GET", f"/hints?since={self._since_ms}", timeout=TIMEOUT_SECONDS)
                if not response["enabled"]:
                    raise FaultError("Hints are off in this broker")
                responses[node] = response
            except Exception as error:  # noqa: BLE001 (also what a test's mocks raise)
                errors.append(error)
        return responses, errors


def _read(log: IO[bytes], offset: int) -> str:
    # Not seek and read: the broker writes at the same file offset.
    return os.pread(log.fileno(), max(os.fstat(log.fileno()).st_size - offset, 0), offset).decode(errors="replace")
