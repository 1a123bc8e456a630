"""`export`, `consume` and `produce` either deliver everything, or name what is missing and exit with 1.

The commands read from three brokers while records are compacted and deleted. They also meet a blocked pipe, a slow link, a limit on the size of
requests, and lost acknowledgements."""

import argparse
import base64
import contextlib
import itertools
import json
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.proxy import Interceptor
from rig.seeds import tool
from rig.steps import expect, refute, require, run_steps, select_steps, total, until
from rig.values import same

KEYS = [f"key-{it}" for it in range(3000)]
UPDATED_KEYS = KEYS[::3]
PARTITIONS = 3
CLUSTER_SETTINGS = ["offsets.topic.num.partitions=3", "group.initial.rebalance.delay.ms=0", "log.cleaner.backoff.ms=100", "log.cleaner.dedupe.buffer.size=4000000",
                    "broker.session.timeout.ms=60000"]
COMPACTED = ["cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0"]
# A command waits for its first Fetch while the check changes the topic.
PATIENT = ["-X", "request.timeout.ms=200000", "-X", "default.api.timeout.ms=250000"]
OFFSET_COMMIT = 8
# Azure Event Hubs documents this limit for a request.
EVENT_HUBS_REQUEST_BYTES = 1_046_528


def write_lines(path: Path, lines: Iterable[str]) -> Path:
    path.write_text("".join(f"{it}\n" for it in lines))
    return path


def numbered(count: int) -> list[str]:
    return [f"{it:09}:{'x' * 989}" for it in range(count)]


def read_with_kcat(address: str, topic: str, form: str = "%s\n") -> list[str]:
    return tool("kcat", "-Ceq", "-b", address, "-t", topic, "-f", form, "-X", "fetch.wait.max.ms=10").stdout.splitlines()


class ChangingCluster:
    """Three brokers, whose topics change between a command's lookup of the end offsets and its first Fetch."""

    def __init__(self, binary: Path, directory: Path, cluster: Cluster) -> None:
        self.binary, self.directory, self.cluster = binary, directory, cluster

    def admin(self, *words: object) -> str:
        return tool(self.binary, *words, "--bootstrap-server", self.cluster.address).stdout

    def write(self, topic: str, keys: list[str], value: str, *options: str) -> None:
        lines = write_lines(self.directory / "lines", (f"{key}:{value}" for key in keys))
        tool("kcat", "-P", "-b", self.cluster.address, "-t", topic, "-K", ":", "-X", "enable.idempotence=true", *options, "-l", lines)

    def create(self, topic: str, configs: Iterable[str] = ()) -> str:
        self.admin("topics", "create", topic, "--partitions", PARTITIONS, *(f"--config={it}" for it in configs))
        self.write(topic, KEYS, "old")
        return topic

    def update_and_compact(self, topic: str) -> None:
        def is_compacted() -> bool:
            # The cleaner leaves the active segment alone, and only a new record rolls it.
            for partition in range(PARTITIONS):
                self.write(topic, ["filler"], "", "-p", str(partition))
            return read_with_kcat(self.cluster.address, topic).count("old") == len(KEYS) - len(UPDATED_KEYS)

        self.write(topic, UPDATED_KEYS, "new")
        until(f"the cleaner has removed the old values of {topic}", is_compacted, 150, pause=1)

    def delete_records(self, topic: str) -> None:
        offsets = self.directory / "offsets.json"
        offsets.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 1, "offset": 500}]}))
        self.admin("delete-records", "--offset-json-file", offsets)

    def commit_like_kafka_streams(self, group: str, topic: str) -> None:
        """An export recognizes an application by the stream time in the metadata of its offsets."""
        self.admin("groups", "reset-offsets", group, "--create", "--topic", topic, "--to-earliest", "--execute")
        partition = struct.pack(">iq", 0, 1) + wire.text(base64.b64encode(b"\2" + bytes(8)).decode())
        body = wire.text(group) + struct.pack(">i", -1) + wire.text("") + struct.pack(">q", -1) + wire.array([wire.text(topic) + wire.array([partition])])
        errors = []
        for node in self.cluster.nodes:
            with contextlib.closing(wire.Connection(node.address)) as connection:
                errors.append(connection.call(wire.frame(OFFSET_COMMIT, 2, body))[-2:])
        require(bytes(2) in errors, f"no broker has accepted the commit: {errors}")

    def run(self, command: str, change: Callable[[], object], code: int = 0) -> subprocess.CompletedProcess[str]:
        """Runs a command through proxies, which hold back all Fetch requests until `change` has returned."""
        lock, is_changed = threading.Lock(), threading.Event()

        def on_request(key: int, _: bytes) -> None:
            if key == wire.FETCH:
                with lock:
                    if not is_changed.is_set():
                        change()
                        is_changed.set()

        options = ["-b", self.cluster.nodes[0].address, *PATIENT]
        with contextlib.ExitStack() as stack:
            for node in self.cluster.nodes:
                proxy = stack.enter_context(Interceptor(free_ports(1)[0], node.ports[0], on_request))
                options += ["--map-address", f"{node.address}=127.0.0.1:{proxy.port}"]
            done = tool(self.binary, *command.split(), *options, code=code)
        require(is_changed.is_set(), f"{command} has fetched nothing")
        return done


def require_all_keys(json_lines: str) -> None:
    values = {it["key"]: it["value"] for it in map(json.loads, json_lines.splitlines())}
    same(len(values.keys() & set(KEYS)), len(KEYS), "the number of keys")
    same({values[it] for it in UPDATED_KEYS}, {"new"}, "the values of the updated keys")


def export_gets_every_key_of_a_topic_that_is_compacted_meanwhile(source: ChangingCluster) -> None:
    topic, folder = source.create("exported", COMPACTED), source.directory / "compacted"
    source.run(f"export {folder} --topic {topic} --all-records", lambda: source.update_and_compact(topic))
    require_all_keys((folder / f"records/{topic}.jsonl").read_text())


def consume_gets_every_key_of_a_topic_that_is_compacted_meanwhile(source: ChangingCluster) -> None:
    topic = source.create("consumed", COMPACTED)
    require_all_keys(source.run(f"consume {topic} --stop-at-end --json", lambda: source.update_and_compact(topic)).stdout)


def consume_up_to_an_offset_gets_every_key_or_names_the_partition(source: ChangingCluster) -> None:
    far, near = source.create("far", COMPACTED), source.create("near", COMPACTED)
    require_all_keys(source.run(f"consume {far} --until-offset 1000000 --json", lambda: source.update_and_compact(far)).stdout)
    expect(r"near-\d may lack keys", source.run(f"consume {near} --until-offset 500", lambda: source.update_and_compact(near), code=1).stderr)
    source.run(f"consume {near} --until-offset 500", lambda: None)


def consume_prints_only_the_last_records_of_a_busy_compacted_topic(source: ChangingCluster) -> None:
    topic = source.create("busy", COMPACTED)
    source.update_and_compact(topic)
    source.admin("configs", "--alter", "--topic", topic, "--add-config", "min.compaction.lag.ms=3600000")
    done = source.run(f"consume {topic} --stop-at-end --last 500", lambda: source.write(topic, [f"late-{it}" for it in range(30)], "too late"))
    same(done.stdout.count("\n"), 500 * PARTITIONS, "the number of records")


def export_names_a_changelog_that_is_compacted_meanwhile(source: ChangingCluster) -> None:
    """Newer values would be ahead of the application's offsets, so the export cannot take those instead."""
    topic, folder = source.create("shop-sums-changelog", COMPACTED), source.directory / "state"
    source.commit_like_kafka_streams("shop", source.create("shop-input"))
    export = f"export {folder} --include shop-.* --all-records --group shop"
    expect(rf"{topic}-\d may lack keys", source.run(export, lambda: source.update_and_compact(topic), code=1).stderr)

    # The usual changelog was compacted earlier, and is written to during the export. That is no gap, and the export ends where it was meant to.
    source.admin("configs", "--alter", "--topic", topic, "--add-config", "min.compaction.lag.ms=3600000")
    source.write(topic, KEYS[:300] * 2, "recent")
    source.run(export, lambda: source.write(topic, KEYS, "too late"))
    records = (folder / f"records/{topic}.jsonl").read_text()
    expect("recent", records)
    refute("too late", records)


def export_names_records_that_are_deleted_meanwhile(source: ChangingCluster) -> None:
    folder = source.directory / "deleted"
    gap = "{}-1 had records deleted before they were read, between offsets 0 and 499"
    errors = source.run(f"export {folder} --topic {source.create('strict')} --all-records", lambda: source.delete_records("strict"), code=1).stderr
    expect(gap.format("strict"), errors)
    require(not (folder / "records").exists(), "the incomplete export has written records")
    source.run(f"export {folder} --topic {source.create('partial')} --all-records --partial", lambda: source.delete_records("partial"))
    expect(gap.format("partial"), (folder / "incomplete.txt").read_text())
    same((folder / "records/partial.jsonl").read_text().count("\n"), len(KEYS) - 500, "the records that are left")


def consume_names_records_that_are_deleted_meanwhile(source: ChangingCluster) -> None:
    source.admin("groups", "reset-offsets", "billing", "--create", "--topic", source.create("in-group"), "--to-earliest", "--execute")
    in_group = source.run("consume in-group --stop-at-end --group billing", lambda: source.delete_records("in-group"), code=1)
    alone = source.run(f"consume {source.create('alone')} --stop-at-end", lambda: source.delete_records("alone"), code=1)
    for topic, done in (("in-group", in_group), ("alone", alone)):
        expect(f"{topic}-1 had records deleted", done.stderr)
        same(done.stdout.count("\n"), len(KEYS) - 500, "the records that are left")


@contextlib.contextmanager
def single_broker(binary: Path, directory: Path, *settings: str) -> Iterator[Broker]:
    with Broker(tempfile.mkdtemp(dir=directory), binary=binary, settings=[*CLUSTER_SETTINGS, *settings]) as broker:
        yield broker.format().start()


def through(proxy: Interceptor, broker: Broker) -> list[str]:
    return ["-b", broker.address, "--map-address", f"{broker.address}=127.0.0.1:{proxy.port}"]


def a_member_stays_in_its_group_while_its_pipe_is_full(binary: Path, directory: Path) -> None:
    """The pipe is full for two session timeouts. In half of the groups, a second member joins meanwhile."""
    session_seconds = 6
    lines = numbered(2000)
    protocols = {"classic": ["-X", f"session.timeout.ms={session_seconds * 1000}", "-X", "heartbeat.interval.ms=1000"], "consumer": ["-X", "group.protocol=consumer"]}
    timers = [f"group.consumer.{it}session.timeout.ms={session_seconds * 1000}" for it in ("", "min.")]
    timers += [f"group.consumer.{it}heartbeat.interval.ms=1000" for it in ("", "min.")]
    with single_broker(binary, directory, "num.partitions=4", *timers) as broker, contextlib.ExitStack() as stack:
        def join(protocol: str, size: int) -> subprocess.Popen[str]:
            command = [str(binary), "consume", "orders", "-e", "--group", f"{protocol}-{size}", "-b", broker.address, *protocols[protocol]]
            member = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
            stack.callback(member.kill)
            return member

        tool(binary, "produce", "orders", "-i", write_lines(directory / "lines", lines), "-b", broker.address)
        groups = {it: [join(*it)] for it in itertools.product(protocols, (1, 2))}
        printed = {name: [first.stdout.readline()] for name, (first,) in groups.items() if first.stdout}
        for protocol in protocols:
            groups[protocol, 2].append(join(protocol, 2))
        time.sleep(2 * session_seconds)
        readers = [threading.Thread(target=printed[name].extend, args=[it.stdout]) for name, members in groups.items() for it in members]
        for reader in readers:
            reader.start()
        for reader in readers:
            reader.join()
        for name, members in groups.items():
            same((len(printed[name]), len(set(printed[name]))), (len(lines), len(lines)), f"all lines and the different lines of {name}")
            same([it.wait() for it in members], [0] * len(members), f"the exit codes of {name}")


def consume_waits_for_a_response_that_is_still_arriving(binary: Path, directory: Path) -> None:
    """The response takes ten seconds, which is twice the timeout."""
    def slowly(chunk: bytes) -> bool:
        time.sleep(len(chunk) / 100_000)
        return True

    with single_broker(binary, directory) as broker, Interceptor(free_ports(1)[0], broker.ports[0], on_response=slowly) as proxy:
        tool(binary, "produce", "orders", "-i", write_lines(directory / "lines", numbered(1000)), "-b", broker.address)
        done = tool(binary, "consume", "orders", "-e", "-X", "default.api.timeout.ms=5000", "-X", "request.timeout.ms=5000", *through(proxy, broker))
    require(done.stdout.splitlines() == numbered(1000), "the records differ")


def produce_keeps_to_the_request_limit_of_event_hubs(binary: Path, directory: Path) -> None:
    """Responses are delayed, so that full batches of several partitions wait for the same request."""
    def late(_: bytes) -> bool:
        time.sleep(0.05)
        return True

    sizes: list[int] = []
    lines = write_lines(directory / "lines", numbered(15_000))
    with single_broker(binary, directory) as broker, Interceptor(free_ports(1)[0], broker.ports[0], lambda _, it: sizes.append(len(it)), late) as proxy:
        for partitions in (1, 2, 100):
            tool(binary, "topics", "create", partitions, "--partitions", partitions, "-b", broker.address)
            tool(binary, "produce", partitions, "-K", ":", "-i", lines, "-X", "request.timeout.ms=600000", *through(proxy, broker))
    require(EVENT_HUBS_REQUEST_BYTES / 2 < max(sizes) <= EVENT_HUBS_REQUEST_BYTES, f"the largest request has {max(sizes)} bytes")


def produce_stores_no_duplicates_when_the_only_replica_restarts(binary: Path, directory: Path) -> None:
    """The broker stores five batches whose acknowledgements are lost. After its restart, it remembers only the last of them."""
    produce_requests: list[bytes] = []
    is_restarted = threading.Event()

    def on_request(key: int, request: bytes) -> None:
        if key == wire.PRODUCE:
            produce_requests.append(request)

    def on_response(_: bytes) -> bool:
        return len(produce_requests) < 2 or is_restarted.is_set()

    lines = numbered(500)
    with single_broker(binary, directory) as broker, Interceptor(free_ports(1)[0], broker.ports[0], on_request, on_response) as proxy, contextlib.ExitStack() as stack:
        tool(binary, "topics", "create", "orders", "-b", broker.address)
        command = [str(binary), "produce", "orders", "-i", str(write_lines(directory / "lines", lines)), "-X", "batch.size=16384", *PATIENT, *through(proxy, broker)]
        producer = stack.enter_context(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
        stack.callback(producer.kill)
        until("several batches are stored", lambda: len(read_with_kcat(broker.address, "orders")) > 64)
        broker.stop()
        is_restarted.set()
        broker.start()
        errors = producer.communicate(timeout=200)[1]
        stored = read_with_kcat(broker.address, "orders")
    same((producer.returncode, len(set(stored))), (1, len(stored)), "the exit code and the number of different records")
    same(len(stored), len(lines), "the number of records")
    expect(r"messages of lines \d+ to \d+ to topic orders: The acknowledgement was lost", errors)


CLUSTER_STEPS = [export_gets_every_key_of_a_topic_that_is_compacted_meanwhile, consume_gets_every_key_of_a_topic_that_is_compacted_meanwhile,
                 consume_up_to_an_offset_gets_every_key_or_names_the_partition,
                 consume_prints_only_the_last_records_of_a_busy_compacted_topic, export_names_a_changelog_that_is_compacted_meanwhile,
                 export_names_records_that_are_deleted_meanwhile, consume_names_records_that_are_deleted_meanwhile]
SINGLE_BROKER_STEPS = [a_member_stays_in_its_group_while_its_pipe_is_full, consume_waits_for_a_response_that_is_still_arriving,
                       produce_keeps_to_the_request_limit_of_event_hubs, produce_stores_no_duplicates_when_the_only_replica_restarts]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)
    parser.add_argument("--broker", choices=["kafka", "ottla"], default="kafka", help="the three brokers whose records are compacted and deleted")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    software.need("kcat")
    binary = software.ottla()
    selected = select_steps([*CLUSTER_STEPS, *SINGLE_BROKER_STEPS], arguments.step)
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch)
        counts = [run_steps([it for it in selected if it in SINGLE_BROKER_STEPS], binary, directory)]
        if steps := [it for it in selected if it in CLUSTER_STEPS]:
            kafka = (1, 2, 3) if arguments.broker == "kafka" else ()
            with Cluster(directory / "cluster", binary, kafka=kafka, settings=CLUSTER_SETTINGS, jvm=("-Xmx256m", "-XX:TieredStopAtLevel=1")) as cluster:
                counts.append(run_steps(steps, ChangingCluster(binary, directory, cluster.start())))
    return tuple(total(counts))
