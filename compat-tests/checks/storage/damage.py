"""Damages files of partitions: the other replicas repair them, and without a copy the broker says what is wrong and how to go on."""

import contextlib
import re
import shutil
import struct
import subprocess
import tempfile
import time
import urllib.request
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from pathlib import Path

from checks.storage.power import TOPIC, expect_records, kill, leaders, produce, segments, wait_for_replicas, with_records
from differential import batches
from differential.play import wait_for_coordinators
from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.messages import Client, Messages
from rig.steps import expect, run_steps, select_steps, until

RECORDS = 70
# Of the highest byte of the leader epoch in a batch.
EPOCH_POSITION = 12


def flip(file: Path, position: int) -> None:
    data = bytearray(file.read_bytes())
    data[position] ^= 1
    file.write_bytes(data)


def tool(node: Broker, name: str, *arguments: str) -> str:
    return str(software.sh([node.binary, name, "--bootstrap-server", node.address, *arguments], timeout=60))


def storage(node: Broker, command: str, *flags: str) -> tuple[int, str]:
    ended = subprocess.run([node.binary, "storage", command, "--config", node.properties, *flags], capture_output=True, text=True, timeout=60, check=False)
    return ended.returncode, ended.stdout + ended.stderr


def verify(node: Broker, *flags: str) -> tuple[int, str]:
    return storage(node, "verify", *flags)


@contextlib.contextmanager
def with_segments(binary: str, *settings: str) -> Iterator[Cluster]:
    with with_records(binary, 0, *settings) as cluster:
        tool(cluster.nodes[0], "configs", "--alter", "--entity-type", "topics", "--entity-name", TOPIC, "--add-config", "internal.segment.bytes=3600")
        produce(cluster, range(RECORDS))
        yield cluster


def restart(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.spawn()
    for node in cluster.nodes:
        node.wait_until_ready()


def contents(node: Broker) -> bytes:
    return b"".join(segment.read_bytes() for segment in segments(node))


def each_replica_is_damaged_in_another_place(binary: str) -> None:
    (port,) = free_ports(1)
    with with_segments(binary, "ottla.log.verify.interval.ms=200") as cluster:
        first, second, third = cluster.nodes
        sound = contents(first)
        cluster.stop()
        flip(segments(first)[1], 500)
        flip(segments(second)[1], 1500)
        for file in third.data.glob(f"{TOPIC}-0/{segments(third)[2].stem}.*"):
            file.unlink()
        expect(r"(?s)^1 .*0020\.log: bytes \d+ to \d+ are damaged, offsets 22 to 22", "{} {}".format(*verify(first)))
        expect(r"(?s)^1 .*offsets 40 to 59 are missing", "{} {}".format(*verify(third)))
        first.configure(f"ottla.http.listener=127.0.0.1:{port}")
        restart(cluster)
        until("all files are as before", lambda: all(contents(node) == sound for node in cluster.nodes), 20, 0.05)
        expect_records(cluster, RECORDS)
        expect(r"ERROR.*Damage in .*0020\.log", first.tail(200))
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as metrics:
            expect(r"(?s)ottla_log_damage_found_total 1\b.*\nottla_log_damaged_replicas 0\b", metrics.read().decode())
        expect(r"^1 .*is in use", "{} {}".format(*verify(first)))
        cluster.stop()
        expect(r"^0 Checked \d+ segment", "{} {}".format(*verify(first)))


def all_replicas_crash_with_damage_that_was_not_synced(binary: str) -> None:
    with with_segments(binary) as cluster:
        kill(*cluster.nodes)
        for place, node in enumerate(cluster.nodes):
            flip(segments(node)[place], 500)
        restart(cluster)
        expect_records(cluster, RECORDS)


def a_waiting_repair_names_the_replica_with_records(binary: str) -> None:
    with with_segments(binary) as cluster:
        *others, last = cluster.nodes
        cluster.stop()
        flip(segments(last)[1], 100)
        for node in others:
            segments(node)[1].unlink()
        restart(cluster)
        # That broker has not found its damage, and logs nothing.
        line = rf"The repair of {TOPIC}-0 waits.* Broker 3 has records from offset 20 "
        until("both name it", lambda: all(re.search(line, node.tail(200)) for node in others), 45, 0.1)


def expect_epochs_restored(binary: str, *damaged: int) -> None:
    for crashes in (True, False):
        with with_records(binary, 10, "ottla.log.verify.interval.ms=200", "min.insync.replicas=2") as cluster:
            sound = contents(cluster.nodes[0])
            if crashes:
                kill(*cluster.nodes)
            else:
                cluster.stop()
            for node in cluster.nodes:
                for batch in damaged:
                    flip(segments(node)[0], len(sound) // 10 * batch + EPOCH_POSITION)
            restart(cluster)
            until("all files are as before", lambda sound=sound: all(contents(node) == sound for node in cluster.nodes), 20, 0.05)
            produce(cluster, range(10, 12))
            expect_records(cluster, 12)


def the_last_batch_of_all_replicas_has_a_future_epoch(binary: str) -> None:
    expect_epochs_restored(binary, 9)


def adjacent_batches_of_all_replicas_have_the_same_future_epoch(binary: str) -> None:
    expect_epochs_restored(binary, 4, 5, 8, 9)


def a_coordinator_meets_a_damaged_offset(binary: str) -> None:
    offset = 0x2B
    with with_records(binary, RECORDS, "offsets.topic.num.partitions=1") as cluster:
        group = ["consumer-groups", "--group", "readers"]
        tool(cluster.nodes[0], *group, "--reset-offsets", "--topic", TOPIC, "--to-offset", str(offset), "--execute")
        wait_for_replicas(cluster, topic="__consumer_offsets")
        coordinator = cluster.nodes[leaders(cluster, "__consumer_offsets")[0][0] - 1]
        for node in cluster.nodes:
            if node is not coordinator:
                (segment,) = node.data.glob("__consumer_offsets-0/*.log")
                flip(segment, segment.read_bytes().rindex(struct.pack(">q", offset)) + 7)
        # Its successor reads the damaged copy, and only the stopped node has a sound one.
        coordinator.stop()
        coordinator.start()
        expect(rf"{TOPIC} +0 +{offset} ", tool(coordinator, *group, "--describe"))


def an_index_of_aborted_transactions_is_damaged(binary: str) -> None:
    messages = Messages(software.jars(*software.KAFKA_COORDINATES))
    settings = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
    with tempfile.TemporaryDirectory(prefix="ottla-damage-") as directory, Broker(Path(directory), binary=binary, settings=settings) as broker:
        broker.format().start()
        wire.create_topic(broker.address, TOPIC)
        client = Client(messages, broker.address)
        wait_for_coordinators(Client(messages, broker.address))
        given = client.call("InitProducerId", 5, TransactionalId="aborts", TransactionTimeoutMs=60_000)
        producer, epoch = given["ProducerId"], given["ProducerEpoch"]
        record = batches.build({"count": 1, "epoch": epoch, "sequence": 0, "transactional": True}, int(time.time() * 1000), producer)
        client.call("Produce", 12, TransactionalId="aborts", Acks=-1, TimeoutMs=30_000, TopicData=[{"Name": TOPIC, "PartitionData": [{"Index": 0, "Records": record}]}])
        client.call("EndTxn", 5, TransactionalId="aborts", ProducerId=producer, ProducerEpoch=epoch, Committed=False)
        until("the marker is written", lambda: list(broker.data.glob(f"{TOPIC}-0/*.txnindex")), 10, 0.02)
        broker.stop()
        flip(next(broker.data.glob(f"{TOPIC}-0/*.txnindex")), 9)
        broker.start()
        fetched = Client(messages, broker.address).call("Fetch", 12, ReplicaId=-1, MaxWaitMs=0, MinBytes=0, MaxBytes=1 << 20, IsolationLevel=1, SessionEpoch=-1, Topics=[
            {"Topic": TOPIC, "Partitions": [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20}]}])["Responses"][0]["Partitions"][0]
        if [each["ProducerId"] for each in fetched["AbortedTransactions"]] != [producer]:
            raise RuntimeError(f"the aborted record is visible: {fetched}")


def the_only_copy_is_damaged(binary: str) -> None:
    with tempfile.TemporaryDirectory(prefix="ottla-damage-") as directory, Cluster(directory, binary, 1, settings=["ottla.log.verify.interval.ms=200"]) as cluster:
        node = cluster.start().nodes[0]
        cluster.ask(wire.create_assigned_topic(TOPIC, 1, [1]))
        wait_for_replicas(cluster, 1)
        produce(cluster, range(10))
        cluster.ask(wire.create_assigned_topic("other", 1, [1]))
        segment = segments(node)[0]
        flip(segment, 500)
        damaged = segment.read_bytes()
        until("the log names the way on", lambda: re.search(r"0000\.log.*offsets 2 to 2.*--discard-damaged", node.tail()), 10, 0.05)
        node.stop()
        if segment.read_bytes() != damaged:
            raise RuntimeError("the damaged file has changed")
        expect(r'(?s)^1 .*no partition "other-1"', "{} {}".format(*verify(node, "--discard-damaged", "--partition", "other-1")))
        expect(r"(?s)^0 (?!.*Given up)", "{} {}".format(*verify(node, "--discard-damaged", "--partition", "other-0")))
        expect(r"(?s)^0 .*Given up:.*offsets 2 to 2", "{} {}".format(*verify(node, "--discard-damaged", "--partition", f"{TOPIC}-0")))
        node.start()
        read = tool(node, "console-consumer", "--topic", TOPIC, "--partition", "0", "--offset", "earliest", "--max-messages", "9", "--timeout-ms", "10000")
        expect(r"(?s)record-001\.+\nrecord-003.*record-009", read)
        expect("record-002", next(segment.parent.glob("*.damaged")).read_bytes().decode(errors="replace").replace("/", "."))


def a_stray_log_is_put_back(binary: str) -> None:
    with tempfile.TemporaryDirectory(prefix="ottla-damage-") as directory, Cluster(directory, binary, 1) as cluster:
        node = cluster.start().nodes[0]
        metadata, older = node.data / "__cluster_metadata-0", Path(directory, "older")
        node.stop()
        shutil.copytree(metadata, older)
        for records in (range(10), range(0)):
            node.start()
            cluster.ask(wire.create_assigned_topic(TOPIC, 1, [1]))
            wait_for_replicas(cluster, 1)
            if records:
                produce(cluster, records)
            node.stop()
            if records:
                shutil.rmtree(metadata)
                older.rename(metadata)
        stray = storage(node, "set-aside")[1].split()[-1]
        expect(r"^1 .*is not a path", "{} {}".format(*storage(node, "set-aside", "--discard", str(node.data / f"{TOPIC}-0"))))
        expect(r"^0 Restored", "{} {}".format(*storage(node, "set-aside", "--restore", stray)))
        node.start()
        expect(r"^1 .*stop the node first", "{} {}".format(*storage(node, "set-aside", "--restore", stray)))
        expect(r"^0 Discarded", "{} {}".format(*storage(node, "set-aside", "--discard", stray)))
        expect(r"^0 Nothing", "{} {}".format(*storage(node, "set-aside")))
        read = tool(node, "console-consumer", "--topic", TOPIC, "--partition", "0", "--offset", "earliest", "--max-messages", "10", "--timeout-ms", "10000")
        expect(r"(?s)record-000.*record-009", read)


def options(parser: ArgumentParser) -> None:
    add_option.binary(parser)
    add_option.step(parser)


def prepare(_arguments: Namespace) -> None:
    software.jars(*software.KAFKA_COORDINATES)


def run(arguments: Namespace) -> tuple[int, ...]:
    steps = [each_replica_is_damaged_in_another_place, all_replicas_crash_with_damage_that_was_not_synced, a_coordinator_meets_a_damaged_offset,
             an_index_of_aborted_transactions_is_damaged, the_last_batch_of_all_replicas_has_a_future_epoch,
             adjacent_batches_of_all_replicas_have_the_same_future_epoch, the_only_copy_is_damaged, a_stray_log_is_put_back,
             a_waiting_repair_names_the_replica_with_records]
    return run_steps(select_steps(steps, arguments.step), arguments.binary or software.ottla())
