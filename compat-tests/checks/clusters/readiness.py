"""A node whose login is refused is neither ready nor healthy, and recovers. /in-sync fails while a broker is not in the ISR."""

import argparse
import contextlib
import http.client
import subprocess
import tempfile

from rig import add_option
from rig.broker import free_ports
from rig.cluster import Cluster, Node
from rig.security import PLAIN, SCRAM_512, Login, Security
from rig.steps import expect, run_steps, until

REFUSED = "the login at other brokers fails"
# /in-sync names partitions only if the metrics show them to anyone.
SETTINGS = ["replica.lag.time.max.ms=2000", "ottla.http.metrics.login.enable=false"]


class Site:
    """Three secured nodes with both roles, and a topic on all of them."""

    def __init__(self, stack: contextlib.ExitStack, binary: str | None) -> None:
        self.stack, self.security = stack, Security()
        self.directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-readiness-"))
        self.cluster = stack.enter_context(Cluster(self.directory, binary, settings=SETTINGS, security=self.security))
        self.ports = dict(enumerate(free_ports(4), 1))
        for node in self.cluster.nodes:
            node.configure(f"ottla.http.listener=127.0.0.1:{self.ports[node.number]}")
        self.cluster.start()
        self.client = ["--command-config", str(self.security.admin.file(self.directory))]
        self.administer("topics", "--create", "--topic", "copied", "--partitions", "3")

    def administer(self, *words: str) -> None:
        first = self.cluster.nodes[0]
        expect("^0 ", ottla(first, *words, "--bootstrap-server", first.address, *self.client))

    def get(self, node: Node, path: str) -> str:
        """The status and the body."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.ports[node.number], timeout=10)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return f"{response.status} {response.read().decode()}"

    def wait_for(self, node: Node, path: str, text: str) -> None:
        until(f"{path} of node {node.number} has {text!r}", lambda: text in self.get(node, path), 30)


def ottla(node: Node, *words: str) -> str:
    """The exit code and the output."""
    done = subprocess.run([node.binary, *words], capture_output=True, text=True, timeout=60, check=False)
    return f"{done.returncode} {done.stdout}{done.stderr}"


def healthcheck(node: Node, *flags: str) -> str:
    return ottla(node, "healthcheck", str(node.properties), "--timeout", "30", *flags)


def healthy_nodes_are_in_sync(site: Site) -> None:
    for node in site.cluster.nodes:
        site.wait_for(node, "/in-sync", "200 in sync in 3 partitions")
        expect("^0 .* in sync in 3 partitions", healthcheck(node, "--in-sync"))
        expect("^0 ", healthcheck(node, *site.client, "--override", "ottla.http.listener="))


def a_wrong_password_fails_until_it_is_accepted(site: Site) -> None:
    node, login = site.cluster.nodes[2], Login("later", "later-secret", SCRAM_512)
    node.stop()
    node.configure(f"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={login.jaas()}").start()
    expect("^503 ", site.get(node, "/ready"))
    site.wait_for(node, "/ready", f"503 {REFUSED}")
    for flags in ([], ["--in-sync"], site.client, [*site.client, "--override", "ottla.http.listener="]):
        expect(f"^1 .*{REFUSED}", healthcheck(node, *flags))
    for other in site.cluster.nodes[:2]:
        site.wait_for(other, "/in-sync", "200 ")
    site.administer("configs", "--alter", "--user", login.user, "--add-config", f"{SCRAM_512}=[password={login.password}]")
    site.wait_for(node, "/ready", "200 ready")
    expect("^0 ", healthcheck(node))


def a_broker_that_may_not_replicate_is_ready_but_not_in_sync(site: Site) -> None:
    """Its new user has no rights yet."""
    node = site.cluster.nodes[2]
    site.wait_for(node, "/in-sync", "503 not in sync in 3 of 3 partitions\ncopied-0: not in the ISR\n")
    expect("^1 .*copied-2: not in the ISR", healthcheck(node, "--in-sync"))
    site.administer("acls", "--add", "--allow-principal", "User:later", "--operation", "ClusterAction", "--cluster")
    site.wait_for(node, "/in-sync", "200 in sync in 3 partitions")


def a_controller_with_a_wrong_password_is_not_ready(site: Site) -> None:
    first, (port,) = site.cluster.nodes[0], free_ports(1)
    listener = f"CONTROLLER://127.0.0.1:{port}"
    settings = ["process.roles=controller", f"listeners={listener}", f"advertised.listeners={listener}", f"ottla.http.listener=127.0.0.1:{site.ports[4]}",
                "controller.quorum.bootstrap.servers=" + site.cluster.controllers]
    node = site.stack.enter_context(Node(site.directory, 4, [port, port], "", settings, ["--no-initial-controllers"], binary=first.binary,
                                         security=site.security))
    node.format().start()
    site.wait_for(node, "/in-sync", "200 in sync with the metadata log")
    expect("^0 ", healthcheck(node))
    node.stop()
    node.configure(f"listener.name.controller.plain.sasl.jaas.config={Login('node', 'wrong', PLAIN).jaas()}").start()
    site.wait_for(node, "/ready", "the login at a controller fails")
    expect("^1 .*the login at a controller fails", healthcheck(node))


def options(parser: argparse.ArgumentParser) -> None:
    add_option.binary(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with contextlib.ExitStack() as stack:
        steps = [healthy_nodes_are_in_sync, a_wrong_password_fails_until_it_is_accepted, a_broker_that_may_not_replicate_is_ready_but_not_in_sync,
                 a_controller_with_a_wrong_password_is_not_ready]
        return tuple(run_steps(steps, Site(stack, arguments.binary)))
