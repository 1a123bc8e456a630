"""The services in `clients/services` and `examples/crash-test`, and what `ottla crash-test` must say about each."""

import json
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from checks.protocol.applications import STREAMS
from checks.protocol.clients import AIOKAFKA, CONFLUENT, KAFKA_PYTHON, KAFKAJS
from rig import software
from rig.software import with_arguments

SOURCES = software.CLIENTS / "services"
EXAMPLE = software.REPOSITORY / "examples/crash-test"
PASS, FAIL, CANNOT_JUDGE = 0, 1, 3
TIMEOUT_SECONDS = 1800

KILLS = ("killed-before-first-commit", "killed-while-writing", "killed-before-commit", "killed-after-commit")
WRITE_FAULTS = ("killed-while-writing", "write-refused", "write-timed-out")
BAD_RECORDS = ("garbage-record", "empty-record", "tombstone")
# These can end a service at any point of its work, because some services exit when their group or their broker is gone.
INTERRUPTIONS = (*KILLS, "expelled", "stopped", "broker-away")
FAULTS = (*KILLS, "write-refused", "write-timed-out", "expelled", "stopped", "broker-away", *BAD_RECORDS)

# Builds a service, and returns its command.
Build = Callable[[], list[Any]]


@dataclass(frozen=True)
class Service:
    build: Build
    exit_code: int
    options: Sequence[str] = ()
    must_fail: Sequence[str] = ()
    # Whether these faults expose the bug depends on the moment at which they strike. All others must pass.
    may_fail: Sequence[str] = ()
    not_applicable: Sequence[str] = ()
    # A pattern for the reason why it cannot be judged.
    reason: str = ""


def python(name: str, packages: Sequence[str] = CONFLUENT) -> Build:
    return software.python(SOURCES / name, *packages)


def node(name: str) -> Build:
    return software.node(SOURCES / name, *KAFKAJS)


def java(name: str, *arguments: str) -> Build:
    return with_arguments(software.java(SOURCES / name, *STREAMS, "org.slf4j:slf4j-nop:1.7.36"), *arguments)


def go(name: str) -> Build:
    return software.go("services", name)


def unjudgeable(flaw: str) -> Build:
    return with_arguments(python("unjudgeable.py"), flaw)


def sql(*statements: str) -> str:
    return shlex.join([sys.executable, str(SOURCES / "sql.py"), *statements])


def payments(columns: str) -> list[str]:
    """The options for a service whose results are the rows of a table."""
    return ["--results", sql("SELECT * FROM payments"), "--before-each", sql("DROP TABLE IF EXISTS payments", f"CREATE TABLE payments ({columns})")]


UNIQUE_IDS = "id INTEGER PRIMARY KEY, cents INTEGER"
NEW_DATABASE = ["--before-each", "rm -f service.db service.db-journal"]
DATABASE_AWAY = ["--database-down", sql("ALTER TABLE payments RENAME TO away"), "--database-up", sql("ALTER TABLE away RENAME TO payments")]
NEVER_EMPTIED = ["--results", sql("SELECT * FROM payments"), "--before-each", sql(f"CREATE TABLE IF NOT EXISTS payments ({UNIQUE_IDS})")]

SERVICES = {
    "billing-fixed": Service(software.python(EXAMPLE / "billing_fixed.py", *CONFLUENT), PASS),
    "transactional": Service(python("transactional.py"), PASS),
    "outbox": Service(python("outbox.py", KAFKA_PYTHON), PASS, NEW_DATABASE),
    "upsert": Service(python("upsert.py", AIOKAFKA), PASS, [*payments(UNIQUE_IDS), *DATABASE_AWAY], not_applicable=WRITE_FAULTS),
    "stored-offsets": Service(python("stored_offsets.py"), PASS),
    "numbered": Service(node("numbered.js"), PASS),
    "dead-letters": Service(java("DeadLetters.java"), PASS),
    "totals-exactly-once": Service(java("Totals.java", "exactly_once_v2"), PASS),
    "fan-out": Service(go("fan-out"), PASS),
    "marked-offsets": Service(go("marked-offsets"), PASS),

    "billing": Service(software.python(EXAMPLE / "billing.py", *CONFLUENT), FAIL,
                       must_fail=["killed-while-writing", "write-refused", *BAD_RECORDS], may_fail=["killed-after-commit", "stopped"]),
    "seen-too-early": Service(python("seen_too_early.py", KAFKA_PYTHON), FAIL, NEW_DATABASE,
                              must_fail=["killed-while-writing", "write-refused"], may_fail=INTERRUPTIONS),
    "endless-commit": Service(python("endless_commit.py"), FAIL, must_fail=["expelled"], may_fail=["broker-away"]),
    "logged-failure": Service(node("logged_failure.js"), FAIL, must_fail=["write-refused"], may_fail=["killed-while-writing", "broker-away"]),
    "double-insert": Service(node("double_insert.js"), FAIL, payments("id INTEGER, cents INTEGER"),
                             must_fail=["killed-before-first-commit", "killed-before-commit"], may_fail=INTERRUPTIONS, not_applicable=WRITE_FAULTS),
    "trusting": Service(node("trusting.js"), FAIL, must_fail=BAD_RECORDS),
    "early-commit": Service(java("EarlyCommit.java"), FAIL,
                            must_fail=["killed-while-writing", "write-refused"], may_fail=["killed-after-commit", "stopped"]),
    "totals-at-least-once": Service(java("Totals.java", "at_least_once"), FAIL,
                                    must_fail=["killed-before-commit"], may_fail=[*INTERRUPTIONS, "write-refused"]),
    "starts-at-latest": Service(go("starts-at-latest"), FAIL, must_fail=["killed-before-first-commit"]),
    "buffered": Service(go("buffered"), FAIL, must_fail=["killed-after-commit", "killed-while-writing"], may_fail=INTERRUPTIONS),

    "never-connects": Service(unjudgeable("never-connects"), CANNOT_JUDGE, reason="connect"),
    "exits": Service(unjudgeable("exits"), CANNOT_JUDGE, reason="exit"),
    "own-input": Service(unjudgeable("own-input"), CANNOT_JUDGE, reason="writes to .*input"),
    "new-group": Service(unjudgeable("new-group"), CANNOT_JUDGE, reason="group"),
    "never-emptied": Service(python("upsert.py", AIOKAFKA), CANNOT_JUDGE, NEVER_EMPTIED, reason="--before-each"),
}


@dataclass(frozen=True)
class Outcome:
    exit_code: int
    report: dict[str, Any]
    seconds: float


def crash_test(binary: Path, command: Sequence[Any], options: Sequence[str]) -> Outcome:
    """Tests a service on a free port, in an empty directory that also takes the data of failed runs."""
    arguments = [binary, "crash-test", "--json", "--port", "0", "--input", f"orders={EXAMPLE / 'orders.jsonl'}", *options, "--", *command]
    begun = time.monotonic()
    with (tempfile.TemporaryDirectory() as directory,
          subprocess.Popen(["env", f"TMPDIR={directory}", *arguments], cwd=directory, text=True,
                           stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process):
        try:
            output, errors = process.communicate(timeout=TIMEOUT_SECONDS)
        finally:
            # SIGKILL would leave the service behind.
            process.terminate()
    if not output.startswith("{"):
        raise RuntimeError(f"it ended with {process.returncode} and no report\n{output}{errors}")
    return Outcome(process.returncode, json.loads(output), time.monotonic() - begun)
