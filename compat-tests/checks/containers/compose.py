"""Runs `docker compose up` in a new clone, which compiles Ottla in Docker.

The clone is made as on Windows. Java clients, on this machine and in a container, must be served, and so must the registry and the web UI. A tiny
workspace shows that the cache keeps dependencies but no old code, and that a git URL builds. Ottla's commands run through
`docker compose exec`, with each of our Compose files, and overrides for earlier releases must work.
No image is downloaded, and the image `ottla` is replaced and removed."""

import argparse
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from checks.containers import compose_builds, compose_files, compose_overrides
from checks.containers.docker import READY_SECONDS, Engine, NoEngine, docker, inspect
from rig import add_option, base_image, clone, software
from rig.broker import free_ports
from rig.software import sh
from rig.steps import Counts, expect, isolated, run_steps, select_steps, total
from rig.values import same

PROJECT = "ottla-try-clone"
BASE_IMAGE = "ottla-try-base"
# Compose 5 refuses conda-forge's buildx, which does not know its own version.
PLUGINS = {"compose": "2.40.1", "buildx": "0.34.1"}
PORTS = ("OTTLA_PORT", "OTTLA_REGISTRY_PORT", "OTTLA_HTTP_PORT")
LETTERS = "letter 0, letter 1, letter 2"
FILE_STEPS = [*compose_files.STEPS, *compose_overrides.STEPS]
java_client = software.java("LettersAt.java", "org.apache.kafka:kafka-clients:4.4.0")


def need_plugins(config: Path) -> None:
    """Debian 12 has neither. They go into a configuration of the check's own."""
    if all(subprocess.run(["docker", name, "version"], capture_output=True, check=False).returncode == 0 for name in PLUGINS):
        return
    programs = software.conda(*(f"docker-{name}={version}" for name, version in PLUGINS.items()))
    config.mkdir()
    (config / "cli-plugins").symlink_to(programs)
    os.environ["DOCKER_CONFIG"] = str(config)


def compose(source: Path, *arguments: str, quiet: bool = True) -> str:
    return docker("compose", *arguments, cwd=source, quiet=quiet)


def broker(source: Path) -> str:
    return compose(source, "ps", "--quiet").strip()


def request(port_variable: str, path: str, *options: str) -> str:
    url = f"http://localhost:{os.environ[port_variable]}{path}"
    return sh(["curl", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*", *options, url], timeout=READY_SECONDS)


def in_container(*arguments: str | Path) -> str:
    return docker("run", "--rm", "--pull", "never", "--network", f"{PROJECT}_default", *arguments)


def builds_and_starts(source: Path) -> None:
    compose(source, "up", "--wait", "--build", quiet=False)
    warnings = [line for line in compose(source, "logs").splitlines() if "WARN" in line or "ERROR" in line]
    same(warnings, [], "warnings")


def publishes_only_on_loopback(source: Path) -> None:
    ports = inspect(".NetworkSettings.Ports", broker(source))
    same([binding["HostIp"] for bindings in ports.values() for binding in bindings or []], ["127.0.0.1"] * len(PORTS), "addresses")


def serves_java_on_the_host(_source: Path) -> None:
    expect(LETTERS, sh([*java_client(), f"localhost:{os.environ['OTTLA_PORT']}"], timeout=READY_SECONDS))


def serves_java_in_a_container(_source: Path) -> None:
    program, *arguments = java_client()
    java = Path(shutil.which(program)).resolve()
    # Debian's Java has links into /etc.
    mounts = [f"--volume={path}:{path}:ro" for path in (java.parent.parent, *Path("/etc").glob("java*"), software.WORK)]
    expect(LETTERS, in_container(*mounts, os.environ["OTTLA_BASE_IMAGE"], "timeout", str(READY_SECONDS), java, *arguments, "ottla:9092"))


def serves_the_registry_on_both_sides(source: Path) -> None:
    schema = json.dumps({"schema": '"long"'})
    request("OTTLA_REGISTRY_PORT", "/subjects/orders-value/versions", "--header", "Content-Type: application/json", "--data", schema)
    expect("orders-value", in_container(inspect(".Image", broker(source)), "curl", "--silent", "http://ottla:8081/subjects"))


def serves_the_web_ui(_source: Path) -> None:
    expect("<title>", request("OTTLA_HTTP_PORT", "/"))
    request("OTTLA_HTTP_PORT", "/api/create-topic", "--header", "Ottla-View: 1", "--data", "name=from-the-ui")
    expect("from-the-ui", request("OTTLA_HTTP_PORT", "/api/topics", "--header", "Ottla-View: 1"))


def keeps_its_data_after_down(source: Path) -> None:
    compose(source, "down")
    compose(source, "up", "--wait", "--no-build")
    expect("letter 2", compose(source, "exec", "ottla", "ottla", "consume", "letters", "--stop-at-end", "--bootstrap-server", "ottla:19092"))
    expect("orders-value", request("OTTLA_REGISTRY_PORT", "/subjects"))


def run_in_a_new_clone(scratch: Path, profile: str) -> tuple[int, int, int]:
    software.need("curl")
    origin = scratch / "origin"
    clone.copy_work_tree(origin)
    clone.commit(origin)
    source = clone.create(origin, scratch / PROJECT, *clone.WINDOWS)
    os.environ.update(zip(PORTS, map(str, free_ports(len(PORTS))), strict=True), OTTLA_PROFILE=profile, COMPOSE_PROJECT_NAME=PROJECT)
    try:
        return run_steps([builds_and_starts, publishes_only_on_loopback, serves_java_on_the_host, serves_java_in_a_container,
                          serves_the_registry_on_both_sides, serves_the_web_ui, keeps_its_data_after_down], source)
    finally:
        compose(source, "down", "--volumes", "--rmi", "all")


def build_on_the_base_image(scratch: Path, arguments: argparse.Namespace, counts: list[Counts]) -> None:
    if not arguments.base_image:
        base_image.create(BASE_IMAGE)
    try:
        if arguments.only != "clone":
            with isolated("the tiny workspace", counts):
                counts.append(compose_builds.run(scratch))
        if arguments.only != "tiny":
            with isolated("the new clone", counts):
                counts.append(run_in_a_new_clone(scratch, arguments.profile))
    finally:
        if not arguments.base_image:
            docker("rmi", BASE_IMAGE)


def options(parser: argparse.ArgumentParser) -> None:
    add_option.profile(parser, "release")
    parser.add_argument("--base-image", help="an image with Rust, in place of one that is made of this machine's files")
    parser.add_argument("--only", choices=["files", "tiny", "clone"], help="only the steps with each file, the tiny workspace, or the new clone")
    add_option.step(parser, of=FILE_STEPS)


def run(arguments: argparse.Namespace) -> tuple[int, int, int]:
    software.need_linux("a container with this machine's Java")
    software.need("busybox")
    os.environ["OTTLA_BASE_IMAGE"] = arguments.base_image or BASE_IMAGE
    try:
        with Engine(), tempfile.TemporaryDirectory() as directory:
            scratch = Path(directory)
            need_plugins(scratch / "config")
            counts = []
            if arguments.only in (None, "files"):
                with isolated("the compose files", counts):
                    counts.append(compose_files.run(scratch, arguments.profile, select_steps(FILE_STEPS, arguments.step)))
            if arguments.only != "files":
                with isolated("the base image", counts):
                    build_on_the_base_image(scratch, arguments, counts)
            return total(counts)
    except NoEngine as reason:
        raise software.Missing(f"needs Docker's engine: {reason}") from reason
