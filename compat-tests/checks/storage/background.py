"""Compaction, tiering and the background check run without pause on three nodes that are killed: they raise no alarm and lose nothing.

In each round, a node is away for longer than `delete.retention.ms`. Then it leads all partitions, and must serve what the clients
(clients/keyed.py) have written. No file is damaged, so each finding is a false one.
The load has transactions and tombstones. No node may set anything aside, and each must serve the last value of each key and exactly the committed
records."""

import contextlib
import json
import random
import re
import shutil
import subprocess
import tempfile
import time
import urllib.request
from collections import Counter
from pathlib import Path

from checks.clusters.cluster import heal
from checks.coordination.transactions import CONFLUENT_KAFKA
from checks.storage.damage import tool
from rig import add_option, software, tiering, wire
from rig.broker import free_ports
from rig.cluster import Cluster
from rig.steps import until
from rig.values import same

SETTINGS = [*tiering.SETTINGS, "ottla.log.verify.interval.ms=200", "ottla.log.verify.bytes.per.second=20000000", "log.cleaner.backoff.ms=200",
            "log.cleaner.min.cleanable.ratio=0.01", "log.cleaner.delete.retention.ms=1000", "auto.leader.rebalance.enable=false"]
TOPICS = {"equal": ["cleanup.policy=compact", "segment.ms=600"], "changing": ["cleanup.policy=compact", "segment.ms=1000"],
          "tiered": ["remote.storage.enable=true", "internal.segment.bytes=8000", "local.retention.bytes=1"]}
TRANSACTION_STATE = "__transaction_state"
ALARM = re.compile(r".*(?:Damage in|Repaired|panicked|renamed a stray|set aside).*")
# What must have happened, and the lines that show it.
EVENTS = {"compactions": "cleaned log", "copies to the store": "Copied offsets"}


def options(parser):
    parser.add_argument("--seconds", type=int, default=120, help="duration of the load with kills")
    add_option.seed(parser)
    add_option.release(parser)
    add_option.binary(parser)


def expect_no_alarm(cluster, ports):
    for node, port in zip(cluster.nodes, ports):
        alarms = ALARM.findall(node.log.read_text(errors="replace")) + [*node.data.glob("*-stray"), *node.data.glob("*/*.damaged")]
        same(alarms, [], f"alarms of node {node.number}")
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=30) as response:
            found = re.search(r"(?m)^ottla_log_damage_found_total (\S+)", response.read().decode())
        same(float(found.group(1)), 0, f"findings of node {node.number}")


def checked_bytes(node):
    """What the thread of the background check has read since the node's start; 0 where the system does not tell."""
    for task in Path(f"/proc/{node.process.pid}/task").glob("*"):
        with contextlib.suppress(OSError):
            if (task / "comm").read_text().strip() == "log-repair":
                return int(re.search(r"rchar: (\d+)", (task / "io").read_text()).group(1))
    return 0


def lead(cluster, node):
    """Makes the node the leader of the clients' partitions and their coordinator."""
    names, plan = [*TOPICS, TRANSACTION_STATE], node.directory / "plan.json"
    replicas = [node.number, *(other.number for other in cluster.nodes if other is not node)]
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": name, "partition": 0, "replicas": replicas} for name in names]}))
    tool(node, "reassign-partitions", "--execute", "--reassignment-json-file", plan)

    def leads():
        cluster.ask(wire.elect_preferred_leaders())
        return {leader for leader, _ in wire.leaders(cluster.ask(wire.metadata(names))).values()} == {node.number}
    until(f"node {node.number} leads", leads)


def compare(clients, node, extent):
    """Returns the clients' counts."""
    print(extent, file=clients.stdin, flush=True)
    result = clients.stdout.readline().strip()
    if not result.startswith("ok"):
        raise RuntimeError(f"while node {node.number} leads: {result or 'the clients have ended'}")
    return result.removeprefix("ok ")


def disturb(cluster, ports, clients, chance, seconds):
    deadline, counts = time.monotonic() + seconds, Counter()
    while time.monotonic() < deadline:
        time.sleep(chance.uniform(2, 6))
        expect_no_alarm(cluster, ports)
        node, absence = chance.choice(cluster.nodes), chance.uniform(2, 10)
        counts.update({"kills": 1, "KiB checked": checked_bytes(node) >> 10})
        node.kill()
        time.sleep(absence)
        node.start()
        heal(cluster)
        lead(cluster, node)
        print(f"node {node.number} was away for {absence:.1f} s, and leads: {compare(clients, node, 'newest')}", flush=True)
    for node in cluster.nodes:
        lead(cluster, node)
        compare(clients, node, "all")
        counts["KiB checked"] += checked_bytes(node) >> 10
    expect_no_alarm(cluster, ports)
    return counts


def run(arguments):
    program = software.python("keyed.py", CONFLUENT_KAFKA)()
    binary = arguments.binary or software.ottla(arguments.release)
    directory = Path(tempfile.mkdtemp(prefix="ottla-background-"))
    print(f"{arguments.seconds} seconds, seed {arguments.seed}, files in {directory}", flush=True)
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(directory, binary, settings=[*SETTINGS, f"ottla.remote.storage.url=file://{directory}/store"]))
        ports = free_ports(len(cluster.nodes))
        for node, port in zip(cluster.nodes, ports):
            node.configure(f"ottla.http.listener=127.0.0.1:{port}")
        first = cluster.start().nodes[0]
        for name, settings in TOPICS.items():
            tool(first, "topics", "--create", "--topic", name, *(f"--config={setting}" for setting in settings))
        clients = subprocess.Popen([*program, cluster.address, str(arguments.seed)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        stack.callback(clients.kill)
        until("the first transaction", lambda: (TRANSACTION_STATE, 0) in wire.leaders(cluster.ask(wire.metadata())))
        tool(first, "configs", "--alter", "--entity-type", "topics", "--entity-name", TRANSACTION_STATE, "--add-config", "segment.ms=2000")
        counts = disturb(cluster, ports, clients, random.Random(arguments.seed), arguments.seconds)
        logs = "".join(node.log.read_text(errors="replace") for node in cluster.nodes)
    counts.update({name: logs.count(line) for name, line in EVENTS.items()})
    print(", ".join(f"{number} {name}" for name, number in counts.items()))
    same([name for name in EVENTS if not counts[name]], [], "what has not happened")
    shutil.rmtree(directory)
    return 1, 0
