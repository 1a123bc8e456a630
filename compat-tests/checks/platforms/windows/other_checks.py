"""Runs checks that were written for Linux with ottla.exe. Each step first downloads what its check needs."""

import argparse
import os
import sys
from pathlib import Path

from checks.development import faults
from checks.migration import stored_data
from checks.platforms.windows.program import CONFLUENT, Program, installed
from checks.protocol import clients
from checks.security import security
from rig import certificates, software, wine

ROWS = ["kcat", "confluent-kafka", "java-4.4.0"]
# Those that need no cluster.
FAULT_STEPS = [faults.command_line_adds_rules, faults.command_line_runs_actions, faults.mistakes_are_refused_with_the_choices,
               faults.off_by_default, faults.secured_broker_needs_a_super_user]


def run_check(ottla: Program, *words: str) -> None:
    output = software.sh([sys.executable, software.HERE / "run", *words], env={**os.environ, "CHECKED_BINARY": str(ottla.launcher)})
    print(f"      {words[0]}: {output.splitlines()[-1]}", flush=True)


def quick_client_matrix(binary: Path) -> None:
    clients.prepare(argparse.Namespace(row=ROWS))
    with installed(binary) as ottla:
        run_check(ottla, "clients", *(f"--row={row}" for row in ROWS))


def acknowledged_records_survive_kills(binary: Path) -> None:
    software.venv(CONFLUENT)
    with installed(binary) as ottla:
        run_check(ottla, "kill", "--rounds=10")


def tls_and_sasl(binary: Path) -> None:
    security.prepare(None)
    with installed(binary) as ottla:
        run_check(ottla, "security", "--quick")


def schema_registry(binary: Path) -> None:
    software.need("kcat")
    with installed(binary) as ottla:
        run_check(ottla, "registry", "--every=7")


def failures_on_demand(binary: Path) -> None:
    certificates.directory()
    with installed(binary) as ottla:
        run_check(ottla, "faults", *(f"--step={step.__name__}" for step in FAULT_STEPS))


def data_of_earlier_releases_opens(binary: Path) -> None:
    software.venv(CONFLUENT)
    security.prepare(None)
    with installed(binary) as ottla:
        stored_data.records_transactions_and_offsets_are_kept(ottla.launcher)
        stored_data.groups_users_schemas_and_remote_segments_are_kept(ottla.launcher)


def tools_print_what_kafkas_do(binary: Path) -> None:
    software.java("ToolSession.java", *software.KAFKA_COORDINATES)()
    with installed(binary) as ottla:
        for tool in ottla.run("tools").split():
            link = ottla.exe.with_name(f"kafka-{tool}.exe")
            link.hardlink_to(ottla.exe)
            wine.launcher(link, ottla.launcher.parent)
        run_check(ottla, "tools", "--broker=ottla", "--broker=groups")


STEPS = [
    quick_client_matrix,
    acknowledged_records_survive_kills,
    tls_and_sasl,
    schema_registry,
    failures_on_demand,
    data_of_earlier_releases_opens,
    tools_print_what_kafkas_do,
]
