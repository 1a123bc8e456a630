"""Proxies in front of the nodes restart: no broker is fenced. One that is killed still is, without a timeout."""

import argparse
import contextlib
import tempfile
import time
from collections.abc import Sequence

from rig import add_option, wire
from rig.broker import free_ports
from rig.cluster import Cluster
from rig.proxy import Proxy
from rig.steps import run_steps, until

TOPIC = "spread"
ALARM = "has ended; fencing it"
# No session expires during this check.
SETTINGS = ["broker.session.timeout.ms=600000"]


class Site:
    """Three nodes. Each advertises the ports of two proxies, and listens on others."""

    def __init__(self, stack: contextlib.ExitStack, binary: str | None) -> None:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-proxies-"))
        self.cluster = stack.enter_context(Cluster(directory, binary, settings=SETTINGS))
        self.of_brokers: list[Proxy] = []
        self.of_controllers: list[Proxy] = []
        for node in self.cluster.nodes:
            broker, controller = free_ports(2)
            node.configure(f"listeners=PLAINTEXT://127.0.0.1:{broker},CONTROLLER://127.0.0.1:{controller}")
            self.of_brokers.append(Proxy(node.ports[0], broker))
            self.of_controllers.append(Proxy(node.ports[1], controller))
        for proxy in self.of_brokers + self.of_controllers:
            proxy.start()
            stack.callback(proxy.stop)
        self.cluster.start()
        self.cluster.ask(wire.create_topics(TOPIC, 3, 3))

    def leaders(self) -> dict[tuple[str, int], tuple[int, int]]:
        return dict(wire.leaders(self.cluster.ask(wire.metadata([TOPIC]), seconds=2)))

    def settle(self) -> None:
        until("all replicas are in sync", lambda: [size for _, size in self.leaders().values()] == [3] * 3, 20)
        # The controllers connect to each broker at least once a second.
        time.sleep(1.2)

    def restart(self, proxies: Sequence[Proxy]) -> None:
        self.settle()
        before = self.leaders()
        for proxy in proxies:
            proxy.stop()
        time.sleep(1)
        for proxy in proxies:
            proxy.start()
        time.sleep(1.5)
        alarms = [line for node in self.cluster.nodes for line in node.log.read_text().splitlines() if ALARM in line]
        if alarms or self.leaders() != before:
            raise RuntimeError(f"the leaders were {before} and are {self.leaders()}: {alarms}")


def the_proxies_of_the_brokers_restart(site: Site) -> None:
    site.restart(site.of_brokers)


def all_proxies_restart(site: Site) -> None:
    site.restart(site.of_brokers + site.of_controllers)


def a_broker_that_ends_with_its_proxies_is_replaced(site: Site) -> None:
    site.settle()
    place = site.cluster.active_controller() % 3
    node, begun = site.cluster.nodes[place], time.monotonic()
    node.kill()
    site.of_brokers[place].stop()
    site.of_controllers[place].stop()
    until("it has left the ISR", lambda: all(leader != node.number and size == 2 for leader, size in site.leaders().values()), 20, pause=0.002)
    print(f"      after {(time.monotonic() - begun) * 1000:.0f} ms")


def options(parser: argparse.ArgumentParser) -> None:
    add_option.binary(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with contextlib.ExitStack() as stack:
        steps = [the_proxies_of_the_brokers_restart, all_proxies_restart, a_broker_that_ends_with_its_proxies_is_replaced]
        return tuple(run_steps(steps, Site(stack, arguments.binary)))
