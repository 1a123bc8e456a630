"""Runs `ottla crash-test` on services in Python, Node, Java and Go, and compares its verdicts with what their code deserves.

A correct service must pass every fault. A service with a bug must fail the faults that expose it, and pass those that cannot.
Some services must be refused with the right reason. The table is in `rig/services.py`."""

import argparse
import contextlib
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from rig import add_option, postgres, software
from rig.services import CANNOT_JUDGE, CHECKS, FAIL, FAULTS, PASS, PRODUCER_FAULTS, SERVICES, Outcome, Service, crash_test
from rig.steps import PASSED, Counts, isolated, require, total

VERDICTS = {PASS: "pass", FAIL: "fail", CANNOT_JUDGE: "cannot-judge"}
FAILURES = {"lost", "wrong", "duplicated", "out-of-order", "stuck", "unsafe"}
OPTIONAL = {"--database-down": "database-away", "--idempotent": "repeated-input"}
QUICK = {"billing": ["write-refused"], "billing-fixed": ["killed-while-writing", "write-refused", "garbage-record"]}
# It also ends if the check is killed.
BUSY_LOOP = "import os\nparent = os.getppid()\nwhile os.getppid() == parent: pass"


def allowed_results(service: Service, fault: str) -> set[str]:
    if fault in service.not_applicable:
        return {"not-applicable"}
    if fault in service.must_fail:
        return FAILURES
    if fault == "isolation-level" and not service.only:
        return {"ok", "not-applicable"}
    return {"ok", *FAILURES} if fault in service.may_fail else {"ok"}


def mistakes(service: Service, faults: Sequence[str], outcome: Outcome) -> Iterator[str]:
    verdict, reason = outcome.report["verdict"], outcome.report["reason"]
    if (outcome.exit_code, verdict) != (service.exit_code, VERDICTS[service.exit_code]):
        yield f"the verdict is {verdict} with exit code {outcome.exit_code}, not {VERDICTS[service.exit_code]}; the reason is {reason}"
    if service.exit_code == CANNOT_JUDGE:
        if not re.search(service.reason, reason or ""):
            yield f"{service.reason!r} is not in the reason: {reason}"
        return
    reported = outcome.report["faults"]
    for fault in faults:
        # A fault on steps has a row for each. It has failed if any has.
        rows = [row for row in reported if row["id"] == fault] or [{"result": "missing", "summary": "", "evidence": []}]
        found, allowed = max(rows, key=lambda row: (row["result"] in FAILURES, row["result"] != "ok")), allowed_results(service, fault)
        if found["result"] not in allowed:
            yield f"{fault} is {found['result']}, not {' or '.join(sorted(allowed))}: {found['summary']}. {' '.join(found['evidence'])}"
        elif fault in service.must_fail and not re.search(service.fix, found["fix"]):
            yield f"{service.fix!r} is not in the advice for {fault}: {found['fix']}"
    failed = "\n".join(f"{row['name']}: {row['summary']}" for row in reported if row["result"] in FAILURES)
    if not re.search(service.rows, failed):
        yield f"{service.rows!r} is not in the failed rows:\n{failed}"
    if blamed := [row["name"] for row in reported if row["name"] in service.plain_rows and row["summary"] != "ok"]:
        yield f"these rows show what another step has caused: {blamed}"
    if not re.search(service.gaps, gaps := ", ".join(outcome.report["not_covered"])):
        yield f"{service.gaps!r} is not in what is not covered: {gaps}"
    if service.must_fail and not outcome.page:
        yield "there is no report.html"
    if postgres.PASSWORD in f"{outcome.report}{outcome.page}":
        yield "the report has a password"


def judge(binary: Path, database: postgres.Server | None, name: str, service: Service, command: Sequence[Any], only: Sequence[str] | None) -> Counts:
    counts: list[Counts] = []
    with isolated(name, counts):
        variables = database.new_database() if database and service.needs_postgres else {}
        outcome = crash_test(binary, command, [*service.options, *(["--only", ",".join(only)] if only else [])], service.inputs, variables)
        usual = (*CHECKS, *FAULTS) if service.inputs else PRODUCER_FAULTS
        faults = only or [*usual, *(fault for option, fault in OPTIONAL.items() if option in service.options)]
        found = list(mistakes(service, faults, outcome))
        require(not found, "\n      ".join(found))
        counts.append(PASSED)
        print(f"ok    {name}: {outcome.report['verdict']}, {outcome.seconds:.0f} s", flush=True)
    return total(counts)


@contextlib.contextmanager
def busy_processes(count: int) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", BUSY_LOOP])).kill)
        yield


def options(parser: argparse.ArgumentParser) -> None:
    add_option.binary(parser)
    add_option.quick(parser, "only the two services of the example, with a few faults")
    parser.add_argument("--service", action="append", choices=SERVICES, metavar="NAME", help="only this service; can be repeated. Services: %(choices)s")
    parser.add_argument("--postgres", action="store_true", help="only the services that use PostgreSQL")
    parser.add_argument("--rounds", type=int, default=1, help="test each service so many times (default %(default)s)")
    parser.add_argument("--jobs", type=int, default=6, help="test so many services at once; they mostly wait (default %(default)s)")
    parser.add_argument("--busy", type=int, default=0, metavar="PROCESSES", help="keep the machine busy with so many spinning processes")


def chosen(arguments: argparse.Namespace) -> list[str]:
    names = arguments.service or list(QUICK if arguments.quick else SERVICES)
    return [name for name in names if SERVICES[name].needs_postgres or not arguments.postgres]


def prepare(arguments: argparse.Namespace) -> None:
    for name in chosen(arguments):
        SERVICES[name].build()
        if SERVICES[name].needs_postgres:
            software.need("curl")
            postgres.programs()


def run(arguments: argparse.Namespace) -> Counts:
    binary = arguments.binary or software.ottla()
    counts: list[Counts] = []
    tests = []
    for name in chosen(arguments):
        with isolated(name, counts):
            tests.append((name, SERVICES[name], SERVICES[name].build(), QUICK.get(name) if arguments.quick else SERVICES[name].only))
    server = postgres.server() if any(test[1].needs_postgres for test in tests) else contextlib.nullcontext()
    with server as database, busy_processes(arguments.busy), ThreadPoolExecutor(arguments.jobs) as pool:
        counts += pool.map(lambda test: judge(binary, database, *test), tests * arguments.rounds)
    return total(counts)
