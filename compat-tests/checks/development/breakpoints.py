"""Real consumers with their default timers stop for 90 s in their handlers, Java under jdb. With `--breakpoints` they go on, and delay nobody.

All clients of a step stop at the same time, each with its own topic and group. To add `--dev`, set KAFKA_OTTLA_DEV_ENABLE=true."""

import argparse
import copy
import re
import signal
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from checks.development.dev import PATIENCE
from rig import add_option, software
from rig.broker import free_ports
from rig.default_clients import CONSUMERS, Application, Desk, desk
from rig.steps import PASSED, Counts, expect, isolated, refute, require, select_steps, total, until
from rig.values import same

CLIENTS = [*(name for name in CONSUMERS if name != "java-share"), "java-3", "librdkafka-static", "java-trio", "java-idle-trio"]
# These are Java processes with three consumers of a classic group, with the number of their topic's partitions.
TRIOS = {"java-trio": 3, "java-idle-trio": 1}
# The broker assigns the partitions of these, also to a member that is stopped.
ASSIGNED_BY_BROKER = ("librdkafka-consumer", "java-consumer", "java-streams")
# They end their own sessions, so their commits can fail.
JOIN_ANEW = ("librdkafka", "librdkafka-static")
# With so many partitions, each of two members gets a share of those of a third.
SHARED_PARTITIONS = 6


class Debugged:
    """A consumer that gets records, and has a breakpoint."""

    def __init__(self, site: Desk, client: str, partitions: int) -> None:
        self.client = client
        self.program = "java-classic" if client in TRIOS else client
        self.peers: list[Application] = []
        self.site = copy.copy(site)
        self.site.name = client
        self.site.create_topic(TRIOS.get(client, partitions))
        address = f"127.0.0.1:{free_ports(1)[0]}"
        agent = f"-agentlib:jdwp=transport=dt_socket,server=y,suspend=n,quiet=y,address={address}"
        self.application = self.site.launch(self.program, JAVA_TOOL_OPTIONS=agent)
        self.jdb = self.attach(address) if client.startswith("java") else None
        self.deliver(self.application.start(3 if client in TRIOS else 1), "before", 90)
        if client in TRIOS:
            until("the three consumers have joined", lambda: re.search(r"Stable +3\b", self.describe("--state")), 90)

    def describe(self, view: str) -> str:
        return self.site.tool(f"{'streams' if self.client == 'java-streams' else 'consumer'}-groups --describe --group {self.client} {view}")

    def add_peers(self) -> None:
        """Starts two other processes, which never stop."""
        self.peers = [self.site.launch(self.program, SKIP_BREAKPOINT="1").start() for _ in range(2)]
        until("the group has three members", lambda: re.search(r"Stable +3\b", self.describe("--state")), 180, pause=1)

    def write_to_all_partitions(self, value: str) -> None:
        for partition in range(SHARED_PARTITIONS):
            self.site.tool(f"produce {self.client} --partition {partition}", f"{value.format(partition)}\n")

    def stop(self) -> None:
        if self.peers:
            self.write_to_all_partitions("breakpoint")
        else:
            self.site.tool(f"produce {self.client}", "breakpoint\n")
        self.application.wait_for({"breakpoint"})

    def attach(self, address: str) -> subprocess.Popen[str]:
        log = self.site.broker.directory / f"jdb-{self.client}.log"
        with log.open("w") as output:
            jdb = self.site.stack.enter_context(subprocess.Popen(["jdb", "-J-Duser.language=en", "-attach", address], stdin=subprocess.PIPE, stdout=output, text=True))
        self.site.stack.callback(jdb.kill)
        print("stop in Defaults.breakpoint", file=jdb.stdin, flush=True)
        until("jdb has set the breakpoint", lambda: "Set breakpoint" in log.read_text())
        return jdb

    def resume(self) -> None:
        if self.jdb:
            print("clear Defaults.breakpoint\ncont", file=self.jdb.stdin, flush=True)
        else:
            self.application.signal(signal.SIGCONT)

    def deliver(self, application: Application, value: str, seconds: float = PATIENCE) -> None:
        """Writes it again and again, since a consumer without a commit begins at the end."""
        def has_arrived() -> bool:
            self.site.tool(f"produce {self.client}", f"{value}\n")
            return value in application.lines
        until(f"the consumer gets {value!r}", has_arrived, seconds, pause=0.5)

    def log(self) -> str:
        return "\n".join(line for line in self.site.broker.log.read_text().splitlines() if f'roup "{self.client}"' in line)


def it_goes_on_without_an_error_or_a_duplicate(stopped: Debugged) -> None:
    expect("keeps member", stopped.log())
    stopped.deliver(stopped.application, "after")
    if stopped.client not in JOIN_ANEW:
        require("committed" in stopped.application.lines, f"it has printed {stopped.application.lines}")
        same(stopped.application.breakpoints, 1, "deliveries of the record")
        refute("(?i)removed|rebalance|has left", stopped.log().partition("keeps member")[2])


def a_new_member_takes_over(stopped: Debugged) -> None:
    expect("keeps member", stopped.log())
    successor = stopped.site.launch(stopped.program, SKIP_BREAKPOINT="1").start()
    stopped.deliver(successor, "after")
    successor.signal(signal.SIGKILL)


def the_partitions_of_a_member_that_leaves_are_read(stopped: Debugged) -> None:
    expect("keeps member", stopped.log())
    leaving, staying = stopped.peers
    leaving.close()
    expected = {f"after-{partition}" for partition in range(SHARED_PARTITIONS)}

    def reads_all_partitions() -> bool:
        # A consumer begins at the end of a partition without a commit, so one write is not enough.
        stopped.write_to_all_partitions("after-{}")
        return expected <= staying.lines

    # Kafka Streams may not leave its group when it closes, and then its session must end first.
    until("the remaining member reads all partitions", reads_all_partitions, 90, pause=2)


def without_the_flag_a_hint_names_it(stopped: Debugged) -> None:
    expect("Hint: .* --breakpoints", stopped.log())


def run_step(step: Callable[[Debugged], None], binary: Path, arguments: argparse.Namespace) -> list[Counts]:
    counts: list[Counts] = []
    name = partial("{}: {}".format, step.__name__.replace("_", " "))
    settings = [] if step is without_the_flag_a_hint_names_it else ["ottla.breakpoints.enable=true"]
    with desk(binary, is_dev=False, settings=settings) as site:
        running, consumers = [], []
        has_peers = step is the_partitions_of_a_member_that_leaves_are_read
        for client in arguments.client or CLIENTS:
            if has_peers and client not in ASSIGNED_BY_BROKER:
                continue
            with isolated(name(client), counts):
                consumer = Debugged(site, client, SHARED_PARTITIONS if has_peers else 1)
                if has_peers:
                    consumer.add_peers()
                running.append(consumer)
        # Only now: on a busy machine, the start of the others would outlast the first one's max.poll.interval.ms.
        for consumer in running:
            with isolated(name(consumer.client), counts):
                consumer.stop()
                consumers.append(consumer)
        time.sleep(arguments.seconds)
        if step is it_goes_on_without_an_error_or_a_duplicate:
            # Each step lets Java's other threads run for a moment.
            for pause in (3, 3, 3, 30):
                for jdb in filter(None, (it.jdb for it in consumers)):
                    print("stepi", file=jdb.stdin, flush=True)
                time.sleep(pause)
            for consumer in consumers:
                consumer.resume()
            # A client learns of its removal only with a heartbeat.
            time.sleep(10)
        for consumer in consumers:
            with isolated(name(consumer.client), counts):
                step(consumer)
                counts.append(PASSED)
                print(f"ok    {name(consumer.client)}", flush=True)
    return counts


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--client", action="append", choices=CLIENTS, help="only this client; can be repeated")
    parser.add_argument("--seconds", type=int, default=90, help="how long the last client stops; more than 45")
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    binary = software.ottla()
    steps = select_steps([it_goes_on_without_an_error_or_a_duplicate, a_new_member_takes_over, the_partitions_of_a_member_that_leaves_are_read,
                          without_the_flag_a_hint_names_it], arguments.step)
    return tuple(total(count for step in steps for count in run_step(step, binary, arguments)))
