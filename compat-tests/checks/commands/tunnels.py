"""Uses the commands through a tunnel, where the advertised address leads nowhere, drops packets, or belongs to another cluster or broker."""

import argparse
import contextlib
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from rig import add_option, software
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.proxy import Interceptor
from rig.seeds import serving, tool
from rig.steps import expect, refute, require, run_steps, select_steps, until
from rig.values import same

# This resolves to 127.0.0.1, but the commands take it for another computer. They would not follow a single broker to another port of localhost.
FAR_HOST = "127.1"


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
    with (serving([binary, "--temporary"], directory / "own.log") as own,
          far_broker(binary, directory, own["bootstrap_servers"].replace("127.0.0.1", FAR_HOST)) as (named, mapped)):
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
            with far_broker(binary, directory, f"{FAR_HOST}:{port}") as (named, _), log.open("w") as errors, contextlib.ExitStack() as stack:
                command = [str(binary), "consume", "orders", "-e", "-X", "request.timeout.ms=600000", *named]
                stack.callback(stack.enter_context(subprocess.Popen(command, stderr=errors)).kill)
                until("a warning names the option", lambda: "--map-address" in log.read_text(), 30)
                expect(f"--map-address {FAR_HOST}:{port}=localhost:PORT", log.read_text())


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


def no_command_takes_one_broker_for_three(binary: Path, directory: Path) -> None:
    """The brokers advertise ports of this computer, as with `kubectl port-forward`. In the end, all of those lead to the first broker."""
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(directory / "three", binary, settings=["offsets.topic.num.partitions=3", "broker.session.timeout.ms=60000"]))
        forwards, tunnels = ([stack.enter_context(Interceptor(free_ports(1)[0], it.ports[0])) for it in cluster.nodes] for _ in range(2))
        for node, forward in zip(cluster.nodes, forwards, strict=True):
            node.configure(f"advertised.listeners=PLAINTEXT://127.0.0.1:{forward.port},CONTROLLER://127.0.0.1:{node.ports[1]}")
        named = ["-b", cluster.start().nodes[0].address]

        def mapped(ends: list[Interceptor]) -> list[str]:
            return [*named, *(f"--map-address=127.0.0.1:{it.port}=127.0.0.1:{end.port}" for it, end in zip(forwards, ends, strict=True))]

        tool(binary, "topics", "create", "orders", "--partitions", 3, *named)
        for group in "abcdef":
            tool(binary, "groups", "reset-offsets", group, "--create", "--topic", "orders", "--to-earliest", "--execute", *named)
        export, consume = ["export", directory / "groups", "--groups"], ["consume", "orders", "-e"]
        expect("6 groups", tool(binary, *export, *mapped(tunnels)).stderr)
        tool(binary, *consume, *mapped(tunnels))
        expect("are both mapped to", tool(binary, *export, *mapped([tunnels[0]] * 3), code=1).stderr)
        for tunnel in tunnels:
            tunnel.target = cluster.nodes[0].ports[0]
        for command in (export, consume):
            expect("another broker responds there", tool(binary, *command, *mapped(tunnels), code=1).stderr)
        for forward in forwards:
            forward.target = cluster.nodes[0].ports[0]
        expect("list the same groups", tool(binary, *export, *named, code=1).stderr)


def a_silent_bootstrap_server_does_not_hold_up_the_next(binary: Path, directory: Path) -> None:
    """The silent server accepts connections. A command that waited for it would run into this step's timeout."""
    with socket.create_server(("127.0.0.1", 0)) as silent, serving([binary, "--temporary"], directory / "own.log") as ready:
        write(binary, directory, "book", ["-b", ready["bootstrap_servers"]])
        (directory / "patient.properties").write_text("request.timeout.ms=600000\ndefault.api.timeout.ms=600000\n")
        servers = f"127.0.0.1:{silent.getsockname()[1]},{ready['bootstrap_servers']}"
        for words, output in (("topics list", "orders\n"), ("consume orders -e", "book\n"), ("console-consumer --topic orders --from-beginning --max-messages 1", "book\n")):
            command = [str(binary), *words.split(), "--bootstrap-server", servers, "--command-config", str(directory / "patient.properties")]
            same(subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout, output, f"the output of {words}")


STEPS = [no_command_uses_another_cluster_at_the_advertised_address, the_option_is_named_long_before_a_timeout, a_consumer_outlives_a_temporary_broker,
         no_command_takes_one_broker_for_three, a_silent_bootstrap_server_does_not_hold_up_the_next]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory(prefix="ottla-tunnels-") as directory:
        return tuple(run_steps(select_steps(STEPS, arguments.step), software.ottla(), Path(directory)))
