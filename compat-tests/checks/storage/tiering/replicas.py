"""Steps with new replicas, new leaders and killed nodes."""

import argparse
import contextlib
import random
import subprocess
import time

from checks.storage.disks import second, set_log_dirs
from checks.storage.tiering.scenario import Step, let_rounds_pass, on_cluster, started, tiered
from rig import software, wire
from rig.steps import expect, until
from rig.tiering import EARLIEST, EARLIEST_LOCAL, LATEST, LATEST_TIERED, TieredCluster, Topic, call, list_offset, output
from rig.values import same

MULTIPART = f"rsm.config.storage.s3.multipart.upload.part.size={5 << 20}"
LARGE_SEGMENTS = f"internal.segment.bytes={24 << 20}"


def producers(topic: Topic) -> list[tuple[int, int]]:
    response = call(topic.leader(), "DescribeProducers", 0, Topics=[{"Name": topic.name, "PartitionIndexes": [0]}])
    return [(each["ProducerId"], each["LastSequence"]) for each in response["Topics"][0]["Partitions"][0]["ActiveProducers"]]


def add_and_move_replicas(cluster: TieredCluster, copied: list[int]) -> None:
    """The leader has the offsets from 200 on its disk, and has tiered those before 300."""
    topic = Topic(cluster)
    # Only a remote segment has a record of this producer.
    topic.values = ["first".ljust(1000, ".")] * 10
    subprocess.run(["kcat", "-P", "-b", cluster.address, "-t", topic.name, "-X", "enable.idempotence=true", "-X", "linger.ms=500"],
                   input="\n".join(topic.values), text=True, timeout=60, check=True)
    known = producers(topic)
    same(len(known), 1, "producers")
    topic.write(210)
    topic.await_offset(EARLIEST_LOCAL, 200)
    # From here on, a replica keeps all that it copies.
    topic.alter("local.retention.bytes=-2")
    let_rounds_pass()
    topic.write(100)
    topic.await_offset(LATEST_TIERED, 299)
    keys = topic.object_keys()
    for replicas in ((1, 2), (3,)):
        topic.reassign(*replicas)
        same(topic.local_segments(cluster.nodes[replicas[-1] - 1].data), copied, "segments of the new replica")
    let_rounds_pass()
    topic.expect_records()
    same(topic.object_keys(), keys, "objects")
    same(producers(topic), known, "producers at the new leader")
    topic.write(50)
    topic.await_objects(range(0, 350, 50))


@on_cluster(nodes=3)
def a_new_replica_copies_only_the_local_part(cluster: TieredCluster) -> None:
    add_and_move_replicas(cluster, [200, 250, 300])


@on_cluster("follower.fetch.last.tiered.offset.enable=true", nodes=3)
def a_new_replica_can_skip_all_that_is_tiered(cluster: TieredCluster) -> None:
    add_and_move_replicas(cluster, [300])


@on_cluster(nodes=3)
def a_follower_returns_behind_the_local_start(cluster: TieredCluster) -> None:
    topic = tiered(cluster, (1, 2))
    leader, follower, _ = cluster.nodes
    until("the follower applies local retention", lambda: topic.local_segments(follower.data) == [200], 30)
    follower.stop()
    topic.write(200)
    topic.await_offset(EARLIEST_LOCAL, 400)
    topic.delete_records(75)
    follower.start()
    until("the follower is in sync", lambda: topic.state() == (1, 2))
    leader.kill()
    topic.expect_records(75)


@on_cluster(nodes=3)
def a_new_replica_of_a_wholly_remote_log_waits_for_the_store(cluster: TieredCluster) -> None:
    topic = tiered(cluster)
    topic.alter("local.retention.ms=1")
    topic.await_offset(EARLIEST_LOCAL, 220)
    topic.delete_records(75)
    topic.await_objects([50, 100, 150, 200])
    cluster.store.kill()
    with contextlib.suppress(RuntimeError):
        topic.reassign(2, seconds=3)
    same(topic.state(), (1, 1), "leader and in-sync replicas")
    cluster.store.start()
    for node in (2, 3):
        topic.reassign(node)
        topic.expect_records(75)
    topic.write(10)
    topic.await_objects([50, 100, 150, 200, 220])


@on_cluster(nodes=3)
def a_follower_misses_a_pause_of_tiering(cluster: TieredCluster) -> None:
    topic = tiered(cluster, (1, 2))
    cluster.nodes[1].stop()
    topic.alter("remote.storage.enable=false", "remote.log.delete.on.disable=true")
    topic.await_objects([])
    topic.write(100)
    topic.alter("remote.storage.enable=true")
    topic.await_offset(EARLIEST_LOCAL, 300)
    cluster.nodes[1].start()
    topic.reassign(2)
    topic.expect_records(200)
    topic.await_objects([200, 250])


@on_cluster()
def a_move_between_log_directories(cluster: TieredCluster) -> None:
    topic = tiered(cluster)
    node = topic.leader()
    node.stop()
    set_log_dirs(node, node.data, second(node))
    node.start()
    topic.await_offset(LATEST, 220)
    call(node, "AlterReplicaLogDirs", 2, Dirs=[{"Path": str(second(node)), "Topics": [{"Name": topic.name, "Partitions": [0]}]}])
    until("the log has moved", lambda: topic.local_segments(second(node)) == [200] and not topic.local_segments(node.data), 30)
    topic.expect_records()
    topic.write(100)
    topic.await_offset(EARLIEST_LOCAL, 300)
    node.kill()
    node.start()
    topic.expect_records()
    topic.await_objects(range(0, 300, 50))


@on_cluster("auto.leader.rebalance.enable=false", nodes=3)
def two_histories_after_an_unclean_election(cluster: TieredCluster) -> None:
    topic = tiered(cluster, (1, 2))
    topic.alter("unclean.leader.election.enable=true")
    old, new, _ = cluster.nodes
    new.stop()
    topic.write(300, "o")
    topic.await_offset(EARLIEST_LOCAL, 500)
    old.kill()
    new.start()
    topic.await_offset(LATEST, 220, 60)
    del topic.values[220:]
    topic.write(200, "n")
    topic.await_offset(EARLIEST_LOCAL, 400)
    same(topic.offset(LATEST_TIERED), 399, "the highest tiered offset")
    topic.expect_records()
    old.start()
    until("the old leader is in sync", lambda: topic.state() == (2, 2))
    topic.reassign(1)
    topic.expect_records()
    topic.reassign(3)
    topic.expect_records()
    topic.alter("retention.ms=1")
    topic.await_offset(EARLIEST, 420)
    topic.await_objects([])


@on_cluster(MULTIPART, f"remote.log.manager.copy.max.bytes.per.second={8 << 20}")
def an_interrupted_upload_is_cleaned_up(cluster: TieredCluster) -> None:
    topic = Topic(cluster, LARGE_SEGMENTS)
    node = topic.leader()
    topic.values = ["." * 1_000_000] * 26
    topic.append(wire.batch([topic.values[0].encode()]), 26)
    until("an upload has begun", cluster.store.uploads, 30, 0.002)
    node.kill()
    same(cluster.store.uploads(), 1, "unfinished uploads")
    node.start()
    topic.await_offset(EARLIEST_LOCAL, 25)
    topic.await_objects([0])
    topic.expect_records()
    until("the upload is aborted", lambda: not cluster.store.uploads(), 30)


def kill_nodes(cluster: TieredCluster, rounds: int, chance: random.Random) -> None:
    """Every third kill is meant for a leader in a multipart upload."""
    large = Topic(cluster, LARGE_SEGMENTS, "min.insync.replicas=2", name="large", replicas=(1, 2, 3))
    batch = wire.batch([bytes(1_000_000)])
    for number in range(rounds):
        time.sleep(chance.uniform(0.5, 2))
        victim = chance.choice(cluster.nodes)
        if number % 3 == 0:
            with contextlib.suppress(OSError, RuntimeError):
                victim = large.leader()
                before = cluster.store.uploads()
                large.append(batch, 25 if number else 26)
                until("an upload has begun", lambda before=before: cluster.store.uploads() > before, 5, 0.005)
        victim.kill()
        time.sleep(chance.uniform(0, 3))
        victim.start()


def three_nodes_under_kills_lose_no_record_and_leave_no_object(arguments: argparse.Namespace) -> None:
    program = software.python("load.py", "confluent-kafka==2.16.2")()
    names = ["load-none", "load-lz4", "load-zstd"]
    print(f"      {arguments.rounds} rounds, seed {arguments.seed}", flush=True)
    with started(arguments.binary, 3, MULTIPART, "auto.create.topics.enable=false") as cluster:
        topics = [arguments.binary, "topics", "--bootstrap-server", cluster.address]
        for name in names:
            output(*topics, "--create", "--topic", name, "--partitions", 2, "--config", "remote.storage.enable=true", "--config", "segment.ms=1000",
                   "--config", "local.retention.bytes=1")
        with subprocess.Popen([*program, cluster.address, "3", "1000"], stdout=subprocess.PIPE, text=True) as load:
            try:
                kill_nodes(cluster, arguments.rounds, random.Random(arguments.seed))
                for name in names:
                    until(f"nine tenths of {name} are only remote", lambda name=name: remote_share(cluster, name) > 0.9)
                load.terminate()
                verdict, _ = load.communicate(timeout=300)
            finally:
                load.kill()
        same(load.returncode, 0, verdict)
        expect(r"[1-9]\d* acknowledged", verdict)
        print(f"      {verdict.splitlines()[-1]}, {len(cluster.store.keys())} objects", flush=True)
        for name in ("load-none", "large"):
            cluster.alter(2, name, "retention.ms=1")
        output(*topics, "--delete", "--topic", "load-lz4,load-zstd")
        cluster.nodes[0].kill()
        cluster.nodes[0].start()
        with contextlib.suppress(RuntimeError):
            until("", lambda: stays_empty(cluster), 90)
        same((cluster.store.uploads(), cluster.store.keys()), (0, []), "unfinished uploads and objects")


def remote_share(cluster: TieredCluster, name: str) -> float:
    leader, _ = wire.leaders(cluster.ask(wire.metadata([name])))[name, 0]
    local_start, end = (list_offset(cluster.nodes[leader - 1], name, each)["Offset"] for each in (EARLIEST_LOCAL, LATEST))
    return float(local_start / max(end, 1))


def stays_empty(cluster: TieredCluster) -> bool:
    """A last segment may be copied before it expires."""
    for _ in range(3):
        let_rounds_pass()
        if cluster.store.keys() or cluster.store.uploads():
            return False
    return True


STEPS: list[Step] = [
    a_new_replica_copies_only_the_local_part, a_new_replica_can_skip_all_that_is_tiered, a_follower_returns_behind_the_local_start,
    a_new_replica_of_a_wholly_remote_log_waits_for_the_store, a_follower_misses_a_pause_of_tiering,
    a_move_between_log_directories, two_histories_after_an_unclean_election, an_interrupted_upload_is_cleaned_up,
    three_nodes_under_kills_lose_no_record_and_leave_no_object]
