"""Uses the commands through a tunnel, where the advertised address leads nowhere, drops packets, or belongs to another cluster."""

import argparse
import contextlib
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from rig import add_option, software
from rig.broker import Broker, free_ports
from rig.seeds import serving, tool
from rig.steps import expect, refute, require, run_steps, select_steps, until
from rig.values import same


@contextlib.contextmanager
def far_broker(binary: Path, directory: Path, advertised: str) -> Iterator[tuple[list[str], list[str]]]:
    """Its own port is the end of the tunnel. Gives the options that name it, and those that also map its address."""
    ports = free_ports(2)
    settings = [f"advertised.listeners=PLAINTEXT://{advertised},CONTROLLER://127.0.0.1:{ports[1]}", "offsets.topic.num.partitions=1",
                "group.initial.rebalance.delay.ms=0"]
    with Broker(tempfile.mkdtemp(dir=directory), binary=binary, ports=ports, settings=settings) as broker:
        named = ["-b", broker.format().start().address]
        same(tool(binary, "topics", "create", "orders", *named).stderr, "", "the warnings of a command that needs no leader")
        yield named, [*named, "--map-address", f"{advertised}={broker.address}"]


def write(binary: Path, directory: Path, value: str, options: list[str], code: int = 0) -> str:
    (directory / "input").write_text(f"{value}\n")
    return tool(binary, "produce", "orders", "-i", directory / "input", *options, code=code).stderr


def no_command_uses_another_cluster_at_the_advertised_address(binary: Path, directory: Path) -> None:
    with serving([binary, "--temporary"], directory / "own.log") as own, far_broker(binary, directory, own["bootstrap_servers"]) as (named, mapped):
        local = ["-b", own["bootstrap_servers"]]
        write(binary, directory, "local", local)
        for command in (f"export {directory}/seed --all-records --no-schemas", "consume orders -e", "consume orders -e --group billing", "groups list"):
            done = tool(binary, *command.split(), *named, code=1)
            expect("another cluster.* --map-address", done.stdout + done.stderr)
        require(not (directory / "seed/records").exists(), "the export has written records")
        expect("another cluster", write(binary, directory, "astray", named, code=1))

        write(binary, directory, "far", mapped)
        same(tool(binary, "consume", "orders", "-e", *local).stdout, "local\n", "the local topic")
        same(tool(binary, "consume", "orders", "-e", "--group", "billing", *mapped).stdout, "far\n", "the far topic")
        expect("orders", tool(binary, "groups", "describe", "billing", *mapped).stdout)
        tool(binary, "export", directory / "seed", "--all-records", "--no-schemas", *named, "-X", f"ottla.address.map={mapped[-1]}")
        expect('"far"', (directory / "seed/records/orders.jsonl").read_text())


def the_option_is_named_long_before_a_timeout(binary: Path, directory: Path) -> None:
    log = directory / "errors"
    # With its queue full, a listener drops packets as a firewall does.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as silent, socket.create_connection(silent.getsockname()):
        for port in (free_ports(1)[0], silent.getsockname()[1]):
            with far_broker(binary, directory, f"127.0.0.1:{port}") as (named, _), log.open("w") as errors, contextlib.ExitStack() as stack:
                command = [str(binary), "consume", "orders", "-e", "-X", "request.timeout.ms=600000", *named]
                stack.callback(stack.enter_context(subprocess.Popen(command, stderr=errors)).kill)
                until("a warning names the option", lambda: "--map-address" in log.read_text(), 30)
                expect(f"--map-address 127.0.0.1:{port}=localhost:PORT", log.read_text())


def a_consumer_outlives_a_temporary_broker(binary: Path, directory: Path) -> None:
    """The next one has another cluster id, and the consumer knows it by two names."""
    port = free_ports(1)[0]
    broker = [binary, "--temporary", f"--override=listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:0"]
    named = ["-b", f"localhost:{port}"]
    log = directory / "output"
    with log.open("w") as output, contextlib.ExitStack() as stack:
        with serving(broker, directory / "own.log"):
            write(binary, directory, "first", named)
            stack.callback(stack.enter_context(subprocess.Popen([binary, "consume", "orders", *named], stdout=output, stderr=output)).kill)
            until("the first record arrives", lambda: "first" in log.read_text())
        with serving(broker, directory / "own.log"):
            write(binary, directory, "second\nthird", named)
            until("a later record arrives", lambda: "third" in log.read_text(), 30)
    refute("tunnel", log.read_text())


STEPS = [no_command_uses_another_cluster_at_the_advertised_address, the_option_is_named_long_before_a_timeout, a_consumer_outlives_a_temporary_broker]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory(prefix="ottla-tunnels-") as directory:
        return tuple(run_steps(select_steps(STEPS, arguments.step), software.ottla(), Path(directory)))
