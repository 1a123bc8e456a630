"""Asks a broker what it saw during a test, and shows the end of its logs if it cannot tell."""

import logging
import os
import subprocess
import sys
from contextlib import suppress
from time import sleep
from typing import IO, Any

from . import _clock, _log
from .faults import FaultError, Faults, Hint, _parse

LAST_LINES = 15
HINTS_TIMEOUT_SECONDS = 2
# The broker waits for new leaders, and then responds with the marks that it has.
MARKS_PATH = "/wait/mark?timeout_ms=2000"
MARKS_TIMEOUT_SECONDS = 5
# The sockets of a process close a moment before it has an exit status.
EXIT_SECONDS = 1
# The broker notes times in milliseconds. On Windows, our clock can also be a tick behind its clock.
CLOCK_TICK_SECONDS = 0.016 if sys.platform == "win32" else 0.001
NO_LISTENER = "The broker has no HTTP listener"

# The journals of running brokers, and of those that the current test has stopped. None unless pytest shows the reports.
watched: list[Journal] | None = None
# True while pytest tears down a test that has failed or was skipped. A fixture cannot see that, and must not judge its rules then.
has_test_stopped = False


class Journal:
    """Reports on a window of time, which begins with the broker or with `advance`. Leave it as a context manager before the broker stops."""

    def __init__(self, process: subprocess.Popen[bytes], stderr: IO[bytes], started: dict[str, Any], control: Faults | None, nodes: list[Faults]) -> None:
        self.title = f"Ottla at {started['bootstrap_servers']}"
        self.final_report: str | None = None
        # Where the topics ended when the test began. All records of a broker that a test starts are its own.
        self.marks: list[str] | Exception | None = None if watched is None else []
        self._is_marked = False
        self._process = process
        self._stderr = stderr
        self._control = control
        self._nodes = nodes
        # What precedes the lines of each log. A single broker logs to its standard error.
        self._prefixes = {stderr: ""}
        for node in started["nodes"]:
            if node["log"]:
                # Opened now, because the files go with the cluster.
                self._prefixes[open(node["log"], "rb")] = f"node {node['id']}: "  # noqa: SIM115
        self._since_ms = 0
        self._offsets = dict.fromkeys(self._prefixes, 0)
        # Not the exception, whose traceback would keep the test's clients alive.
        self._timeout_message: str | None = None

    def __enter__(self) -> None:
        if watched is not None:
            watched.append(self)

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        # In pytest, a test can still fail after its block.
        is_watched = self in (watched or ())
        self.final_report = self.report() if error is not None or is_watched else "The broker has stopped."
        for log in self._offsets.keys() - {self._stderr}:
            log.close()
        if error is not None and not is_watched and not self.is_reported_by(error):
            note = f"{self.title}:\n{self.final_report}"
            try:
                error.add_note(note)
            except AttributeError:  # A frozen exception.
                logging.getLogger("ottla").warning(note)

    def begin_test(self) -> None:
        """Only the first call in a test counts. An error is kept for the waits that need the marks."""
        if not self._is_marked and self.final_report is None:
            self._is_marked = True
            try:
                self.marks = self._require_control()._request("GET", MARKS_PATH, timeout=MARKS_TIMEOUT_SECONDS)["marks"]
            except Exception as error:  # noqa: BLE001 (also what a test's mocks raise)
                self.marks = error

    def end_set_up(self) -> None:
        """A fixture can hide its broker in another object. Then its first test must not count the fixture's records, and pass alone."""
        if not self._is_marked:
            self.marks = None

    def advance(self) -> None:
        self.marks, self._is_marked = None, False
        # Otherwise the window could include the end of the previous test.
        sleep(CLOCK_TICK_SECONDS)
        self._since_ms = _clock.time_ns() // 1_000_000
        self._offsets = {log: os.fstat(log.fileno()).st_size for log in self._offsets}

    def hints(self) -> list[Hint]:
        hints: dict[str, Hint] = {}
        errors: list[Exception] = []
        for node in self._nodes:
            try:
                response = node._request("GET", f"/hints?since={self._since_ms}", timeout=HINTS_TIMEOUT_SECONDS)
                if not response["enabled"]:
                    raise FaultError("Hints are off in this broker")
                hints.update({hint["text"]: _parse(Hint, hint) for hint in response["hints"]})
            except Exception as error:  # noqa: BLE001 (also what a test's mocks raise)
                errors.append(error)
        if len(errors) == len(self._nodes):
            raise errors[0] if errors else FaultError(NO_LISTENER)
        return sorted(hints.values(), key=lambda hint: hint.time_ms)

    def wait(self, condition: str, timeout: float, fields: dict[str, object]) -> Any:
        __tracebackhide__ = True
        try:
            return self._require_control()._wait(condition, timeout, since=self._since_ms, **fields)
        except TimeoutError as error:
            # A socket raises the same class if the broker is frozen, and that error has no report.
            if isinstance(error.__context__, FaultError):
                self._timeout_message = str(error)
            raise

    def is_reported_by(self, error: BaseException | None) -> bool:
        """Whether the error is the timeout of a wait, whose message has the report already."""
        return isinstance(error, TimeoutError) and str(error) == self._timeout_message

    def report(self) -> str:
        """It never raises, which would hide the test's own failure."""
        if self.final_report is not None:
            return self.final_report
        try:
            return self._require_control()._report(self._since_ms)
        except Exception as error:  # noqa: BLE001 (also what a test's mocks raise)
            try:
                return self._last_lines(error)
            except Exception as log_error:  # noqa: BLE001 (a test can mock files too)
                return f"No report: {log_error!r}"

    def _require_control(self) -> Faults:
        if self._control is None:
            raise FaultError(NO_LISTENER)
        return self._control

    def _last_lines(self, error: Exception) -> str:
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(EXIT_SECONDS if isinstance(error, ConnectionError) else 0)
        offsets = self._offsets
        if (code := self._process.returncode) is None:
            reason = str(error).partition("\n")[0] or type(error).__name__
            if isinstance(error, FaultError) and error.status:
                reason = f"status {error.status}: {reason}"
            lines = [f"The broker gave no report ({reason}). Its last lines:"]
        else:
            status = f"signal {-code}" if code < 0 else f"exit status {code}"
            lines = [f"The broker has died ({status}). Its last lines:"]
            # It may have died in an earlier test.
            offsets = dict.fromkeys(offsets, 0)
        for log, prefix in self._prefixes.items():
            lines += [prefix + line for line in _log.read(log, offsets[log]).splitlines()[-LAST_LINES:]]
        return "\n".join(lines)
