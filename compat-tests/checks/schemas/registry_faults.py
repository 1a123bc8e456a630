"""Kills and pauses three nodes while clients register schemas at all of them: none is lost, and no id has two meanings.

The responses are judged together with every record of `_schemas`, since another registry may continue that topic.
Clients also delete schemas. No version may have two meanings, and no incompatible schema may get in."""

import argparse
import itertools
import random
import signal
import tempfile
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from rig import add_option, software, wire
from rig.broker import free_ports
from rig.cluster import Cluster
from rig.registry import TOPIC, Registry, compact, listener, read_topic
from rig.steps import run_steps, until

CLIENTS_PER_NODE = 3
SETTINGS = ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500", "replica.lag.time.max.ms=3000"]
# Long enough for the others to go on without the node.
PAUSE_SECONDS = 8
FAULTS = [("kill", "leader"), ("pause", "leader"), ("kill", "follower"), ("pause", "follower"), ("kill", "all"), ("pause", "two"), ("kill", "two")]


class Version(NamedTuple):
    subject: str
    version: int
    id: int
    schema: str

    @classmethod
    def of(cls, fields: dict[str, Any]) -> Version:
        return cls(*(fields[name] for name in cls._fields))


class Load:
    """The first word of a subject says what its clients do:

    - `growing`: add compatible versions, and so compete for version numbers;
    - `contested`: offer schemas that exclude each other, so that only one may get in;
    - `shared`: register one schema in several subjects, where it must get one id;
    - `removed`: delete the schema for good, which must not free its id."""

    def __init__(self, ports: list[int]) -> None:
        self.ports = ports
        self.stopped = threading.Event()
        self.numbers = itertools.count()
        self.acknowledged: list[Version] = []
        self.removed: set[str] = set()
        # Port and status of each registration.
        self.statuses: list[tuple[int, int]] = []
        self.problems: list[str] = []
        # The records of the topic, once the load has ended.
        self.records: list[tuple[Any, Any]] = []

    def client(self, port: int, rng: random.Random) -> None:
        # It outlasts a pause, to see what the node responds afterwards.
        registry = Registry(port, timeout=30)
        readers = [Registry(other, timeout=0.3) for other in self.ports if other != port]
        while not self.stopped.wait(rng.uniform(0, 0.04)):
            number = next(self.numbers)
            kind = rng.choice(["growing", "contested", "shared", "removed"])
            subject = f"{kind}-{number // 20 if kind in ('growing', 'contested') else number}"
            doc = str(number // 20 if kind == "shared" else number)
            schema = compact({"type": "fixed", "name": kind, "doc": doc, "size": number if kind == "contested" else 1})
            status, response = registry.call("POST", f"/subjects/{subject}/versions", {"schema": schema})
            self.statuses.append((port, status))
            if status == 200:
                self.acknowledged.append(Version(subject, response["version"], response["id"], schema))
                status, found = rng.choice(readers).call("GET", f"/schemas/ids/{response['id']}")
                if 400 <= status < 500 or (status == 200 and found["schema"] != schema):
                    self.problems.append(f"after {response}, another node responds with {found}")
                if kind == "removed" and all(registry.call("DELETE", f"/subjects/{subject}{query}")[0] == 200 for query in ("", "?permanent=true")):
                    self.removed.add(subject)
            elif 400 <= status < 500 and (kind, status) != ("contested", 409):
                self.problems.append(f"{subject} is refused: {response}")

    def wait_for_progress(self, ports: Iterable[int]) -> None:
        start = len(self.statuses)
        until(f"registrations succeed at the ports {ports}", lambda: all(self.statuses[start:].count((port, 200)) >= 10 for port in ports))

    def all_versions(self) -> list[Version]:
        """Each that a client or the topic has ever had."""
        return self.acknowledged + [Version.of(value) for key, value in self.records if key["keytype"] == "SCHEMA" and value]

    def stored_versions(self) -> set[Version]:
        """What compaction would leave."""
        latest = {compact(key): value for key, value in self.records if key["keytype"] == "SCHEMA"}
        return {Version.of(value) for value in latest.values() if value}


def disturb(cluster: Cluster, load: Load, action: str, target: str, rng: random.Random) -> None:
    def partition() -> tuple[int, int]:
        return wire.leaders(cluster.ask(wire.metadata([TOPIC])))[TOPIC, 0]

    until("all replicas are in sync", lambda: partition()[1] == 3)
    leader = cluster.nodes[partition()[0] - 1]
    follower = rng.choice([node for node in cluster.nodes if node is not leader])
    victims = {"leader": [leader], "follower": [follower], "two": [leader, follower], "all": cluster.nodes}[target]
    begun = time.monotonic()
    for node in victims:
        node.process.send_signal(signal.SIGKILL if action == "kill" else signal.SIGSTOP)
    if len(victims) == 1:
        load.wait_for_progress([port for port, node in zip(load.ports, cluster.nodes, strict=True) if node not in victims])
    elif action == "pause":
        time.sleep(PAUSE_SECONDS)
    restored = time.monotonic()
    for node in victims:
        if action == "kill":
            node.process.wait()
            node.spawn()
        else:
            node.process.send_signal(signal.SIGCONT)
    load.wait_for_progress(load.ports)
    others = f"the others write after {restored - begun:.1f} s, " * (len(victims) == 1)
    print(f"      {action} {target}: {others}all write {time.monotonic() - restored:.1f} s after the return", flush=True)


def expect_none(found: Iterable[Any]) -> None:
    if found := list(found):
        raise RuntimeError(f"{len(found)} cases, such as {found[:3]}")


def expect_one(versions: Iterable[Version], field: str, for_each: Callable[[Version], Hashable]) -> None:
    values = defaultdict(set)
    for version in versions:
        values[for_each(version)].add(getattr(version, field))
    expect_none(item for item in values.items() if len(item[1]) > 1)


def clients_get_no_wrong_response(load: Load) -> None:
    expect_none(load.problems)


def no_acknowledged_change_is_lost(load: Load) -> None:
    stored = load.stored_versions()
    expect_none(each for each in set(load.acknowledged) - stored if not each.subject.startswith("removed"))
    expect_none(each for each in stored if each.subject in load.removed)


def ids_and_versions_have_one_meaning(load: Load) -> None:
    versions = load.all_versions()
    expect_one(versions, "schema", lambda each: each.id)
    expect_one(versions, "id", lambda each: each.schema)
    expect_one(versions, "id", lambda each: (each.subject, each.version))
    expect_one(versions, "version", lambda each: (each.subject, each.id))


def no_incompatible_schema_gets_in(load: Load) -> None:
    expect_one((each for each in load.all_versions() if each.subject.startswith("contested")), "schema", lambda each: each.subject)


def all_nodes_serve_the_topic(load: Load) -> None:
    for registry in map(Registry, load.ports):
        served: list[Version] = []
        while page := registry.require("GET", f"/schemas?deleted=true&offset={len(served)}&limit=1000"):
            served += map(Version.of, page)
        expect_none(set(served) ^ load.stored_versions())


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rounds", type=int, default=2 * len(FAULTS), help="the number of faults")
    add_option.seed(parser, default=1)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    software.need("kcat")
    rng = random.Random(arguments.seed)
    with tempfile.TemporaryDirectory(prefix="ottla-registry-") as directory, Cluster(directory, settings=SETTINGS) as cluster:
        load = Load(free_ports(3))
        for node, port in zip(cluster.nodes, load.ports, strict=True):
            node.configure(listener(port))
        cluster.start()
        with ThreadPoolExecutor(3 * CLIENTS_PER_NODE) as pool:
            clients = [pool.submit(load.client, port, random.Random(rng.random())) for port in load.ports * CLIENTS_PER_NODE]
            try:
                load.wait_for_progress(load.ports)
                for action, target in itertools.islice(itertools.cycle(FAULTS), arguments.rounds):
                    disturb(cluster, load, action, target, rng)
            except RuntimeError:
                print(*(f"node {node.number}:\n{node.tail(15)}" for node in cluster.nodes), sep="\n")
                raise
            finally:
                load.stopped.set()
                for client in clients:
                    client.result()
        # A node that writes has read all earlier records.
        for port in load.ports:
            Registry(port).require("PUT", f"/config/end-{port}", {"compatibility": "NONE"})
        load.records = read_topic(cluster.address)
        print(f"      {len(load.records)} records; registrations by status (0: no response): {dict(Counter(status for _, status in load.statuses))}")
        return run_steps([clients_get_no_wrong_response, no_acknowledged_change_is_lost, ids_and_versions_have_one_meaning,
                          no_incompatible_schema_gets_in, all_nodes_serve_the_topic], load)
