"""Changes `advertised.listeners` of running brokers: in a cluster, across restarts, and before Apache Kafka takes the data back.

It also checks what the listener of `--docker-port` advertises."""

import argparse
import json
import re
import subprocess
import tempfile
from contextlib import closing

from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.proxy import Proxy
from rig.steps import expect, require, run_steps, select_steps, until

KEY = "advertised.listeners"


def tool(binary: str, line: str, text: str = "") -> str:
    return subprocess.run([binary, *line.split()], input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120,
                          check=False).stdout


def advertise(binary: str, server: str, node: int, address: str) -> str:
    return tool(binary, f"configs --bootstrap-server {server} --alter --broker {node} --add-config {KEY}=[PLAINTEXT://{address}]")


def addresses(binary: str, server: str) -> list[str]:
    """In the order of the brokers' ids."""
    listed = re.findall(r"(?m)^(\d+) +(\S+) +(\d+)", tool(binary, f"cluster list-endpoints --bootstrap-server {server}"))
    return [f"{host}:{port}" for _, host, port in sorted(listed)]


def a_cluster_follows_and_no_leader_changes(binary: str) -> None:
    """Each broker moves to a proxy and on to another one, and the first proxies stop."""
    with tempfile.TemporaryDirectory() as directory, Cluster(directory, binary) as cluster:
        cluster.start()
        cluster.ask(wire.create_topics("numbers", 3, 3))
        topic = f"--bootstrap-server {cluster.address} --topic numbers"
        until("all are in sync", lambda: len(re.findall(r"Isr: \d,\d,\d", tool(binary, f"topics {topic} --describe"))) == 3)
        before = tool(binary, f"topics {topic} --describe")
        expect("address of broker 2", advertise(binary, cluster.address, 1, cluster.nodes[1].address))
        proxies: list[Proxy] = []

        def move() -> list[str]:
            wanted = []
            for node, port in zip(cluster.nodes, free_ports(3), strict=True):
                proxies.append(Proxy(port, node.ports[0]))
                proxies[-1].start()
                wanted.append(f"127.0.0.1:{port}")
                expect("Completed", advertise(binary, node.address, node.number, wanted[-1]))
            until("all brokers have the new addresses", lambda: all(addresses(binary, node.address) == wanted for node in cluster.nodes))
            return wanted

        try:
            move()
            wanted = move()
            for _ in cluster.nodes:
                proxies.pop(0).stop()
            tool(binary, f"console-producer {topic} --reader-property parse.key=true", "".join(f"{key}\tv\n" for key in range(30)))
            expect(re.escape(before), tool(binary, f"topics {topic} --describe"))
            cluster.nodes[0].kill()
            cluster.nodes[0].start()
            until("the restarted broker has its dynamic address", lambda: addresses(binary, cluster.nodes[0].address) == wanted)
            expect("total of 30", tool(binary, f"console-consumer {topic} --from-beginning --max-messages 30"))
        finally:
            for proxy in proxies:
                proxy.stop()


def a_wrong_address_can_be_removed(binary: str) -> None:
    with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=binary) as broker:
        broker.format()
        broker.start()
        expect("broker id must be specified",
               tool(binary, f"configs --bootstrap-server {broker.address} --alter --broker-defaults --add-config {KEY}=PLAINTEXT://localhost:1"))
        for server in f"--bootstrap-server {broker.address}", f"--bootstrap-controller 127.0.0.1:{broker.ports[1]}":
            expect("Completed", advertise(binary, broker.address, 1, f"127.0.0.1:{free_ports(1)[0]}"))
            expect("Completed", tool(binary, f"configs {server} --alter --broker 1 --delete-config {KEY}"))
            until("the static address is back", lambda: addresses(binary, broker.address) == [broker.address])


def a_start_warns_of_a_stored_address_that_differs(binary: str) -> None:
    with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=binary) as broker:
        broker.format()
        broker.start()
        for address in broker.address, f"localhost:{broker.ports[0]}":
            expect("Completed", advertise(binary, broker.address, 1, address))
            broker.stop()
            broker.start()
        warnings = "\n".join(re.findall(f"WARN.*{KEY}.*", broker.log.read_text()))
        expect(rf"\A.*=PLAINTEXT://localhost:\d+ overrides the static PLAINTEXT://{broker.address}.*\Z", warnings)
        expect("Completed", tool(binary, warnings.split("`")[1].removeprefix("ottla ")))
        expect(broker.address, addresses(binary, broker.address)[0])


def kafka_uses_the_static_address(binary: str) -> None:
    with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=binary) as broker:
        broker.format()
        broker.start()
        dynamic, configs = f"localhost:{broker.ports[0]}", f"configs --bootstrap-server {broker.address} --broker 1"
        expect("Completed", advertise(binary, broker.address, 1, dynamic))
        expect(dynamic, addresses(binary, broker.address)[0])
        expect(f"{KEY}=PLAINTEXT://{dynamic}", tool(binary, f"{configs} --describe"))
        broker.stop()
        with Broker(directory, kafka=True, ports=broker.ports) as kafka:
            kafka.start()
            expect(broker.address, addresses(binary, broker.address)[0])
            expect("Completed", tool(binary, f"{configs} --alter --add-config log.retention.ms=1000000"))
            kafka.stop()
        broker.start()
        expect(dynamic, addresses(binary, broker.address)[0])
        expect("Completed", tool(binary, f"{configs} --alter --delete-config {KEY}"))
        expect(broker.address, addresses(binary, broker.address)[0])


def only_the_port_for_docker_advertises_its_name(binary: str) -> None:
    """Docker Desktop connects from loopback, as this does. The name is not looked up."""
    for subcommand in [], ["cluster", "--nodes=1"]:
        (port,) = free_ports(1)
        command = [binary, *subcommand, "--port=0", "--temporary", "--json", "--stop-with-stdin", f"--docker-port={port}"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
            assert process.stdout
            require(line := process.stdout.readline(), f"{command} did not start")
            for address, is_told in (f"127.0.0.1:{port}", True), (json.loads(line)["bootstrap_servers"], False):
                with closing(wire.Connection(address)) as connection:
                    response = connection.call(wire.metadata())
                require((b"host.docker.internal" + port.to_bytes(4, "big") in response) == is_told, f"{address} responds with {response!r}")


def options(parser: argparse.ArgumentParser) -> None:
    add_option.binary(parser)
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    steps = [a_cluster_follows_and_no_leader_changes, a_wrong_address_can_be_removed, a_start_warns_of_a_stored_address_that_differs,
             kafka_uses_the_static_address, only_the_port_for_docker_advertises_its_name]
    return tuple(run_steps(select_steps(steps, arguments.step), str(arguments.binary or software.ottla())))
