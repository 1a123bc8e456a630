"""Steps of the check `compose` that use each of our Compose files, and follow the manual's guides. The check `docker` has the secured one.

The Dockerfile of their clone only names an image that was built before, so nothing is compiled in Docker."""

import json
import os
import re
import subprocess
import tomllib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from checks.containers.docker import READY_SECONDS, build_image, docker, inspect
from checks.development.examples.matching import matches
from checks.development.examples.page import Block, blocks_checked_by
from rig import clone, software
from rig.broker import free_ports
from rig.software import sh
from rig.steps import Step, expect, require, run_steps
from rig.values import same

PROJECT = "ottla-try-files"
PREBUILT = "ottla-try-prebuilt"
PORTS = ("OTTLA_REGISTRY_PORT", *(f"OTTLA_{kind}{node}" for kind in ("PORT", "HTTP_PORT") for node in ("", "_1", "_2", "_3")))
NUMBERS = list("12345")


@dataclass
class Stack:
    file: Path
    # With a prefix, the file has three brokers whose names begin with it.
    prefix: str | None
    override: Path | None = None

    @property
    def brokers(self) -> dict[str, str]:
        """The services, each with the end of the names of its variables for ports."""
        return {f"{self.prefix}{node}": f"_{node}" for node in (1, 2, 3)} if self.prefix else {"ottla": ""}

    def compose(self, *arguments: str) -> str:
        files = [f"--file={file}" for file in (self.file, self.override) if file]
        return docker("compose", "--project-name", PROJECT, *files, *arguments, timeout=3 * READY_SECONDS)

    def shell(self, service: str, command: str) -> str:
        return self.compose("exec", "-T", service, "bash", "-ec", command)


@contextmanager
def started(file: Path, prefix: str | None = None, override: Path | None = None) -> Iterator[Stack]:
    stack = Stack(file, prefix, override)
    try:
        stack.compose("up", "--wait", "--pull", "never")
        yield stack
    finally:
        stack.compose("down", "--volumes", "--timeout", "0")


def numbers_in(output: str) -> list[str]:
    return sorted(re.findall(r"(?m)^\d+$", output))


def produce_and_consume(stack: Stack) -> None:
    """Runs the commands through `docker compose exec`, without an address."""
    produce, consume = "seq 5 | ottla produce numbers", "ottla consume numbers --stop-at-end"

    def through(service: str, command: str) -> str:
        program = f"docker compose --project-name {PROJECT} --file {stack.file} exec -T {service} ottla"
        return sh(["bash", "-c", command.replace("ottla", program)], timeout=READY_SECONDS)

    through(next(iter(stack.brokers)), produce)
    for service in stack.brokers:
        same(numbers_in(through(service, consume)), NUMBERS, f"numbers in {service}")


def serves_every_client(stack: Stack) -> None:
    same(re.findall(r".*without authentication.*", stack.compose("logs")), [], "warnings of open ports")
    # That the warning is off is right only as long as this holds.
    for container in stack.compose("ps", "--quiet").split():
        ports = inspect(".NetworkSettings.Ports", container)
        require(all(binding["HostIp"] == "127.0.0.1" for bindings in ports.values() for binding in bindings or []), f"published: {ports}")
    produce_and_consume(stack)
    for service, suffix in stack.brokers.items():
        # This tool connects to each broker at the address that it advertises.
        versions = stack.shell(service, "kafka-broker-api-versions --bootstrap-server localhost:9092")
        same(versions.count("Produce(0)"), len(stack.brokers), "brokers that respond")
        expect(" retention.ms=-1 ", stack.shell(service, "ottla configs --describe --topic numbers --all"))
        for port in (9092, 19092):
            consume = ("ottla", "consume", "numbers", "--stop-at-end", "-b", f"{service}:{port}")
            read = docker("run", "--rm", "--no-healthcheck", "--network", f"{PROJECT}_default", PREBUILT, *consume)
            same(numbers_in(read), NUMBERS, f"numbers at {service}:{port}")
        kcat = ["kcat", "-b", f"127.0.0.1:{os.environ[f'OTTLA_PORT{suffix}']}", "-C", "-q", "-e", "-t", "numbers"]
        same(numbers_in(sh(kcat, timeout=READY_SECONDS)), NUMBERS, "numbers on the host")


def serves_the_web_ui(stack: Stack) -> None:
    for suffix in stack.brokers.values():
        url = f"http://localhost:{os.environ[f'OTTLA_HTTP_PORT{suffix}']}/api/topics"
        expect("numbers", sh(["curl", "--silent", "--noproxy", "*", "--header", "Ottla-View: 1", url], timeout=READY_SECONDS))


def one_node(source: Path) -> None:
    with started(source / "compose.yaml") as stack:
        same(re.findall(r".*(?:WARN|ERROR).*", stack.compose("logs")), [], "warnings")
        serves_every_client(stack)
        serves_the_web_ui(stack)


def three_nodes(source: Path) -> None:
    with started(source / "docker/cluster.yaml", "node") as stack:
        serves_every_client(stack)
        serves_the_web_ui(stack)
        stack.compose("kill", "node1")
        same(numbers_in(stack.shell("node2", "ottla consume numbers --stop-at-end")), NUMBERS, "numbers without node1")


def three_brokers_with_separate_controllers(source: Path) -> None:
    with started(source / "docker/cluster-separate.yaml", "broker") as stack:
        serves_every_client(stack)
        serves_the_web_ui(stack)


def the_plain_example(source: Path) -> None:
    with started(source / "docker/compose.yaml") as stack:
        serves_every_client(stack)


def without_minio(source: Path) -> Path:
    # MinIO's image would have to be downloaded. In its place is a container that only has its name.
    file = source / "docker/without-minio.json"
    services = {"ottla": {"extends": {"file": "tiered.yaml", "service": "ottla"}},
                "s3": {"image": "ottla", "command": "sleep 600", "healthcheck": {"test": "true"}}}
    file.write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
    return file


def the_tiered_example(source: Path) -> None:
    with started(without_minio(source)) as stack:
        serves_every_client(stack)
        serves_the_web_ui(stack)


def the_recipe_for_a_colleague(source: Path) -> None:
    """127.0.0.2 stands for the computer's name: a port that is published only on 127.0.0.1 refuses it."""
    blocks = re.findall(r"(?s)```yaml\n(.*?)```", (software.REPOSITORY / "docs/reference/image.md").read_text())
    (recipe,) = (block for block in blocks if "devbox.example.com" in block)
    port = os.environ["OTTLA_PORT"]
    address = f"127.0.0.2:{port}"
    recipe = recipe.replace("devbox.example.com:9092", address).replace('"9092:', f'"{port}:')
    override = source / "colleague.yaml"
    # Without a number, Docker chooses a free port of the host.
    override.write_text(re.sub(r"127\.0\.0\.1:\d+:", "127.0.0.1::", recipe))
    with started(source / "compose.yaml", override=override) as stack:
        expect("without authentication", stack.compose("logs"))
        produce_and_consume(stack)
        same(numbers_in(sh(["kcat", "-b", address, "-C", "-q", "-e", "-t", "numbers"], timeout=READY_SECONDS)), NUMBERS, "the colleague's numbers")


def the_build_gets_each_documented_argument(source: Path) -> None:
    section = (software.REPOSITORY / "docs/reference/image.md").read_text().partition("## Build arguments")[2].partition("\n#")[0]
    arguments = dict.fromkeys(re.findall(r"(?m)^\| `([A-Z_]+)` ", section), "given")
    config = json.loads(docker("compose", "config", "--format=json", cwd=source, env=os.environ | arguments))
    same(config["services"]["ottla"]["build"]["args"], arguments, "arguments")


def with_local_image(text: str) -> str:
    """After a release the manual names the published image, but the check is about the image of this commit."""
    published = tomllib.loads((software.REPOSITORY / "packages/names.toml").read_text(encoding="utf-8-sig")).get("image")
    return text.replace(f"image: {published}", "image: ottla") if published else text


def follow_block(block: Block, directory: Path) -> None:
    """Writes the block's file, or runs its commands. Docker chooses the host's ports, since the commands run inside the container."""
    if "file" in block.marks:
        file = directory / block.marks["file"]
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(re.sub(r"127\.0\.0\.1:\d+:", "127.0.0.1::", with_local_image(block.body)))
        return

    def output_of(command: str) -> str:
        environment = os.environ | {"COMPOSE_PROJECT_NAME": PROJECT}
        return sh(["bash", "-ec", f"exec 2>&1\n{command}"], cwd=directory, env=environment, timeout=3 * READY_SECONDS)

    if not block.commands:
        output_of(block.body)
    for command in block.commands:
        output = output_of(command.text)
        require(matches(command.output, output.splitlines()), f"`{command.text}` printed:\n{output}")


def the_guides(source: Path) -> None:
    """A page begins in the clone, and moves to a project of the reader's own when it shows a compose.yaml."""
    def remove_containers() -> None:
        docker("compose", "--project-name", PROJECT, "down", "--volumes", "--timeout", "0", cwd=source.parent)

    for page, blocks in blocks_checked_by("compose").items():
        require(bool(blocks), f"{page} has no examples")
        directory = source
        try:
            for block in blocks:
                if block.marks.get("file") == "compose.yaml":
                    remove_containers()
                    directory = source.parent / page.removesuffix(".md")
                follow_block(block, directory)
        finally:
            remove_containers()


STEPS = [one_node, three_nodes, three_brokers_with_separate_controllers, the_plain_example, the_tiered_example, the_recipe_for_a_colleague,
         the_build_gets_each_documented_argument, the_guides]


def run(scratch: Path, profile: str, steps: Sequence[Step]) -> tuple[int, int, int]:
    software.need("curl", "kcat")
    build_image(profile, PREBUILT)
    source = scratch / PROJECT
    clone.copy_work_tree(source, "compose.yaml", "docker")
    (source / "Dockerfile").write_text(f"FROM {PREBUILT}\n")
    os.environ.update(zip(PORTS, map(str, free_ports(len(PORTS))), strict=True))
    try:
        # All files must find the image that the clone's own has built.
        subprocess.run(["docker", "rmi", "ottla"], capture_output=True, check=False)
        with started(source / "compose.yaml"):
            pass
        return run_steps(steps, source)
    finally:
        subprocess.run(["docker", "rmi", "ottla", PREBUILT], capture_output=True, check=False)
