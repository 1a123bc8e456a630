"""Freezes and slows down data volumes: the quorum, /health and the other clients of a broker go on.

While the data volume of the active controller's node is frozen, there must be no election, no broker may be fenced, and /health must
answer. While one Produce writes to many partitions whose pages are not cached, on a disk that takes 10 ms for a read, all other clients
must be answered again and again, and no member of a group may be expelled. The same holds while 250 groups commit and each write takes
50 ms, and while a producer with acks=0 floods a topic whose syncs take 20 ms. The steps print the waits and rates that they have seen. Those
depend on the load of the machine, so only --max-wait and --min-commits judge them. The check needs root, loop devices, FUSE and strace."""

import contextlib
import functools
import os
import statistics
import struct
import tempfile
import time
import urllib.request
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

from rig import add_option, software, volume, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.steps import Counts, require, run_steps, select_steps, until
from rig.values import same

FREEZE_SECONDS = 15
READ_SECONDS = 0.01
SESSION_MS = 10_000
# A broker deals out connections in turn, so this many reach each of its network threads twice.
CONNECTIONS = 2 * (os.cpu_count() or 1)
# A client that is held up by the slow request gets one response during it, or none.
MIN_RESPONSES = 10
GROUPS, WRITE_MS, SYNC_MS = 250, 50, 20
# This is longer than the sessions of a member and of a broker.
LOAD_SECONDS = 15
TRACE = "system-calls"
OFFSET_COMMIT, FIND_COORDINATOR, JOIN_GROUP, HEARTBEAT, SYNC_GROUP, LIST_GROUPS = 8, 10, 11, 12, 14, 16

Call = Callable[[], object]


@contextlib.contextmanager
def repeated(calls: Sequence[Call], pause: float = 0.02) -> Iterator[list[list[float]]]:
    """Repeats each call on a thread of its own. Yields a list for each, which gets the seconds that its calls have taken."""
    stop, waits = Event(), [list[float]() for _ in calls]

    def repeat(call: Call, seconds: list[float]) -> None:
        while not stop.wait(pause):
            began = time.monotonic()
            call()
            seconds.append(time.monotonic() - began)

    with ThreadPoolExecutor(len(calls)) as pool:
        threads = [pool.submit(repeat, call, seconds) for call, seconds in zip(calls, waits, strict=True)]
        try:
            yield waits
        finally:
            stop.set()
        for thread in threads:
            thread.result()


def report(arguments: Namespace, who: str, waits: list[list[float]]) -> list[str]:
    """Prints the waits of some clients, and returns what is wrong with them."""
    longest, fewest = [max(seconds, default=0) for seconds in waits], min(map(len, waits))
    print(f"      {who}: the longest wait of each, in seconds: {' '.join(f'{seconds:.3f}' for seconds in sorted(longest))}; "
          f"median of all {statistics.median(wait for seconds in waits for wait in seconds):.3f}; at least {fewest} responses each", flush=True)
    problems = [f"{who}: only {fewest} responses"] if fewest < MIN_RESPONSES else []
    if arguments.max_wait and max(longest) > arguments.max_wait:
        problems.append(f"{who}: a wait of {max(longest):.3f} s")
    return problems


def caller(broker: Broker, request: bytes) -> Callable[[], bytes]:
    """Sends the request on a connection of its own, each time that it is called."""
    return functools.partial(wire.Connection(broker.address, timeout=120).call, request)


def producers(broker: Broker, topic: str) -> list[Call]:
    return [caller(broker, wire.produce(topic, {0: wire.batch([b"record"])}, acks=1)) for _ in range(CONNECTIONS)]


def get(port: int, path: str) -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{port}{path}", timeout=120) as response:
        response.read()


def freeze(arguments: Namespace, broker: Broker, topic: str, http_port: int) -> list[str]:
    """Freezes the volume of a broker that gets records and is scraped. Returns what is wrong with the responses of /health."""
    def scrape() -> None:
        # The server closes the connection of a request that takes too long.
        with contextlib.suppress(OSError):
            get(http_port, "/metrics")

    with repeated([*producers(broker, topic), scrape]) as waits:
        until("the producers are answered", lambda: all(waits))
        with volume.frozen(broker) as thaw:
            # By then, a scrape waits for a partition.
            time.sleep(1)
            with repeated([lambda: get(http_port, "/health")], pause=0.2) as probes:
                time.sleep(FREEZE_SECONDS - 1)
                thaw()
    require(max(waits[0]) > FREEZE_SECONDS / 2, "the frozen volume has not held up a producer")
    return report(arguments, "/health", probes)


def quorum_epoch(cluster: Cluster) -> int:
    return wire.quorum_epoch(cluster.ask(wire.describe_quorum()))


def leaders(cluster: Cluster) -> dict[str, int]:
    return {topic: leader for (topic, _), (leader, _) in wire.leaders(cluster.ask(wire.metadata())).items()}


def frozen_round(arguments: Namespace, directory: Path) -> list[str]:
    # A leader looks at all its partitions twice in this time, on the thread of the coordinators.
    cluster = Cluster(directory, arguments.binary, settings=["replica.lag.time.max.ms=6000"])
    ports = dict(zip((1, 2, 3), free_ports(3), strict=True))
    for node in cluster.nodes:
        node.configure(f"metadata.log.dir={node.directory / 'metadata'}", f"ottla.http.listener=127.0.0.1:{ports[node.number]}")
    with volume.on_volumes(*cluster.nodes):
        cluster.start()
        # A broker that is fenced, however briefly, loses the leadership of its topic.
        expected = {f"led-by-{number}": number for number in ports}
        for topic, number in expected.items():
            replicas = sorted(ports, key=lambda other: other != number)
            until(f"{topic} is created", lambda t=topic, r=replicas: wire.created(cluster.ask(wire.create_assigned_topic(t, 1, r))) == 0)
        until("each broker leads its topic", lambda: leaders(cluster) == expected)
        active, epoch = cluster.active_controller(), quorum_epoch(cluster)
        problems = freeze(arguments, cluster.nodes[active - 1], f"led-by-{active}", ports[active])
        # A controller that has stood still fences brokers when it continues.
        time.sleep(3)
        elections = quorum_epoch(cluster) - epoch
        fenced = [expected[topic] for topic, leader in leaders(cluster).items() if leader != expected[topic]]
    print(f"      node {active} was frozen for {FREEZE_SECONDS} s: {elections} elections, fenced brokers: {fenced or 'none'}", flush=True)
    return problems + (["there was an election"] if elections else []) + [f"broker {number} was fenced" for number in fenced]


def a_frozen_data_volume_does_not_disturb_the_quorum(arguments: Namespace, directory: Path) -> None:
    problems = [problem for number in range(arguments.rounds) for problem in frozen_round(arguments, directory / f"round-{number}")]
    require(not problems, "; ".join(problems))


def health_answers_while_the_only_volume_is_frozen(arguments: Namespace, directory: Path) -> None:
    """A single node keeps its metadata beside its data, so its controller stands still, too."""
    (port,) = free_ports(1)
    broker = Broker(directory / "single", binary=arguments.binary, settings=[f"ottla.http.listener=127.0.0.1:{port}"])
    with volume.on_volumes(broker):
        broker.format().start()
        wire.create_topic(broker.address, "written")
        problems = freeze(arguments, broker, "written", port)
        produce = caller(broker, wire.produce("written", {0: wire.batch([b"afterwards"])}))
        until("the broker takes records again", lambda: wire.produced("written", produce())[0] == 0)
    require(not problems, "; ".join(problems))


def member(broker: Broker, group: str, errors: list[int]) -> Call:
    """Joins a classic group of its own. The result sends a heartbeat, and adds its error to `errors` if it has one."""
    connection = wire.Connection(broker.address, timeout=120)

    def call(key: int, body: bytes) -> tuple[int, bytes]:
        response = connection.call(wire.frame(key, 0, wire.text(group) + body))
        return struct.unpack_from(">h", response)[0], response[2:]

    def join() -> bool:
        error, response = call(JOIN_GROUP, struct.pack(">i", SESSION_MS) + wire.text("") + wire.text("idle") + wire.array([wire.text("a") + wire.blob(b"")]))
        if error == 0:
            # The generation is followed by the protocol and the id of the leader, which is this member.
            start = 4 + len(wire.text("a"))
            identity.extend(response[:4] + response[start:start + 2 + struct.unpack_from(">h", response, start)[0]])
        return error == 0

    def heartbeat() -> None:
        if error := call(HEARTBEAT, bytes(identity))[0]:
            errors.append(error)

    identity = bytearray()
    until("the group has a coordinator", lambda: call(FIND_COORDINATOR, b"")[0] == 0)
    until("the member has joined", join)
    same(call(SYNC_GROUP, bytes(identity) + wire.array([]))[0], 0, "the error of SyncGroup")
    return heartbeat


def produce_to_cold_partitions(arguments: Namespace, directory: Path, partitions: int) -> None:
    broker = Broker(directory / f"cold-{partitions}", binary=arguments.binary,
                    settings=["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1"])
    with volume.on_volumes(broker, can_be_slow=True):
        broker.format().start()
        wire.create_topic(broker.address, "cold", partitions)
        wire.create_topic(broker.address, "hot")
        produce = caller(broker, wire.produce("cold", dict.fromkeys(range(partitions), wire.batch([b"record"]))))
        produce()
        # An append to a page that is not cached must read that page first.
        volume.evict(broker, "cold-*/*.log")
        errors: list[int] = []
        clients = {
            "producers": producers(broker, "hot"),
            "consumers": [caller(broker, wire.fetch("hot", {0: 0}, partition_bytes=1000)) for _ in range(CONNECTIONS)],
            # It needs the locks that the slow writes hold.
            "a consumer of the slow partitions": [caller(broker, wire.fetch("cold", dict.fromkeys(range(partitions), 1)))],
            "members": [member(broker, f"group-{number}", errors) for number in range(CONNECTIONS)],
        }
        calls = [call for of_kind in clients.values() for call in of_kind]
        for call in calls:
            call()
        with volume.slow_reads(broker, READ_SECONDS), repeated(calls) as waits:
            began = time.monotonic()
            response = produce()
            took = time.monotonic() - began
        for heartbeat in clients["members"]:
            heartbeat()
    print(f"      the Produce to {partitions} partitions took {took:.1f} s; {len(errors)} heartbeats were refused", flush=True)
    waits_of = dict(zip(calls, waits, strict=True))
    problems = [problem for who, of_kind in clients.items() for problem in report(arguments, who, [waits_of[call] for call in of_kind])]
    require(took > partitions * READ_SECONDS / 2, "the disk has not slowed the Produce down")
    same(wire.all_produced("cold", response), dict.fromkeys(range(partitions), (0, 1)), "the errors and offsets of the Produce")
    require(not errors, f"members were expelled, with the errors {sorted(set(errors))}")
    require(not problems, "; ".join(problems))


def a_slow_produce_to_500_partitions_holds_up_no_other_client(arguments: Namespace, directory: Path) -> None:
    produce_to_cold_partitions(arguments, directory, 500)


def a_slow_produce_to_1000_partitions_expels_no_member(arguments: Namespace, directory: Path) -> None:
    produce_to_cold_partitions(arguments, directory, 1000)


def broker_with_slow_calls(arguments: Namespace, directory: Path, calls: str, millis: int) -> Broker:
    """strace delays each of these system calls. Unlike the device of a slow volume, it delays the calls of several threads at once."""
    software.need_linux("strace")
    software.need("strace")
    strace = ["strace", "-D", "-f", "-qq", "--seccomp-bpf", "-y", "-o", directory / TRACE, "-e", f"trace={calls}",
              "-e", f"inject={calls}:delay_enter={millis}ms"]
    return Broker(directory, binary=arguments.binary, prefix=strace, settings=["group.initial.rebalance.delay.ms=0"])


def committer(broker: Broker, group: str, errors: list[int]) -> Call:
    """The result commits an offset for a group without members, and adds its error to `errors` if it has one."""
    offsets = wire.array([wire.text("read") + wire.array([struct.pack(">iq", 0, 1) + wire.text("")])])
    call = caller(broker, wire.frame(OFFSET_COMMIT, 2, wire.text(group) + struct.pack(">i", -1) + wire.text("") + struct.pack(">q", -1) + offsets))

    def commit() -> None:
        if error := struct.unpack(">h", call()[-2:])[0]:
            errors.append(error)

    return commit


def many_groups_commit_on_a_slow_disk_and_nobody_is_expelled_or_fenced(arguments: Namespace, directory: Path) -> None:
    with broker_with_slow_calls(arguments, directory / "commits", "pwritev,pwrite64", WRITE_MS) as broker:
        broker.format().start()
        wire.create_topic(broker.address, "read")
        refused_heartbeats, refused_commits = list[int](), list[int]()
        members = [member(broker, f"idle-{number}", refused_heartbeats) for number in range(CONNECTIONS)]
        committers = [committer(broker, f"busy-{number}", refused_commits) for number in range(GROUPS)]
        list_groups = caller(broker, wire.frame(LIST_GROUPS, 0, b""))
        until("all coordinators are loaded", lambda: list_groups().startswith(bytes(2)))
        with repeated(members, pause=0.1) as heartbeats, repeated(committers, pause=0) as commits:
            # The first write to a partition also creates its files.
            until("each group has committed", lambda: all(commits), 120)
            began, before = time.monotonic(), sum(map(len, commits)) - len(refused_commits)
            for waits in heartbeats:
                waits.clear()
            time.sleep(LOAD_SECONDS)
            rate = (sum(map(len, commits)) - len(refused_commits) - before) / (time.monotonic() - began)
        was_fenced = "Fencing broker" in broker.log.read_text()
    print(f"      {rate:.0f} commits a second; {len(refused_commits)} commits and {len(refused_heartbeats)} heartbeats were refused", flush=True)
    problems = report(arguments, "members of other groups", heartbeats)
    require(not was_fenced, "the broker was fenced")
    require(not refused_heartbeats + refused_commits, f"requests were refused, with the errors {sorted({*refused_heartbeats, *refused_commits})}")
    require(rate >= arguments.min_commits, f"only {rate:.0f} commits a second")
    require(not problems, "; ".join(problems))


def a_flood_without_acks_to_a_synced_topic_holds_up_no_other_topic(arguments: Namespace, directory: Path) -> None:
    with broker_with_slow_calls(arguments, directory / "syncs", "fsync,fdatasync", SYNC_MS) as broker:
        broker.format().start()
        for topic in ("flooded", "synced"):
            software.sh([arguments.binary, "topics", "create", topic, "--partitions=1", "--config=flush.messages=1", "--bootstrap-server", broker.address])
        wire.create_topic(broker.address, "plain")
        flood = functools.partial(wire.Connection(broker.address).send, wire.produce("flooded", {0: wire.batch([b"record"])}, acks=0) * 4)
        synced, plain = producers(broker, "synced"), producers(broker, "plain")
        for produce in synced + plain:
            produce()
        began = time.monotonic()
        with repeated(synced) as of_synced, repeated(plain) as of_plain, repeated([flood], pause=0.001):
            time.sleep(LOAD_SECONDS)
        syncs = (broker.directory / TRACE).read_text().count(f"flooded-0/{0:020}.log")
        most = (time.monotonic() - began) * 1000 / SYNC_MS + 1
    print(f"      the flooded partition was synced {syncs} times", flush=True)
    problems = report(arguments, "producers of another synced topic", of_synced) + report(arguments, "producers of a topic without syncs", of_plain)
    require(0 < syncs <= most, f"one sync at a time allows between 1 and {most:.0f}")
    require(not problems, "; ".join(problems))


STEPS = [a_frozen_data_volume_does_not_disturb_the_quorum, health_answers_while_the_only_volume_is_frozen,
         a_slow_produce_to_500_partitions_holds_up_no_other_client, a_slow_produce_to_1000_partitions_expels_no_member,
         many_groups_commit_on_a_slow_disk_and_nobody_is_expelled_or_fenced, a_flood_without_acks_to_a_synced_topic_holds_up_no_other_topic]


def options(parser: ArgumentParser) -> None:
    add_option.binary(parser)
    add_option.step(parser, of=STEPS)
    parser.add_argument("--rounds", type=int, default=3, help="how often a cluster is frozen (default %(default)s)")
    parser.add_argument("--max-wait", type=float, metavar="SECONDS", help="fail if /health or another client waits longer; 0.2 on a quiet machine")
    parser.add_argument("--min-commits", type=float, default=0, metavar="RATE", help="fail if the groups commit less often in a second; Kafka reaches 353")


def run(arguments: Namespace) -> Counts:
    arguments.binary = arguments.binary or software.ottla()
    with tempfile.TemporaryDirectory(prefix="ottla-stalls-") as directory:
        return run_steps(select_steps(STEPS, arguments.step), arguments, Path(directory))
