"""Two of three nodes return after a crash, and go on without the third."""

import contextlib
import re
import shutil
import time
from collections.abc import Iterator
from pathlib import Path

from checks.storage.damage import contents
from checks.storage.power import SETTINGS, TOPIC, expect_records, kill, leaders, lose_second_half, produce, seem_rebooted, start, wait_for_replicas
from checks.storage.recovery.scenario import create_topic, running_cluster, set_aside_paths
from rig import wire
from rig.cluster import Cluster
from rig.steps import expect, until
from rig.volume import lose_power, write_back

SESSION_SECONDS = 4
SHORT_SESSIONS = [f"broker.session.timeout.ms={SESSION_SECONDS * 1000}", "broker.heartbeat.interval.ms=500"]
# One session until the absent node is fenced, one of waiting for it, and the rest for a busy computer.
ELECTION_SECONDS = 5 * SESSION_SECONDS
RECORDS = 10


@contextlib.contextmanager
def with_partitions(binary: str, *settings: str, volumes: bool = False) -> Iterator[Cluster]:
    """Each node leads a partition, and the first one has records."""
    with running_cluster(binary, *SHORT_SESSIONS, *settings, volumes=volumes) as cluster:
        create_topic(cluster, partitions=3)
        produce(cluster, range(RECORDS))
        yield cluster


def stop_third_and_kill_others(cluster: Cluster) -> None:
    cluster.nodes[2].stop()
    wait_for_replicas(cluster, 2)
    kill(*cluster.nodes[:2])


def go_on_without_third(cluster: Cluster) -> None:
    start(*cluster.nodes[:2])
    try:
        until("nodes 1 and 2 lead all partitions", lambda: all(leader in (1, 2) for leader, _ in leaders(cluster)), ELECTION_SECONDS)
    except RuntimeError as error:
        raise RuntimeError(f"{error}; leaders and ISR sizes are {leaders(cluster)}") from None
    expect_records(cluster, RECORDS, replicas=2)


def expect_service_without_third(binary: str, min_isr: int, stops_cleanly: bool) -> None:
    with with_partitions(binary, f"min.insync.replicas={min_isr}") as cluster:
        if stops_cleanly:
            stop_third_and_kill_others(cluster)
        else:
            kill(*cluster.nodes)
        go_on_without_third(cluster)
        produce(cluster, range(RECORDS, 2 * RECORDS))
        third = cluster.nodes[2].start()
        expect_records(cluster, 2 * RECORDS)
        if paths := set_aside_paths(third):
            raise RuntimeError(f"the late node had nothing to give up, but has set aside {paths}")


def a_stopped_node_stays_absent_with_min_isr_1(binary: str) -> None:
    expect_service_without_third(binary, min_isr=1, stops_cleanly=True)


def a_stopped_node_stays_absent_with_min_isr_2(binary: str) -> None:
    expect_service_without_third(binary, min_isr=2, stops_cleanly=True)


def a_killed_node_stays_absent_with_min_isr_1(binary: str) -> None:
    expect_service_without_third(binary, min_isr=1, stops_cleanly=False)


def a_killed_node_stays_absent_with_min_isr_2(binary: str) -> None:
    expect_service_without_third(binary, min_isr=2, stops_cleanly=False)


def an_absent_node_is_waited_for_if_so_configured(binary: str) -> None:
    with with_partitions(binary, "ottla.unclean.recovery.timeout.ms=-1") as cluster:
        stop_third_and_kill_others(cluster)
        start(*cluster.nodes[:2])
        time.sleep(ELECTION_SECONDS)
        if any(leader > 0 for leader, _ in leaders(cluster)):
            raise RuntimeError(f"a partition has not waited: {leaders(cluster)}")
        cluster.nodes[2].start()
        expect_records(cluster, RECORDS)


def a_second_restart_does_not_wait_for_a_stale_replica(binary: str) -> None:
    with running_cluster(binary, *SHORT_SESSIONS, "min.insync.replicas=1") as cluster:
        _, last_leader, stale = cluster.nodes
        cluster.ask(wire.create_assigned_topic(TOPIC, 1, [2, 3]))
        wait_for_replicas(cluster, 2)
        stale.stop()
        produce(cluster, range(RECORDS))
        for _ in range(2):
            kill(last_leader)
            start(last_leader)
        expect_records(cluster, RECORDS, replicas=1)


def record_numbers(paths: list[str]) -> set[int]:
    """The records in these files and folders."""
    files = [file for path in map(Path, paths) for file in (path.iterdir() if path.is_dir() else [path])]
    return {int(number) for file in files for number in re.findall(rb"record-(\d+)", file.read_bytes())}


def an_absent_node_sets_aside_what_only_it_has_kept(binary: str) -> None:
    newest = range(100, 110)
    with with_partitions(binary, *SETTINGS, "ottla.unclean.recovery.timeout.ms=2000", volumes=True) as cluster:
        first, second, late = cluster.nodes
        write_back(first, second)
        produce(cluster, newest)
        write_back(late)
        lose_power(*cluster.nodes)
        lost = set(newest) - record_numbers([f"{node.data}/{TOPIC}-0" for node in (first, second)])
        if not lost:
            raise RuntimeError("the power failure has taken no record")
        # If two replicas showed no loss, the late one would just truncate its log.
        shutil.rmtree(f"{second.data}/{TOPIC}-0")
        go_on_without_third(cluster)
        produce(cluster, range(RECORDS, RECORDS + 5))
        late.start()
        wait_for_replicas(cluster)
        until("the late replica has the leader's log", lambda: contents(late) == contents(first))
        if missing := lost - record_numbers(set_aside_paths(late)):
            raise RuntimeError(f"the acknowledged records {sorted(missing)} are not set aside")
        expect(rf"WARN(?=.*{TOPIC}-0).*[Ss]et aside", late.log.read_text())


def an_absent_node_is_waited_for_after_a_power_failure_of_all(binary: str) -> None:
    with with_partitions(binary, *SETTINGS) as cluster:
        first, second, late = cluster.nodes
        kill(*cluster.nodes)
        lose_second_half(first)
        lose_second_half(second)
        seem_rebooted(*cluster.nodes)
        start(first, second)
        time.sleep(ELECTION_SECONDS)
        if any(leader > 0 for leader, _ in leaders(cluster)):
            raise RuntimeError(f"a partition has not waited: {leaders(cluster)}")
        late.start()
        expect_records(cluster, RECORDS)


STEPS = [a_stopped_node_stays_absent_with_min_isr_1, a_stopped_node_stays_absent_with_min_isr_2, a_killed_node_stays_absent_with_min_isr_1,
         a_killed_node_stays_absent_with_min_isr_2, an_absent_node_is_waited_for_if_so_configured, an_absent_node_sets_aside_what_only_it_has_kept,
         a_second_restart_does_not_wait_for_a_stale_replica, an_absent_node_is_waited_for_after_a_power_failure_of_all]
