"""Runs `ottla status` against Kafka, and against a cluster of Ottla that loses one node and then its quorum."""

import argparse
import json
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from rig import add_option, software
from rig.broker import Broker
from rig.cluster import Cluster
from rig.seeds import tool
from rig.steps import expect, require, run_steps, select_steps, until
from rig.values import same


def status(binary: Path, address: str) -> dict[str, Any]:
    done = subprocess.run([binary, "status", "--json", "-b", address], capture_output=True, text=True, timeout=120, check=False)
    found = dict(json.loads(done.stdout))
    require(done.returncode == 0 or None in (found["controller"], found["groups"]), f"nothing is unknown, but: {done.stderr}")
    return found


def kafka_has_a_status(binary: Path) -> None:
    with tempfile.TemporaryDirectory() as directory, Broker(directory, kafka=True, settings=["offsets.topic.num.partitions=2", "broker.rack=east"]) as broker:
        broker.format().start()
        tool(binary, "topics", "create", "orders", "-p", "3", "-b", broker.address)
        tool(binary, "groups", "reset-offsets", "readers", "--create", "--topic", "orders", "--to-earliest", "--execute", "-b", broker.address)
        found = status(binary, broker.address)
        expect(f"cluster.id={found.pop('cluster_id')}\n", (broker.data / "meta.properties").read_text())
        same(found, {"controller": 1, "brokers": [{"id": 1, "address": broker.address, "rack": "east", "fenced": False}], "topics": 1, "internal_topics": 1,
                     "groups": 1, "partitions": 5, "unhealthy_partitions": 0, "offline_partitions": 0, "under_replicated_partitions": 0})


def dead_nodes_are_shown(binary: Path) -> None:
    with tempfile.TemporaryDirectory() as directory, Cluster(directory, binary) as cluster:
        first, second, third = cluster.start().nodes
        for topic, replicas in (("single", "1,3"), ("replicated", "1:2:3,3:1:2,1:2:3")):
            tool(binary, "topics", "create", topic, "--replica-assignment", replicas, "-b", first.address)
        # A Metadata response names a random broker as the controller.
        same({status(binary, node.address)["controller"] for node in cluster.nodes * 3}, {cluster.active_controller()})
        third.kill()
        until("node 3 has left all partitions", lambda: status(binary, first.address)["unhealthy_partitions"] == 4)
        expect(rf"node 2 at {second.address}\n +node 3 at {third.address} \(fenced\)\n(.*\n)+Partitions  5 in total, 4 unhealthy \(1 offline, 3 under-replicated\)\n",
               software.sh([binary, "status", "-b", first.address]))
        second.kill()
        until("the controller is unknown", lambda: status(binary, first.address)["controller"] is None)


STEPS = [kafka_has_a_status, dead_nodes_are_shown]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    return run_steps(select_steps(STEPS, arguments.step), software.ottla())
