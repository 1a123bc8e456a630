"""Runs `ottla crash-test` on services in containers of Docker's engine, as the manual describes it.

No image is downloaded: the containers have an empty one, and get Python and the services from this machine."""

import argparse
import dataclasses
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from checks.containers.docker import Engine, NoEngine, docker
from checks.development.crash_test import judge
from rig import add_option, postgres, software
from rig.services import CANNOT_JUDGE, SERVICES, Service, free_port
from rig.steps import Counts, total

IMAGE = NAME = "ottla-try-service"
KILL = ["--kill", f"docker rm -f {NAME}"]
ON_HOST = ["--network", "host", "-e", "KAFKA_BOOTSTRAP_SERVERS", "-e", "DATABASE_URL", "-e", "PAYMENTS_URL", "-e", "PORT"]


def build_image() -> None:
    with tempfile.TemporaryDirectory() as context:
        Path(context, "Dockerfile").write_text("FROM scratch\nENV PYTHONDONTWRITEBYTECODE=1\n")
        docker("build", "--quiet", "--tag", IMAGE, context)


def in_container(network: Sequence[str], command: Sequence[object]) -> list[object]:
    shared = {"/usr", "/bin", "/lib", "/lib64", sys.base_prefix, str(software.REPOSITORY), str(software.WORK.resolve())}
    mounts = [f"--volume={path}:{path}:ro" for path in sorted(shared) if Path(path).exists()]
    return ["docker", "run", "--rm", "--name", NAME, *network, *mounts, IMAGE, *command]


def cases() -> dict[str, tuple[Service, list[str]]]:
    """Each has a service of the check `crash-test`, with other options and faults, and the options of its container."""
    def case(name: str, network: list[str], *added: str, **changed: Any) -> tuple[Service, list[str]]:
        return dataclasses.replace(SERVICES[name], options=[*SERVICES[name].options, *added], **changed), network

    port = str(free_port())
    on_bridge = ["--add-host", "host.docker.internal:host-gateway", "-e", f"KAFKA_BOOTSTRAP_SERVERS=host.docker.internal:{port}"]
    return {
        "a correct consumer behind a proxy": case("pg-inbox", ON_HOST, *KILL, only=["killed-before-commit", "stopped", "killed-after-step"]),
        "a consumer that charges twice": case("pg-new-keys", ON_HOST, *KILL, only=["killed-after-step"]),
        "a dual write": case("pg-dual-write", ON_HOST, *KILL, only=["killed-while-writing", "killed-after-step"]),
        "a consumer on the default network": case("billing", on_bridge, "--port", port, *KILL, only=["killed-while-writing", "killed-before-commit"]),
        "a kill that kills nothing": case("billing", ON_HOST, "--kill", "true", exit_code=CANNOT_JUDGE, reason="after it was killed"),
    }


def options(parser: argparse.ArgumentParser) -> None:
    add_option.binary(parser)
    parser.add_argument("--step", action="append", metavar="TEXT", help="only the cases with this text in their names")


def run(arguments: argparse.Namespace) -> Counts:
    binary = arguments.binary or software.ottla()
    chosen = {name: case for name, case in cases().items() if any(text in name for text in arguments.step or [""])}
    software.need("curl")
    counts = []
    try:
        with Engine(), postgres.server() as database:
            build_image()
            try:
                for name, (service, network) in chosen.items():
                    counts.append(judge(binary, database, name, service, in_container(network, service.build()), service.only))
                    docker("rm", "--force", NAME)
            finally:
                docker("rmi", "--force", IMAGE)
    except NoEngine as reason:
        raise software.Missing(f"needs Docker's engine: {reason}") from reason
    return total(counts)
