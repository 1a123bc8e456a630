"""Crashes all replicas of a partition, and takes records from one of them: the others still have them, so none is lost.

Files are cut to what a power failure would leave of them."""

import contextlib
import json
import re
import shutil
import tempfile
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from pathlib import Path

from rig import add_option, software, wire
from rig.cluster import Cluster, Node
from rig.steps import expect, run_steps, select_steps, until

TOPIC = "kept"
# No checkpoint shows that a log was longer.
SETTINGS = ["replica.high.watermark.checkpoint.interval.ms=600000"]


def leaders(cluster: Cluster, topic: str = TOPIC) -> list[tuple[int, int]]:
    """The leader and the number of in-sync replicas of each partition."""
    return list(wire.leaders(cluster.ask(wire.metadata([topic]))).values())


def wait_for_replicas(cluster: Cluster, count: int = 3, topic: str = TOPIC) -> None:
    def are_in_sync() -> bool:
        found = leaders(cluster, topic)
        return bool(found) and all(leader > 0 and in_sync == count for leader, in_sync in found)

    until(f"{count} replicas are in sync", are_in_sync, 20, 0.02)


def ask_leader(cluster: Cluster, request: bytes) -> bytes:
    with contextlib.closing(wire.Connection(cluster.nodes[leaders(cluster)[0][0] - 1].address, timeout=20)) as connection:
        return bytes(connection.call(request))


def produce(cluster: Cluster, numbers: range) -> None:
    """One batch for each record. All have the same size."""
    for number in numbers:
        request = wire.produce(TOPIC, {0: wire.batch([b"record-%03d" % number + b"." * 100])})

        def is_acknowledged(request: bytes = request) -> bool:
            return bool(wire.produced(TOPIC, ask_leader(cluster, request))[0] == 0)

        until("a record is acknowledged", is_acknowledged, 20, 0.02)


def expect_records(cluster: Cluster, count: int, replicas: int = 3) -> None:
    wait_for_replicas(cluster, replicas)
    found: set[int] = set()

    def are_read() -> bool:
        for offset in range(count):
            if offset not in found:
                found.update(map(int, re.findall(rb"record-(\d+)", ask_leader(cluster, wire.fetch(TOPIC, {0: offset})))))
        return len(found) == count

    with contextlib.suppress(RuntimeError):
        until("all records are read", are_read, 3)
    if len(found) != count:
        raise RuntimeError(f"{len(found)} of {count} records are left")


@contextlib.contextmanager
def with_records(binary: str, count: int, *settings: str, nodes: int = 3) -> Iterator[Cluster]:
    """The first three nodes have the replicas, and the first leads."""
    with tempfile.TemporaryDirectory(prefix="ottla-power-") as directory, Cluster(directory, binary, nodes, settings=[*SETTINGS, *settings]) as cluster:
        cluster.start()
        cluster.ask(wire.create_assigned_topic(TOPIC, 1, [1, 2, 3]))
        wait_for_replicas(cluster)
        produce(cluster, range(count))
        yield cluster


def start(*nodes: Node) -> None:
    """Each a moment after the one before."""
    for node in nodes:
        node.spawn()
        time.sleep(0.3)
    for node in nodes:
        node.wait_until_ready()


def kill(*nodes: Node) -> None:
    """All at once, so that none sees the end of another."""
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.kill()


def segments(node: Node) -> list[Path]:
    return sorted(node.data.glob(f"{TOPIC}-0/*.log"))


def lose_second_half(node: Node) -> None:
    (segment,) = segments(node)
    segment.write_bytes(segment.read_bytes()[:segment.stat().st_size // 2])


def seem_rebooted(*nodes: Node) -> None:
    """All nodes share this computer's boot. These get the note of another one."""
    for node in nodes:
        note = node.data / "last-boot.json"
        if note.exists():
            note.write_text(json.dumps({**json.loads(note.read_text()), "bootId": "earlier"}))


def the_last_node_back_has_lost_records(binary: str) -> None:
    with with_records(binary, 120) as cluster:
        kill(*cluster.nodes)
        lose_second_half(cluster.nodes[2])
        seem_rebooted(*cluster.nodes)
        start(*cluster.nodes)
        expect_records(cluster, 120)


def kill_followers_then_leader(cluster: Cluster) -> None:
    """Five nodes keep their quorum for long enough to notice the first two."""
    kill(*cluster.nodes[1:3])
    wait_for_replicas(cluster, 1)
    kill(cluster.nodes[0])
    lose_second_half(cluster.nodes[0])


def the_followers_are_killed_and_the_leader_loses_power(binary: str) -> None:
    with with_records(binary, 20, "min.insync.replicas=1", nodes=5) as cluster:
        kill_followers_then_leader(cluster)
        start(*cluster.nodes[:3])
        expect_records(cluster, 20)


def an_absent_replica_is_waited_for_until_a_limit_is_set(binary: str) -> None:
    with with_records(binary, 20, "ottla.unclean.recovery.timeout.ms=-1", nodes=5) as cluster:
        first, second = cluster.nodes[:2]
        kill_followers_then_leader(cluster)
        start(first, second)
        until("a warning names the broker", lambda: "broker 3 is not available" in first.tail(), 10)
        describe = [binary, "topics", "--bootstrap-server", first.address, "--describe", "--topic", TOPIC]
        expect("Leader: none", software.sh(describe, timeout=60))
        software.sh([binary, "configs", "--bootstrap-server", first.address, "--alter", "--entity-type", "brokers", "--entity-default",
                     "--add-config", "ottla.unclean.recovery.timeout.ms=1000"], timeout=60)
        expect_records(cluster, 20, replicas=2)


def a_node_gets_an_older_snapshot_of_its_volume(binary: str) -> None:
    with with_records(binary, 10) as cluster:
        node = cluster.nodes[2]
        node.stop()
        snapshot = shutil.copytree(node.data, node.directory / "snapshot")
        node.start()
        wait_for_replicas(cluster)
        produce(cluster, range(10, 20))
        kill(*cluster.nodes)
        shutil.rmtree(node.data)
        snapshot.rename(node.data)
        seem_rebooted(*cluster.nodes[:2])
        start(*cluster.nodes)
        expect_records(cluster, 20)


def a_replica_with_a_hole_is_the_preferred_leader(binary: str) -> None:
    with with_records(binary, 0) as cluster:
        node = cluster.nodes[0]
        software.sh([binary, "configs", "--bootstrap-server", node.address, "--alter", "--entity-type", "topics", "--entity-name", TOPIC,
                     "--add-config", "internal.segment.bytes=3600"], timeout=60)
        produce(cluster, range(70))
        kill(node)
        second = segments(node)[1]
        damaged = bytearray(second.read_bytes())
        damaged[len(damaged) // 4 + 100] ^= 1
        second.write_bytes(damaged)
        (node.data / "recovery-point-offset-checkpoint").unlink()
        node.start()

        def leads() -> bool:
            cluster.ask(wire.elect_preferred_leaders())
            return leaders(cluster) == [(1, 3)]

        until("the preferred replica leads", leads, 20)
        expect_records(cluster, 70)


def options(parser: ArgumentParser) -> None:
    add_option.binary(parser)
    add_option.step(parser)


def run(arguments: Namespace) -> tuple[int, ...]:
    steps = [the_last_node_back_has_lost_records, the_followers_are_killed_and_the_leader_loses_power, an_absent_replica_is_waited_for_until_a_limit_is_set,
             a_node_gets_an_older_snapshot_of_its_volume, a_replica_with_a_hole_is_the_preferred_leader]
    return run_steps(select_steps(steps, arguments.step), arguments.binary or software.ottla())
