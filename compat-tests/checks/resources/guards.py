"""Counts system calls, instructions, memory and descriptors of the broker, and compares them with limits.

These figures do not depend on the load of the machine. The check fails if a figure exceeds its limit; figures without a limit are only
printed. Lower a limit after an improvement, and give the reason in the commit that raises one. The limits apply to a debug build, which
the other checks use too. It executes more instructions than a release build, but a constant number of them, so that additional work for
each record or partition is visible. Use bench to measure speed."""

import contextlib
import ctypes
import itertools
import json
import os
import re
import shutil
import statistics
import subprocess
import tempfile
import time
import unittest.mock
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from rig import add_option, allocated, software, wire
from rig.broker import Broker
from rig.cluster import Cluster, Node
from rig.security import Security
from rig.steps import PASSED, fail, isolated, total, until

LIMITS = {
    # A request takes three: receive, send, wait. Produce also writes, and fetch reads the index and a batch header. Fractions come from
    # other threads.
    "system calls, produce": 4.6,
    "system calls, produce of 100 records": 4.6,
    "system calls, fetch of 16 KiB": 7.6,
    "system calls, fetch of 256 KiB": 7.6,
    "system calls, fetch in a long log": 10.6,
    "system calls, fetch at the end": 3.6,
    "system calls, metadata": 3.6,
    "instructions, produce": 66_000,
    "instructions, produce of 100 records": 332_000,
    "instructions, fetch of 16 KiB": 139_000,
    "instructions, fetch of 256 KiB": 123_000,
    "instructions, fetch in a long log": 155_000,
    "instructions, fetch at the end": 80_000,
    "instructions, metadata": 99_000,
    # With failures on demand but no rule, and with hints, as in the test libraries. The share of the time is far lower, since most
    # of that is the kernel's.
    "instructions, produce in tests, % more": 14,
    # The leader receives and answers the produce and two fetches, writes once, and reads for each follower. A larger batch
    # goes out with sendfile, between header and trailer of the response, in a corked socket.
    "system calls, leader, 16 KB": 9.6,
    "system calls, leader, 48 KB": 17.6,
    # A follower sends, receives and writes. It also peeks at its connection if the write has taken a millisecond, as it can under strace.
    "system calls, follower, 16 KB": 4.6,
    "instructions, leader, 16 KB": 575_000,
    "instructions, follower, 16 KB": 256_000,
    # Nodes and tools read 64 KiB at a time, and less at the end of a response.
    "reads of a client, 500 KB over TLS": 20,
    "instructions, start, each log": 140_000,
    # Nine steps of 1 MiB at most, and the end of the indexes.
    "MiB read by the start after a kill, of 40": 12,
    "syncs of a temporary broker": 0,
    # 4.6 MiB of it are tables of addresses, which the loader relocates and which grow with the code.
    "allocated after the start, MiB": 6.35,
    "allocated after a load, MiB": 9.9,
    # Pages of the program count here if the kernel reclaims them after the peak.
    "allocated at most, MiB": 16,
    "1000 partitions, KiB each": 2.80,
    "1000 partitions, descriptors each": 0.05,
    "500 idle connections, KiB each": 1.9,
    "page faults, fetch of 1000 partitions": 5,
}
STARTS = 9
PR_SET_THP_DISABLE = 41
TOPIC, LONG = "guard", "guard-long"
WARM, COUNTED = 50, 300
# Periodic work would count towards the requests, and the more, the slower the machine is.
NO_TIMERS = ["metadata.max.idle.interval.ms=0", "broker.heartbeat.interval.ms=600000", "broker.session.timeout.ms=3600000",
             "ottla.log.verify.bytes.per.second=0"]
# Under valgrind and strace, or on a busy machine, a broker would take its disk for slow and move appends to other threads.
INLINE_APPENDS = {"OTTLA_INTERNAL_INLINE_APPENDS": "1"}
AS_IN_TESTS = ["ottla.faults.enable=true", "ottla.hints.enable=true", f"ottla.create.topics={TOPIC}:3"]
# A follower's fetch ends only with records, so each produce with acks=all takes exactly one of each follower.
NO_EMPTY_FETCHES = ["replica.fetch.wait.max.ms=600000", "replica.lag.time.max.ms=3600000", "replica.socket.timeout.ms=600000"]
REPLICATED_WARM, REPLICATED_COUNTED = 10, 50
# How often threads wait for each other or wake each other depends on the scheduler.
SCHEDULING = {"epoll_wait", "epoll_pwait", "futex", "sched_yield", "write"}


class Role(NamedTuple):
    """Where a broker does the work of a role. Other threads follow the metadata log, at a pace of their own."""

    threads: str
    function: str


ROLES = {"leader": Role("ottla-", "*network::connection::Connection*::serve::{*"), "follower": Role("fetcher-", "*fetcher::Fetcher*::run::{*")}


def requests():
    """{name: a request}. Each is sent repeatedly. One topic contains 4 MiB before, the long one 10 MiB, so that its index is not
    completely in memory."""
    one = wire.batch([b"x" * 100])
    return {
        "produce": wire.produce(TOPIC, {0: one}),
        "produce of 100 records": wire.produce(TOPIC, {0: wire.batch([b"x" * 100] * 100)}),
        "fetch of 16 KiB": wire.fetch(TOPIC, {1: 0}, partition_bytes=16 << 10),
        "fetch of 256 KiB": wire.fetch(TOPIC, {1: 0}, partition_bytes=256 << 10),
        "fetch in a long log": wire.fetch(LONG, {0: 800}, partition_bytes=256 << 10),
        "fetch at the end": wire.fetch(TOPIC, {2: 0}),
        "metadata": wire.metadata([TOPIC]),
    }


def prepared(broker):
    """Creates the topics for `requests`; returns a connection to the broker."""
    wire.create_topic(broker.address, TOPIC, 3)
    wire.create_topic(broker.address, LONG)
    connection = wire.Connection(broker.address)
    for topic, partition, batches in ((TOPIC, 1, 512), (LONG, 0, 1280)):
        fill = wire.produce(topic, {partition: wire.batch([b"y" * 1000] * 8)})
        for _ in range(batches):
            error, _ = wire.produced(topic, connection.call(fill))
            if error:
                raise RuntimeError(f"Produce was refused with {error}")
    return connection


def repeat(connection, request, times):
    for _ in range(times):
        connection.call(request)


def status(broker, field):
    """A number from /proc/PID/status."""
    return int(re.search(rf"^{field}:\s+(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text(), re.M)[1])


def replicate(connection: wire.Connection, topic: str, kilobytes: int, times: int) -> None:
    request = wire.produce(topic, {0: wire.batch([b"x" * 1000] * kilobytes)})
    for _ in range(times):
        if error := wire.produced(topic, connection.call(request))[0]:
            raise RuntimeError(f"Produce was refused with {error}")


def threads(node: Node, prefix: str) -> set[str]:
    """The ids of the threads whose names begin like this."""
    found = set()
    for path in Path(f"/proc/{node.process.pid}/task").iterdir():
        with contextlib.suppress(OSError):
            if (path / "comm").read_text().startswith(prefix):
                found.add(path.name)
    return found


def shown(calls: list[str], times: int) -> str:
    each = sorted(((calls.count(call) / times, call) for call in set(calls)), reverse=True)
    return ", ".join(f"{call} {count:.2f}" for count, call in each if count > 0.02)


def dump_instructions(broker: Broker, counts: Path) -> int:
    """The instructions that callgrind has counted since the last call."""
    number = len(list(counts.parent.glob(f"{counts.name}.*"))) + 1
    software.sh(["callgrind_control", "--dump", str(broker.process.pid)])
    return int(re.search(r"^totals: (\d+)", Path(f"{counts}.{number}").read_text(), re.M)[1])


class Guards:
    def __init__(self, binary):
        self.binary = binary
        self.directory = Path(tempfile.mkdtemp(prefix="ottla-guards-"))

    def broker(self, name, *prefix, settings=()):
        return Broker(self.directory / name, binary=self.binary, prefix=prefix, settings=[*NO_TIMERS, *settings] if prefix else settings).format()

    def start(self):
        """The time from the start of the process to the first response and to the first acknowledged record, with an empty directory."""
        answered, acknowledged = [], []
        for number in range(STARTS):
            with self.broker(f"start-{number}") as broker:
                begun = time.monotonic()
                broker.spawn()
                broker.wait_until_answering()
                answered.append(time.monotonic() - begun)
                wire.create_topic(broker.address, TOPIC)
                wire.Connection(broker.address).call(requests()["produce"])
                acknowledged.append(time.monotonic() - begun)
        yield "first answer, ms", statistics.median(answered) * 1000
        yield "first acknowledged record, ms", statistics.median(acknowledged) * 1000

    def rest(self):
        with self.broker("rest") as broker:
            broker.start()
            yield "program, MB", self.binary.stat().st_size / 1e6
            yield "memory after the start, MiB", status(broker, "VmRSS") / 1024
            # The limits leave out the pages of the program. How many the kernel maps depends on how the file came into the page cache:
            # between 53 and 67 MiB for the same debug build.
            yield "allocated after the start, MiB", status(broker, "RssAnon") / 1024
            yield "threads", status(broker, "Threads")
            wire.create_topic(broker.address, "many", 1000)
            repeat(prepared(broker), requests()["produce of 100 records"], 1000)
            yield "allocated after a load, MiB", status(broker, "RssAnon") / 1024
            yield "allocated at most, MiB", (status(broker, "VmHWM") - status(broker, "RssFile")) / 1024

    @contextlib.contextmanager
    def with_heap_report(self, name: str) -> Iterator[tuple[Broker, Path]]:
        """A running broker, and the file for `allocated.at_rest`. Differences of resident memory would vary by a tenth, with the gaps
        in the allocator's memory and with the threads that happen to do the work."""
        report = self.directory / f"{name}.allocated"
        with self.broker(name) as broker:
            broker.prefix = allocated.prefix(allocated.build(self.directory), report)
            yield broker.start(), report

    def partitions(self) -> Iterator[tuple[str, float]]:
        with self.with_heap_report("partitions") as (broker, report):
            files = broker.descriptors()
            # The first requests on each thread cost memory, however many partitions there are.
            for number in range(status(broker, "Threads")):
                wire.create_topic(broker.address, f"first-{number}")
            before = allocated.at_rest(report)
            begun = time.monotonic()
            wire.create_topic(broker.address, "many", 1000)
            yield "1000 partitions, s to create", time.monotonic() - begun
            yield "1000 partitions, KiB each", (allocated.at_rest(report) - before) / 1024 / 1000
            yield "1000 partitions, descriptors each", (broker.descriptors() - files) / 1000

    def idle_connections(self) -> Iterator[tuple[str, float]]:
        def used_once(count: int) -> list[wire.Connection]:
            connections = []
            for _ in range(count):
                connections.append(wire.Connection(broker.address))
                connections[-1].call(wire.api_versions())
            return connections

        with self.with_heap_report("idle") as (broker, report):
            # The first connections on each thread cost memory, however many follow.
            first = used_once(300)
            before = allocated.at_rest(report)
            counted = used_once(500)
            yield "500 idle connections, KiB each", (allocated.at_rest(report) - before) / 1024 / len(counted)
            for connection in first + counted:
                connection.close()

    def system_calls(self):
        """The system calls of all threads in a trace, between the first and the last of several requests."""
        trace = self.directory / "trace"
        with self.broker("calls", "strace", "-D", "-f", "-qq", "-o", trace) as broker:
            broker.start()
            connection = prepared(broker)
            for name, request in requests().items():
                repeat(connection, request, WARM)
                # strace may write its output late.
                time.sleep(0.05)
                before = trace.stat().st_size
                repeat(connection, request, COUNTED)
                time.sleep(0.05)
                with open(trace) as file:
                    file.seek(before)
                    calls = [call[1] for line in file if (call := re.match(r"\d+ +(\w+)\(", line))]
                print(f"{name}: {shown(calls, COUNTED)}")
                yield f"system calls, {name}", len(calls) / COUNTED

    def instructions(self):
        plain = self.count_instructions("instructions", requests(), prepared)
        for name, count in plain.items():
            yield f"instructions, {name}", count
        observed = self.count_instructions("observed", {"produce": requests()["produce"]}, lambda it: wire.Connection(it.address), *AS_IN_TESTS)
        yield "instructions, produce in tests, % more", 100 * (observed["produce"] / plain["produce"] - 1)

    def count_instructions(self, folder, named_requests, connect, *settings):
        """The instructions of the broker's code in all threads, counted by valgrind."""
        counts, found = self.directory / f"{folder}-counts", {}
        with self.broker(folder, "valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={counts}", settings=settings) as broker:
            connection = connect(broker.start())
            for name, request in named_requests.items():
                repeat(connection, request, WARM)
                dump_instructions(broker, counts)
                repeat(connection, request, COUNTED)
                found[name] = dump_instructions(broker, counts) / COUNTED
        return found

    def page_faults(self) -> Iterator[tuple[str, float]]:
        """librdkafka has no fetch sessions, so each of its requests names all partitions."""
        request = wire.fetch(TOPIC, dict.fromkeys(range(1000), 0), wait_ms=1)
        with Broker(self.directory / "page-faults", binary=self.binary) as broker:
            wire.create_topic(broker.format().start().address, TOPIC, 1000)
            connection = wire.Connection(broker.address)
            counts = []
            for _ in range(20):
                connection.call(request)
                counts.append(int(Path(f"/proc/{broker.process.pid}/stat").read_text().rpartition(")")[2].split()[7]))
            yield "page faults, fetch of 1000 partitions", statistics.median(after - before for before, after in itertools.pairwise(counts))

    def tls(self) -> Iterator[tuple[str, float]]:
        trace, admin, times = self.directory / "tls-trace", Security().admin, 10
        request = wire.produce(TOPIC, {0: wire.batch([b"x" * 100_000] * 5)})
        with Broker(self.directory / "tls", binary=self.binary, security=Security()) as broker:
            wire.create_topic(broker.format().start().address, TOPIC, login=admin)
            connection = wire.Connection(broker.address, login=admin)
            until("the partition is served", lambda: not wire.produced(TOPIC, connection.call(request))[0])
            repeat(connection, request, times - 1)
            software.sh(["strace", "-f", "-qq", "-e", "trace=recvfrom", "-o", trace, self.binary, "console-consumer", "--bootstrap-server", broker.address,
                         "--command-config", admin.file(self.directory), "--topic", TOPIC, "--partition", "0", "--offset", "earliest",
                         "--max-messages", str(5 * times)])
            yield "reads of a client, 500 KB over TLS", trace.read_text().count("recvfrom(") / times

    def loading(self) -> Iterator[tuple[str, float]]:
        """After a clean stop."""
        counts, logs = self.directory / "loading-counts", 300
        with Broker(self.directory / "loading", binary=self.binary, settings=["num.recovery.threads.per.data.dir=1"]) as broker:
            wire.create_topic(broker.format().start().address, TOPIC, logs)
            broker.stop()
            broker.prefix = ("valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={counts}", "--toggle-collect=*::load_directory")
            if not (instructions := dump_instructions(broker.start(), counts)):
                raise RuntimeError("the broker has no function load_directory; is this a debug build?")
            yield "instructions, start, each log", instructions / logs

    def recovery(self) -> Iterator[tuple[str, float]]:
        with Broker(self.directory / "recovery", binary=self.binary, settings=[f"ottla.log.flush.interval.bytes={1 << 20}"]) as broker:
            wire.create_topic(broker.format().start().address, TOPIC)
            replicate(wire.Connection(broker.address), TOPIC, 100, 420)
            checkpoint = broker.data / "recovery-point-offset-checkpoint"
            until("the syncs have followed", lambda: int(checkpoint.read_text().split()[-1]) >= 320 * 100)
            broker.kill()
            counts = Path(f"/proc/{broker.start().process.pid}/io").read_text()
            yield "MiB read by the start after a kill, of 40", int(counts.split()[1]) / 2**20

    def temporary(self) -> Iterator[tuple[str, float]]:
        """From its start to its end, with five topics. A setting that asks for syncs must get them."""
        trace = self.directory / "temporary-trace"
        command: list[str | Path] = ["strace", "-f", "-qq", "-e", "trace=fsync,fdatasync,syncfs", "-e", "signal=none", "-o", trace, self.binary,
                                     "--port=0", "--temporary", "--json", "--stop-with-stdin"]
        for settings in ([], ["--override=log.flush.interval.messages=1"]):
            with subprocess.Popen([*command, *settings], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
                address = json.loads(next(iter(process.stdout or ())))["nodes"][0]["address"]
                for number in range(5):
                    wire.create_topic(address, f"{TOPIC}-{number}")
                    replicate(wire.Connection(address), f"{TOPIC}-{number}", 1, 1)
            syncs = trace.read_text().count("sync")
            if not settings:
                yield "syncs of a temporary broker", syncs
            elif syncs < 5:
                raise RuntimeError(f"{settings[0]} has led to {syncs} syncs")

    @contextlib.contextmanager
    def replica(self, name: str, *prefix: str | Path) -> Iterator[tuple[Node, dict[str, wire.Connection]]]:
        """One of three brokers, which runs behind `prefix`. For each of ROLES there is a topic of that name in which it has that role;
        returns the broker and {topic: a connection to its leader}."""
        settings = [*NO_TIMERS, *NO_EMPTY_FETCHES, "min.insync.replicas=3"]
        with Cluster(self.directory / name, self.binary, nodes=1, settings=settings) as cluster:
            controller, counted, third = cluster.nodes[0], cluster.add_broker(settings), cluster.add_broker(settings)
            counted.prefix = prefix
            cluster.start()
            connections = {}
            for topic, replicas in {"leader": (counted, controller, third), "follower": (controller, counted, third)}.items():
                if error := wire.created(cluster.ask(wire.create_assigned_topic(topic, 1, [node.number for node in replicas]))):
                    raise RuntimeError(f"creating {topic} was refused with {error}")
                connections[topic] = wire.Connection(replicas[0].address)
                first, deadline = wire.produce(topic, {0: wire.batch([b"x"])}), time.monotonic() + 120
                while wire.produced(topic, connections[topic].call(first))[0] and time.monotonic() < deadline:
                    time.sleep(0.01)
            # For a moment after a fetcher has got a partition, its requests wait only briefly.
            time.sleep(0.2)
            yield counted, connections

    def replicated_system_calls(self) -> Iterator[tuple[str, float]]:
        """The system calls of leader and follower for a produce with acks=all, except those of SCHEDULING."""
        trace = self.directory / "replicated-trace"
        with self.replica("replicated-calls", "strace", "-D", "-f", "-qq", "-o", trace) as (broker, connections):
            for role, kilobytes in (("leader", 16), ("leader", 48), ("follower", 16)):
                replicate(connections[role], role, kilobytes, REPLICATED_WARM)
                time.sleep(0.05)
                before = trace.stat().st_size
                replicate(connections[role], role, kilobytes, REPLICATED_COUNTED)
                time.sleep(0.05)
                if not (own := threads(broker, ROLES[role].threads)):
                    raise RuntimeError(f"the name of no thread begins with {ROLES[role].threads}")
                lines = trace.read_bytes()[before:].decode(errors="replace")
                calls = [call for thread, call in re.findall(r"^(\d+) +(\w+)\(", lines, re.M) if thread in own]
                print(f"{role}, {kilobytes} KB: {shown(calls, REPLICATED_COUNTED)}")
                yield f"system calls, {role}, {kilobytes} KB", sum(call not in SCHEDULING for call in calls) / REPLICATED_COUNTED

    def replicated_instructions(self) -> Iterator[tuple[str, float]]:
        """The instructions of the leader's connections and of the follower's fetcher for a produce with acks=all."""
        counts = self.directory / "replicated-counts"
        options = [f"--callgrind-out-file={counts}", *(f"--toggle-collect={role.function}" for role in ROLES.values())]
        with self.replica("replicated-instructions", "valgrind", "-q", "--tool=callgrind", *options) as (broker, connections):
            for role, connection in connections.items():
                replicate(connection, role, 16, REPLICATED_WARM)
                dump_instructions(broker, counts)
                replicate(connection, role, 16, REPLICATED_COUNTED)
                if not (instructions := dump_instructions(broker, counts)):
                    raise RuntimeError(f"the broker has no function {ROLES[role].function}; is this a debug build?")
                yield f"instructions, {role}, 16 KB", instructions / REPLICATED_COUNTED


def options(parser):
    add_option.binary(parser, "this program instead of building one; limits are for a debug build")


def prepare(_arguments):
    software.need_linux("/proc, strace and valgrind")
    software.need("strace", "valgrind", "cc", "openssl")


@contextlib.contextmanager
def two_cores_and_small_pages() -> Iterator[None]:
    """The limits are for these: each core adds a thread with its memory, and a huge page counts in full. New processes inherit both."""
    cores, prctl = os.sched_getaffinity(0), ctypes.CDLL(None).prctl
    os.sched_setaffinity(0, sorted(cores)[:2])
    prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0)
    try:
        yield
    finally:
        prctl(PR_SET_THP_DISABLE, 0, 0, 0, 0)
        os.sched_setaffinity(0, cores)


def run(arguments):
    prepare(arguments)
    guards = Guards(arguments.binary or software.ottla())
    with two_cores_and_small_pages(), unittest.mock.patch.dict(os.environ, INLINE_APPENDS):
        return measure(guards)


def measure(guards):
    counts = []
    for part in (guards.start, guards.rest, guards.partitions, guards.idle_connections, guards.system_calls, guards.instructions, guards.page_faults,
                 guards.tls, guards.loading, guards.recovery, guards.temporary, guards.replicated_system_calls, guards.replicated_instructions):
        with isolated(part.__name__, counts):
            for figure, value in part():
                limit = LIMITS.get(figure)
                number = f"{value:,.{0 if value > 1000 else 2}f}"
                if limit is None:
                    print(f"{figure:42}{number:>12}", flush=True)
                elif value > limit:
                    counts.append(fail(figure, f"{number} exceeds {limit:,}"))
                else:
                    counts.append(PASSED)
                    print(f"{figure:42}{number:>12}{limit:>12,}  ok", flush=True)
    shutil.rmtree(guards.directory)
    return total(counts)
