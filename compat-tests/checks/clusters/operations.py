"""Follows the manual under load: an upgrade, new disks, more and fewer brokers, new addresses. Nothing is lost, and consumers keep reading.

The commands are taken from the blocks of the manual that are marked for this check.
The load: Kafka's VerifiableProducer, whose records one group of Java and one of librdkafka read, and
idempotent producers of librdkafka (clients/load.py). The cluster begins with the last release, which is built from the history of git.
A second cluster is upgraded in the same way, and then goes on to Apache Kafka."""

import contextlib
import json
import math
import os
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from checks.coordination.transactions import CONFLUENT_KAFKA
from checks.coordination.verifiable import PARTITIONS, TOPIC, Program, consumer, judge, last_offsets
from checks.development.examples.page import blocks_checked_by
from checks.migration.mixed_cluster import JVM
from rig import add_option, software
from rig.broker import free_ports
from rig.cluster import Cluster
from rig.steps import expect, isolated, run_steps, total, until

LAST_RELEASE = "d7a5e28"
SETTINGS = [f"num.partitions={PARTITIONS}", "offsets.topic.num.partitions=5", "group.initial.rebalance.delay.ms=0"]
PER_SECOND = 100
# Records of 1,000 bytes that are written first, so that the throttle has something to slow down.
BALLAST = 20_000
THROTTLE = 1_000_000


def last_release():
    directory = software.WORK / f"ottla-{LAST_RELEASE}"

    def build():
        with tempfile.TemporaryDirectory() as sources:
            software.sh(["git", "archive", "--output", f"{sources}/all.tar", LAST_RELEASE], cwd=software.REPOSITORY)
            software.sh(["tar", "xf", "all.tar"], cwd=sources)
            software.sh(["cargo", "build", "--locked", "--bin", "ottla", "--target-dir", "target"], cwd=sources, quiet=False)
            shutil.copy(f"{sources}/target/debug/ottla", directory)
    return software.once(directory, LAST_RELEASE, build) / "ottla"


class Manual:
    """Runs the commands of the manual in a shell."""

    def __init__(self, cluster, directory, binary):
        blocks = [block for of_page in blocks_checked_by("operations").values() for block in of_page]
        self.commands = "".join(block.body for block in blocks).splitlines()
        self.unused = set(self.commands)
        self.cluster, self.directory, self.binary, self.variables = cluster, directory, binary, {}

    def __call__(self, pattern, node=None, **variables):
        """Runs the one command that matches, on a node or elsewhere."""
        (command,) = (command for command in self.commands if re.search(pattern, command))
        self.unused.discard(command)
        variables |= {"BROKERS": self.cluster.address, "CONTROLLERS": self.cluster.controllers, "OTTLA": self.binary, **self.variables}
        if node:
            variables |= {"NODE": node.number, "CONFIG": node.properties, "OTTLA": node.binary}
        environment = os.environ | {name: str(value) for name, value in variables.items()}
        script = 'ottla() { "$OTTLA" "$@"; }; ' + command
        return software.sh(["bash", "-euo", "pipefail", "-c", script], cwd=self.directory, env=environment, timeout=120)

    def voters(self):
        """{node: (directory id, lag)}"""
        rows = map(str.split, self("describe --replication").splitlines())
        return {int(row[0]): (row[1], int(row[3])) for row in rows if row[-1] in ("Leader", "Follower")}


class Load:
    """All clients."""

    def __init__(self, stack, directory, address):
        self.stack, self.directory, self.address = stack, directory, address
        self.ends_before_kafka: dict[str, int] = {}
        command = [*software.python("load.py", CONFLUENT_KAFKA)(), address, 3, PER_SECOND]
        self.idempotent = self._kept(subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True))
        expect("ready", self.idempotent.stdout.readline())
        # With keys, each partition gets records all the time. This producer does not retry by default.
        (directory / "producer.properties").write_text("retries=2147483647\nenable.idempotence=true\n")
        self.sender = self._kept(Program(directory, "producer", "VerifiableProducer", "--bootstrap-server", address, "--topic", TOPIC,
                                         "--throughput", PER_SECOND, "--repeating-keys", 50, "--command-config", directory / "producer.properties"))
        self.sender.more("producer_send_success")
        self.readers = [self._kept(consumer(directory, address, "java")), self.librdkafka("librdkafka")]

    def _kept(self, process):
        self.stack.callback(process.kill)
        return process

    def librdkafka(self, group):
        command = [*software.python("reader.py", CONFLUENT_KAFKA)(), self.address, TOPIC, group]
        return self._kept(Program(self.directory, group, None, command=command))

    def goes_on(self):
        """Each partition gets a new record, and all consumers read it."""
        before = last_offsets(self.sender)
        until("new records", lambda: sum(offset > before.get(at, -1) for at, offset in last_offsets(self.sender).items()) == PARTITIONS)
        self.wait_for_readers()

    def wait_for_readers(self):
        sent = set(last_offsets(self.sender).items())
        for reader in self.readers:
            until(f"{reader.name} reads on", lambda it=reader: sent <= {(each["partition"], each["offset"]) for each in it.of("record_data")})


def form(cluster, manual):
    manual.variables["CLUSTER_ID"] = manual("random-uuid").strip()
    voters = ",".join(f"{node.number}@{node.host}:{node.ports[1]}:{manual('random-uuid').strip()}" for node in cluster.nodes)
    for node in cluster.nodes:
        manual(" --initial-controllers", node, VOTERS=voters)
        node.spawn()
    for node in cluster.nodes:
        node.wait_until_ready()
    software.sh([manual.binary, "producer-perf-test", "--bootstrap-server", cluster.address, "--topic", "ballast", "--num-records", str(BALLAST),
                 "--record-size", "1000", "--throughput", "-1"])


def wait_until_healthy(manual, load):
    until("all replicas are in sync", lambda: not manual("--under-replicated-partitions").strip())
    until("three voters are up to date", lambda: [lag < 3 for _, lag in manual.voters().values()] == [True] * 3)
    load.goes_on()


def is_in_sync(manual, node):
    with contextlib.suppress(RuntimeError):
        return manual("healthcheck --in-sync", node)
    return False


def stop(node):
    if node.stop() != 0:
        raise RuntimeError(f"node {node.number} did not stop cleanly:\n{node.tail()}")


def upgrade_node_by_node(cluster, manual, load):
    for node in cluster.nodes:
        stop(node)
        load.goes_on()
        node.binary = manual.binary
        node.configure(f"ottla.http.listener=127.0.0.1:{free_ports(1)[0]}").start()
        until("it is in sync", lambda node=node: is_in_sync(manual, node))
        wait_until_healthy(manual, load)


def end_offsets(manual: Manual, topics: str) -> dict[str, int]:
    lines = software.sh([manual.binary, "get-offsets", "--bootstrap-server", manual.cluster.address, "--topic", topics]).split()
    return {f"{topic}-{partition}": int(end) for topic, partition, end in (line.split(":") for line in lines)}


def change_to_kafka_node_by_node(cluster: Cluster, manual: Manual, load: Load) -> None:
    # Ottla itself must serve all that the last release has written. `nothing_is_lost` judges this reader, too.
    load.readers.append(load.librdkafka("upgraded"))
    load.wait_for_readers()
    load.ends_before_kafka = end_offsets(manual, "load-.*")
    for node in cluster.nodes:
        stop(node)
        load.goes_on()
        node.kafka, node.jvm = True, JVM
        node.start()
        wait_until_healthy(manual, load)


def replace_each_disk(cluster, manual, load):
    for node in cluster.nodes:
        node.wipe()
        load.goes_on()
        manual("--no-initial-controllers", node)
        node.start()
        manual("remove-controller", node, OLD_DIRECTORY=manual.voters()[node.number][0])
        manual("add-controller", node)
        wait_until_healthy(manual, load)
        expect(re.escape(node.directory_id()), manual.voters()[node.number][0])


def reassign(manual, load, brokers):
    topics = [{"topic": name} for name in manual("topics .* --list").split()]
    (manual.directory / "topics.json").write_text(json.dumps({"version": 1, "topics": topics}))
    manual("--generate", BROKER_IDS=brokers)
    manual("--execute", BYTES_PER_SECOND=THROTTLE)
    begun = time.monotonic()
    expect("still in progress", manual("--verify"))
    load.goes_on()
    until("the throttle is removed", lambda: "Clearing broker-level throttles" in manual("--verify"), 180)
    print(f"      moved to {brokers} in {time.monotonic() - begun:.0f} s")
    wait_until_healthy(manual, load)


def grow_to_five_brokers(cluster, manual, load):
    for _ in range(2):
        node = cluster.add_broker(SETTINGS)
        manual(r"format .*CONFIG$", node)
        node.start()
    reassign(manual, load, "1,2,3,4,5")
    for node in cluster.nodes[3:]:
        size = sum(segment.stat().st_size for segment in node.data.glob("ballast-?/*.log"))
        print(f"      broker {node.number} has copied {size / 1e6:.0f} MB")
        if not size:
            raise RuntimeError(f"broker {node.number} has no records")


def change_the_addresses_of_controllers(cluster, manual, load):
    """One broker runs all the while, and another misses all of it."""
    absent = cluster.nodes[-1]
    stop(absent)
    for node in cluster.nodes[:3]:
        stop(node)
        cluster.move_controller(node)
        node.start()
        until("the voter has its new address", lambda port=node.ports[1]: f':{port}"' in manual("describe --status"))
        wait_until_healthy(manual, load)
    absent.start()


def move_back_to_three_brokers(_, manual, load):
    reassign(manual, load, "1,2,3")


def remove_two_brokers(cluster, manual, load):
    for node in cluster.nodes[3:]:
        stop(node)
        cluster.nodes.remove(node)
        expect("no longer registered", manual("unregister", node))
    wait_until_healthy(manual, load)


def is_repeated_for_kafka(cluster: Cluster, load: Load, complaint: str) -> bool:
    """A Kafka that becomes leader amid librdkafka's requests refuses the first, and reports a gap at the next. librdkafka then takes a new
    epoch, and repeats a batch that the old leader has stored. The epoch is the producer's, so the batch can be in another partition of its
    topic. A cluster of only Kafka gets these duplicates, too."""
    found = re.match(r"(\S+): sent \d+, read \d+, lost 0 \[\], twice [1-9]\d*, first out of order at (\d+)", complaint)
    if found is None or int(found[2]) < load.ends_before_kafka.get(found[1], math.inf):
        return False
    logs = [node.log.read_text() for node in cluster.nodes if node.kafka]
    topic = found[1].rpartition("-")[0]
    return any(re.search(rf"OutOfOrderSequenceException.* in partition {topic}-\d+:", log) for log in logs)


def nothing_is_lost(cluster, manual, load):
    load.sender.end()
    load.idempotent.terminate()
    said, _ = load.idempotent.communicate(timeout=300)
    print(f"      producers of librdkafka: {said.strip()}")
    complaints = (said.splitlines()[1:] or [said]) if load.idempotent.returncode else []
    wrong = [complaint for complaint in complaints if not is_repeated_for_kafka(cluster, load, complaint)]
    wrong += [str(event) for event in load.sender.of("producer_send_error")]
    # The others may have read a record before it was lost.
    load.readers.append(load.librdkafka("afterwards"))
    load.wait_for_readers()
    for reader in load.readers:
        errors, summary = judge([load.sender, reader])
        print(f"      {reader.name}: {summary}")
        wrong += errors
    ends = end_offsets(manual, "ballast")
    if sum(ends.values()) != BALLAST:
        wrong.append(f"{BALLAST} records were written, but the ends are {ends}")
    if wrong:
        raise RuntimeError("\n".join(wrong[:10]))


def all_commands_were_run(_, manual, __):
    if manual.unused:
        raise RuntimeError("\n".join(manual.unused))


def options(parser):
    add_option.binary(parser)
    parser.add_argument("--last-release", help=f"the program before the upgrade, instead of building commit {LAST_RELEASE}")


def operate(earlier, binary, steps):
    directory = Path(tempfile.mkdtemp(prefix="ottla-operations-"))
    print(f"from {earlier}, files in {directory}", flush=True)
    with Cluster(directory, earlier, settings=SETTINGS, dynamic=True) as cluster, contextlib.ExitStack() as stack:
        manual = Manual(cluster, directory, binary)
        form(cluster, manual)
        load = Load(stack, directory, cluster.address)
        wait_until_healthy(manual, load)
        return run_steps(steps, cluster, manual, load)


def run(arguments):
    binary, earlier = (Path(path).resolve() for path in (arguments.binary or software.ottla(), arguments.last_release or last_release()))
    steps = [upgrade_node_by_node, replace_each_disk, grow_to_five_brokers, move_back_to_three_brokers,
             change_the_addresses_of_controllers, remove_two_brokers, nothing_is_lost, all_commands_were_run]
    counts = []
    with isolated("the cluster that is changed", counts):
        counts.append(operate(earlier, binary, steps))
    with isolated("the cluster that goes on to Kafka", counts):
        counts.append(operate(earlier, binary, [upgrade_node_by_node, change_to_kafka_node_by_node, nothing_is_lost]))
    return total(counts)
