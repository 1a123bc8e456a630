"""The services in `clients/services`, `examples/crash-test` and `examples/outbox`, and what `ottla crash-test` must say about each."""

import contextlib
import json
import os
import random
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from checks.protocol.applications import STREAMS
from checks.protocol.clients import AIOKAFKA, CONFLUENT, KAFKA_PYTHON, KAFKAJS
from rig import postgres, software
from rig.software import with_arguments

SOURCES = software.CLIENTS / "services"
EXAMPLE = software.REPOSITORY / "examples/crash-test"
OUTBOX = software.REPOSITORY / "examples/outbox"
PASS, FAIL, CANNOT_JUDGE = 0, 1, 3
TIMEOUT_SECONDS = 1800

KILLS = ("killed-before-first-commit", "killed-while-writing", "killed-before-commit", "killed-after-commit", "killed-when-caught-up")
REFUSALS = ("write-refused", "all-writes-refused")
WRITE_FAULTS = ("acks", "killed-while-writing", *REFUSALS, "write-timed-out", "writes-failing")
TWO_INSTANCES = ("scaled", "zombie")
BAD_RECORDS = ("garbage-record", "empty-record", "tombstone")
# These can end a service at any point of its work, because some services exit when their group or their broker is gone.
INTERRUPTIONS = (*KILLS, "expelled", "stopped", "broker-away", *TWO_INSTANCES)
CHECKS = ("acks", "isolation-level", "poll-interval")
FAULTS = (*KILLS, *REFUSALS, "write-timed-out", "writes-failing", "expelled", "stopped", "broker-away", *BAD_RECORDS, *TWO_INSTANCES)
DATABASE_FAULTS = ("killed-after-step", "cut-before-step", "cut-after-step", "step-held", "connections-refused")
STEP_FAULTS = (*DATABASE_FAULTS, "call-fails")
PRODUCER_FAULTS = (*WRITE_FAULTS, "stopped", "broker-away", *DATABASE_FAULTS)
PSYCOPG = (*CONFLUENT, postgres.PSYCOPG, "psycopg-pool==3.3.4")

ORDERS = {"orders": (EXAMPLE / "orders.jsonl").read_text()}
# Each customer has an order in each wave.
REGULARS = {"orders": "".join(json.dumps({"key": f"c{number % 9}", "value": {"order": number + 1, "cents": 100 + number * number}}) + "\n" for number in range(36))}
# These are plain values, without keys.
HALVES = {topic: "".join(json.dumps({"order": number, "cents": cents + number}) + "\n" for number in range(1, 37)) for topic, cents in (("orders", 1000), ("shipments", 200))}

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
    # The rows with these names must say only "ok".
    plain_rows: Sequence[str] = ()
    not_applicable: Sequence[str] = ()
    # A pattern for the reason why it cannot be judged.
    reason: str = ""
    # A pattern for the advice that each fault of `must_fail` gives.
    fix: str = ""
    # The faults that the service is about. Without any, it gets all.
    only: Sequence[str] = ()
    # The text of each topic's input file.
    inputs: Mapping[str, str] = field(default_factory=ORDERS.copy)
    # A pattern for the failed rows of the table, each on a line of its own.
    rows: str = ""
    # A pattern for what a pass does not cover.
    gaps: str = ""

    @property
    def needs_postgres(self) -> bool:
        return any("$DATABASE_URL" in option for option in self.options)


def python(name: str, *arguments: str, packages: Sequence[str] = CONFLUENT) -> Build:
    return with_arguments(software.python(SOURCES / name, *packages), *arguments)


def node(name: str, *arguments: str) -> Build:
    return with_arguments(software.node(SOURCES / name, *KAFKAJS), *arguments)


def java(name: str, *arguments: str) -> Build:
    return with_arguments(software.java(SOURCES / name, *STREAMS, software.NO_LOGGING), *arguments)


def go(name: str) -> Build:
    return software.go("services", name)


def unjudgeable(flaw: str) -> Build:
    return python("unjudgeable.py", flaw)


def sql(*statements: str) -> str:
    return shlex.join([sys.executable, str(SOURCES / "sql.py"), *statements])


def payments(columns: str, selected: str = "*") -> list[str]:
    """The options for a service whose results are the rows of a table."""
    return ["--results", sql(f"SELECT {selected} FROM payments"), "--before-each", sql("DROP TABLE IF EXISTS payments", f"CREATE TABLE payments ({columns})")]


UNIQUE_IDS = "id INTEGER PRIMARY KEY, cents INTEGER"
NEW_DATABASE = ["--before-each", "rm -f service.db service.db-journal"]
DATABASE_AWAY = ["--database-down", sql("ALTER TABLE payments RENAME TO away"), "--database-up", sql("ALTER TABLE away RENAME TO payments")]
NEVER_EMPTIED = ["--results", sql("SELECT * FROM payments"), "--before-each", sql(f"CREATE TABLE IF NOT EXISTS payments ({UNIQUE_IDS})")]
BALANCES = payments("id TEXT PRIMARY KEY, cents INTEGER, position INTEGER", "id, cents")
WITHOUT_METRICS = ["--ignore-topic", "metrics"]
VIA = ["--via", "DATABASE_URL"]
BATCHES = software.python(EXAMPLE / "batches.py", *CONFLUENT)


def with_pg(name: str, *arguments: str) -> Build:
    return with_arguments(software.node(SOURCES / name, *KAFKAJS, "pg@8.23.1"), *arguments)


def psql(statement: str) -> str:
    return f'psql "$DATABASE_URL" -Atc {shlex.quote(statement)}'


def tables(*names: str) -> list[str]:
    """The options for a service whose results are the rows of tables in PostgreSQL."""
    results = [word for name in names for word in ("--results", psql(f"SELECT * FROM {name}"))]
    return [*results, "--before-each", f'psql "$DATABASE_URL" -qf {shlex.quote(str(SOURCES / "schema.sql"))}']


CHARGES = [*VIA, "--stub", "PAYMENTS_URL", *tables("payments")]


def producer(build: Build, exit_code: int, *options: str, **expected: Any) -> Service:
    """A service that takes orders over HTTP. Those with a bug never retry, so a long wait for their events would show nothing."""
    send = ["--send", 'curl -sSf -d ref={id} "localhost:$PORT/orders"']
    return Service(build, exit_code, [*send, *VIA, *tables("orders"), *options, *(["--settle", "10s"] if exit_code == FAIL else [])], inputs={}, **expected)


def charging(kind: str, exit_code: int, **expected: Any) -> Service:
    """A consumer that calls an API and writes to PostgreSQL."""
    return Service(python("payments.py", kind, packages=PSYCOPG), exit_code, CHARGES, **{"only": STEP_FAULTS, **expected})


def calling(kind: str, exit_code: int, **expected: Any) -> Service:
    """A consumer that only calls an API."""
    return Service(python("calls.py", kind), exit_code, ["--stub", "PAYMENTS_URL"], **expected)


def invoicing(build: Build, exit_code: int, via: str = "DATABASE_URL", **expected: Any) -> Service:
    """A consumer that only writes to PostgreSQL. Those with a bug never retry either."""
    return Service(build, exit_code, ["--via", via, *tables("invoices"), *(["--settle", "5s"] if exit_code == FAIL else [])], **{"only": DATABASE_FAULTS, **expected})


def shop(kind: str) -> Build:
    return python("shop.py", kind, packages=PSYCOPG)


def counting(column: str) -> list[str]:
    return payments(f"{UNIQUE_IDS}, {column} INTEGER", f"id, cents, {column}")


SERVICES = {
    "billing-fixed": Service(software.python(EXAMPLE / "billing_fixed.py", *CONFLUENT), PASS),
    "transactional": Service(python("transactional.py"), PASS),
    "outbox": Service(python("outbox.py", packages=KAFKA_PYTHON), PASS, [*NEW_DATABASE, "--idempotent"]),
    "upsert": Service(python("upsert.py", packages=AIOKAFKA), PASS, [*payments(UNIQUE_IDS), *DATABASE_AWAY], not_applicable=WRITE_FAULTS),
    "stored-offsets": Service(python("stored_offsets.py"), PASS),
    "numbered": Service(node("numbered.js"), PASS),
    "dead-letters": Service(java("DeadLetters.java"), PASS),
    "totals-exactly-once": Service(java("Totals.java", "exactly_once_v2"), PASS),
    "fan-out": Service(go("fan-out"), PASS),
    "marked-offsets": Service(go("marked-offsets"), PASS),
    "batches-fixed": Service(with_arguments(BATCHES, "--fixed"), PASS, only=TWO_INSTANCES),
    **{f"balances-{kind}": Service(python("balances.py", kind), PASS, BALANCES, only=TWO_INSTANCES, inputs=REGULARS)
       for kind in ("cooperative", "kip-848", "static")},
    "fenced": Service(go("fenced"), PASS, only=["isolation-level", *TWO_INSTANCES]),
    "listening": Service(node("listening.js"), PASS, ["--port-env", "METRICS_PORT"], only=TWO_INSTANCES),
    "locks-alone": Service(unjudgeable("locks"), PASS, ["--instances", "1"], only=["expelled"]),
    "workers": Service(go("workers"), PASS, ["--ordered"], only=["order", "killed-when-caught-up"], inputs=REGULARS),
    "join-in-table": Service(python("join.py", "table"), PASS, NEW_DATABASE, only=["killed-with-input-ahead"], inputs=HALVES),
    "join-uncommitted": Service(python("join.py", "uncommitted"), PASS, only=["killed-with-input-ahead"], inputs=HALVES),
    "pipelined": Service(python("pipelined.py", "enable.idempotence=true"), PASS, [*WITHOUT_METRICS, "--ordered"],
                         only=["acks", "order", "write-overtaken"], inputs=REGULARS),
    "long-backoff": Service(python("retrying.py", "waits"), PASS, only=["writes-failing"]),
    "pausing": Service(python("slow.py", "consumer", "pauses"), PASS, only=["poll-interval"]),
    "attempts": Service(node("counting.js", "attempts"), PASS, counting("attempts"), only=["killed-before-commit"]),
    "accepted": Service(node("logged_failure.js"), PASS, ["--accept", "write-refused"], must_fail=["write-refused"], only=["acks", "write-refused"]),
    "no-keys": calling("no-keys", PASS, only=["killed-after-step"], gaps="repeated without an idempotency key"),
    "pg-outbox": producer(software.python(OUTBOX / "outbox.py", *PSYCOPG), PASS, plain_rows=["killed after COMMIT #2", "cut after COMMIT #2"]),
    "pg-parks": producer(shop("parks"), PASS, "--parked", psql("SELECT event FROM outbox WHERE is_parked"), "--settle", "15s"),
    "pg-leases": producer(with_pg("leases.js"), PASS),
    "pg-notified": producer(with_pg("notified.js"), PASS),
    "pg-totals": producer(shop("totals"), PASS, "--results", psql("SELECT * FROM totals")),
    "pg-inbox": charging("inbox", PASS),
    "pg-pipeline": charging("pipeline", PASS),
    "pg-copy": charging("copy", PASS),
    "pg-chatty": charging("chatty", PASS, only=["killed-after-step", "call-fails", "connections-refused"], not_applicable=["killed-after-step"],
                          gaps=r"without input \(POST /heartbeats, POST /login\).*killed after INSERT totals \(never reached\)"),
    "pg-jobs": Service(with_pg("jobs.js"), PASS, CHARGES, only=STEP_FAULTS),
    "pg-positions": Service(python("positions.py", packages=(*AIOKAFKA, "asyncpg==0.32.0")), PASS, [*VIA, *tables("payments")], only=DATABASE_FAULTS),
    "pg-retries": invoicing(with_pg("invoices.js", "retries"), PASS),
    "pg-batches": invoicing(software.java(SOURCES / "Batches.java", *STREAMS, "org.postgresql:postgresql:42.7.15", software.NO_LOGGING), PASS, "JDBC_URL"),

    "billing": Service(software.python(EXAMPLE / "billing.py", *CONFLUENT), FAIL,
                       must_fail=["killed-while-writing", *REFUSALS, *BAD_RECORDS], may_fail=["killed-after-commit", "killed-when-caught-up", "stopped"]),
    "seen-too-early": Service(python("seen_too_early.py", packages=KAFKA_PYTHON), FAIL, NEW_DATABASE,
                              must_fail=["killed-while-writing", *REFUSALS], may_fail=INTERRUPTIONS),
    "endless-commit": Service(python("endless_commit.py"), FAIL, must_fail=["expelled", "zombie"], may_fail=["broker-away", "scaled"]),
    "logged-failure": Service(node("logged_failure.js"), FAIL, must_fail=REFUSALS, may_fail=["killed-while-writing", "writes-failing", "broker-away"]),
    "double-insert": Service(node("double_insert.js"), FAIL, payments("id INTEGER, cents INTEGER"),
                             must_fail=["killed-before-first-commit", "killed-before-commit"], may_fail=INTERRUPTIONS, not_applicable=WRITE_FAULTS),
    "trusting": Service(node("trusting.js"), FAIL, must_fail=BAD_RECORDS),
    "early-commit": Service(java("EarlyCommit.java"), FAIL,
                            must_fail=["killed-while-writing", *REFUSALS], may_fail=["killed-after-commit", "killed-when-caught-up", "stopped"]),
    "totals-at-least-once": Service(java("Totals.java", "at_least_once"), FAIL,
                                    must_fail=["killed-before-commit"], may_fail=[*INTERRUPTIONS, *REFUSALS]),
    "starts-at-latest": Service(go("starts-at-latest"), FAIL, must_fail=["killed-before-first-commit"]),
    "buffered": Service(go("buffered"), FAIL, must_fail=["killed-after-commit", "killed-when-caught-up", "killed-while-writing"], may_fail=INTERRUPTIONS),
    "batches": Service(BATCHES, FAIL, must_fail=["scaled"], only=["scaled"], fix="revoked"),
    "stale-cache": Service(python("balances.py", "kip-848", "keeps-cache"), FAIL, BALANCES, must_fail=["scaled"], only=["scaled"], inputs=REGULARS, fix="load it again"),
    "overwrites": Service(python("balances.py", "static", "overwrites"), FAIL, BALANCES, must_fail=["zombie"], only=["zombie"], inputs=REGULARS, fix="refuse older"),
    "unfenced": Service(go("unfenced"), FAIL, must_fail=["zombie"], only=["zombie"], fix="group metadata"),
    "reads-uncommitted": Service(go("reads-uncommitted"), FAIL, must_fail=["isolation-level"], only=["isolation-level"]),
    "workers-commit": Service(go("workers-commit"), FAIL, must_fail=["killed-when-caught-up"], only=["killed-when-caught-up"], fix="workers"),
    "workers-mix-keys": Service(go("workers-mix-keys"), FAIL, ["--ordered"], must_fail=["order"], only=["order"], inputs=REGULARS),
    "join-in-memory": Service(python("join.py", "memory"), FAIL, must_fail=["killed-with-input-ahead"], only=["killed-with-input-ahead"], inputs=HALVES, fix="partners"),
    "overtaken": Service(python("pipelined.py"), FAIL, [*WITHOUT_METRICS, "--ordered"], must_fail=["write-overtaken"], may_fail=["order"],
                         only=["write-overtaken"], inputs=REGULARS, fix="enable.idempotence"),
    "acks-0": Service(python("pipelined.py", "acks=0"), FAIL, WITHOUT_METRICS, must_fail=["acks", "write-refused"], only=["acks", "write-refused"], fix="^Set acks=all"),
    "acks-1": Service(python("pipelined.py", "acks=1"), FAIL, WITHOUT_METRICS, must_fail=["acks"], only=["acks"]),
    "gives-up": Service(python("retrying.py", "drops"), FAIL, must_fail=["writes-failing"], only=["write-refused", "writes-failing"]),
    "unchecked-audit": Service(node("unchecked.js", "audit"), FAIL, must_fail=["write-refused"], only=["write-refused"]),
    "unchecked-dead-letters": Service(node("unchecked.js", "orders.dlt"), FAIL, must_fail=["all-writes-refused"], only=REFUSALS, fix="dead letter"),
    **{f"slow-{protocol}": Service(python("slow.py", protocol), FAIL, must_fail=["poll-interval"], only=["poll-interval"]) for protocol in ("classic", "consumer")},
    "charges": Service(node("counting.js", "charges"), FAIL, counting("charges"), must_fail=["killed-before-commit"], only=["killed-before-commit"]),
    "not-idempotent": Service(python("transactional.py"), FAIL, ["--idempotent"], must_fail=["repeated-input"], only=["repeated-input"], fix="Transactions do not help"),
    "wrong-token": calling("wrong-token", FAIL, must_fail=["killed-after-commit"], only=["killed-after-commit"], rows="WRONG"),
    "drops-shipments": calling("drops-shipments", FAIL, must_fail=["call-fails"], only=["call-fails"], rows="^POST /shipments answers 503: LOST 1 call$"),
    "pg-dual-write": producer(software.python(OUTBOX / "dual_write.py", *PSYCOPG), FAIL, must_fail=["killed-while-writing", "killed-after-step"],
                              only=["killed-while-writing", "write-timed-out", "killed-after-step", "cut-before-step"], fix="outbox",
                              rows=r"^killed while writing: ROW WITHOUT EVENT.*\nkilled after COMMIT: ROW WITHOUT EVENT.*$"),
    "pg-event-first": producer(shop("event-first"), FAIL, must_fail=["cut-before-step"], only=["write-refused", "cut-before-step"],
                               rows="^cut before COMMIT: EVENT WITHOUT ROW.*$"),
    "pg-retries-commit": producer(shop("retries-commit"), FAIL, must_fail=["cut-after-step"], only=["cut-before-step", "cut-after-step"], fix="unique key",
                                  rows="^cut after COMMIT: (DUPLICATED|WRONG).*$"),
    "pg-forgets": producer(shop("forgets"), FAIL, must_fail=["killed-while-writing"], only=["killed-while-writing", "write-timed-out"], fix="acknowledged"),
    "pg-relay-dies": producer(shop("relay-dies"), FAIL, must_fail=["write-refused"], only=["killed-while-writing", "write-refused"],
                              fix="relay survive", rows="STUCK until restarted"),
    "pg-totals-later": producer(shop("totals-later"), FAIL, "--results", psql("SELECT * FROM totals"), must_fail=["cut-before-step"], only=["cut-before-step"],
                                fix="same transaction", rows="^cut before INSERT totals: WRONG"),
    "pg-new-keys": charging("new-keys", FAIL, must_fail=["killed-after-step"], only=["killed-after-step", "call-fails"],
                            rows=r"^killed after POST /charges: CALLED TWICE, with different.*\nkilled after INSERT payments: DUPLICATED 1 row.*$"),
    "pg-jobs-new-keys": Service(with_pg("jobs.js", "new-keys"), FAIL, [*CHARGES, "--settle", "15s"], must_fail=["cut-after-step"], only=["cut-after-step"],
                                rows="^cut after POST /charges: CALLED TWICE, with different idempotency keys$"),
    "pg-seen-first": charging("seen-first", FAIL, must_fail=["killed-after-step"], only=["killed-after-step", "step-held"], fix="done only after",
                              rows="^killed after INSERT seen: LOST 1 row$"),
    "pg-ignores-status": charging("ignores-status", FAIL, must_fail=["call-fails"], only=["cut-before-step", "call-fails"], fix="status", rows="503: LOST 1 call$"),
    "pg-logs": invoicing(with_pg("invoices.js", "logs"), FAIL, must_fail=["cut-before-step", "connections-refused"], fix="Do not log"),
    "pg-does-not-wait": invoicing(with_pg("invoices.js", "does-not-wait"), FAIL, must_fail=["step-held"], only=["step-held", "cut-before-step"], fix="Wait for"),

    "never-connects": Service(unjudgeable("never-connects"), CANNOT_JUDGE, ["--start-timeout", "5s"], reason="has not connected.*--start-timeout"),
    "tls": Service(unjudgeable("tls"), CANNOT_JUDGE, reason="handshake.*uses TLS"),
    "locks": Service(unjudgeable("locks"), CANNOT_JUDGE, only=["expelled", *TWO_INSTANCES], reason="cannot run twice"),
    "shared-id": Service(python("transactional.py", "billing"), CANNOT_JUDGE, only=["zombie"], reason="cannot run twice"),
    "exits": Service(unjudgeable("exits"), CANNOT_JUDGE, reason="exit"),
    "own-input": Service(unjudgeable("own-input"), CANNOT_JUDGE, reason="writes to .*input"),
    "new-group": Service(unjudgeable("new-group"), CANNOT_JUDGE, reason="group"),
    "never-emptied": Service(python("upsert.py", packages=AIOKAFKA), CANNOT_JUDGE, NEVER_EMPTIED, reason="--before-each"),
    "one-key": calling("one-key", CANNOT_JUDGE, reason="same Idempotency-Key"),
    "pg-unused-proxy": invoicing(with_pg("invoices.js", "retries"), CANNOT_JUDGE, "JDBC_URL", reason="never connected to --via JDBC_URL"),
    "pg-tls": invoicing(lambda: ["env", "PGSSLMODE=require", *python("payments.py", "inbox", packages=PSYCOPG)()], CANNOT_JUDGE, reason="insists on TLS.*sslmode=disable"),
}


@dataclass(frozen=True)
class Outcome:
    exit_code: int
    report: dict[str, Any]
    page: str
    seconds: float


def free_port() -> int:
    """A port that stays free while its service restarts, because the system does not give it to outgoing connections."""
    while True:
        with contextlib.suppress(OSError), socket.create_server(("localhost", port := random.randrange(10_000, 32_000))):
            return port


def crash_test(binary: Path, command: Sequence[Any], options: Sequence[str], inputs: Mapping[str, str] = ORDERS,
               variables: Mapping[str, str] | None = None) -> Outcome:
    """Tests a service on a free port unless the options name one, in an empty directory that also takes the data of failed runs."""
    port = [] if "--port" in options else ["--port", "0"]
    arguments = [binary, "crash-test", "--json", *port, *(f"--input={topic}={topic}.jsonl" for topic in inputs), *options, "--", *command]
    begun = time.monotonic()
    with tempfile.TemporaryDirectory() as directory:
        for topic, text in inputs.items():
            Path(directory, f"{topic}.jsonl").write_text(text)
        environment = {**os.environ, **(variables or {}), "TMPDIR": directory, **({} if inputs else {"PORT": str(free_port())})}
        with subprocess.Popen(arguments, cwd=directory, env=environment, text=True,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            try:
                output, errors = process.communicate(timeout=TIMEOUT_SECONDS)
            finally:
                # After SIGKILL, the service would still be ending while its directory is deleted.
                process.terminate()
        pages = "".join(page.read_text() for page in Path(directory).glob("*/report.html"))
    if not output.startswith("{"):
        raise RuntimeError(f"it ended with {process.returncode} and no report\n{output}{errors}")
    return Outcome(process.returncode, json.loads(output), pages, time.monotonic() - begun)
