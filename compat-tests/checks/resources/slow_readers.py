"""Sends large requests from hundreds of clients that do not read the responses: memory stays limited, others are served.

Each connection has sent several requests with large responses. A client that begins to read late must get every byte. After the clients have
left, the allocator may keep their memory for others, but their descriptors must be closed. A frozen consumer keeps no file open."""

import contextlib
import itertools
import shutil
import socket
import struct
import tempfile
import time
from pathlib import Path

from rig import add_option, live_groups, software, wire
from rig.broker import Broker
from rig.steps import FAILED, PASSED, isolated, total, until

# The broker's memory for each reader: the list of the parts of its response, and the next bytes to send. Without kernel buffers.
KIBIBYTES_EACH = 384
# Log files that the broker may have opened in the meantime.
OPENED = 16
# The longest time that the normal client may wait for an acknowledgement or for records.
PATIENCE = 3.0
RECEIVE_BUFFER = 4096
# The limit of open files where a consumer is frozen.
DESCRIPTORS = 256
# {name: a request, and how many copies each reader sends}.
ATTACKS = {
    # Much data of few partitions.
    "long": (wire.fetch("deep", dict.fromkeys(range(4), 0), partition_bytes=8 << 20), 4),
    # Little data of many partitions.
    "wide": (wire.fetch("wide", dict.fromkeys(range(1000), 0), partition_bytes=16 << 10), 4),
    "metadata": (wire.metadata(), 50),
}


class Memory:
    """The growth of the broker's memory and descriptors since an idle moment."""

    def __init__(self, broker):
        self.broker, self.before = broker, broker.resident_mebibytes()

    def grown(self):
        return self.broker.resident_mebibytes() - self.before


def fill(address, topic, partitions, batches, size):
    """Writes `batches` batches of `size` bytes to each partition."""
    wire.create_topic(address, topic, partitions)
    connection = wire.Connection(address)
    batch = wire.batch([b"z" * (size - 80)])
    for _ in range(batches):
        for first in range(0, partitions, 200):
            connection.send(wire.produce(topic, {partition: batch for partition in range(first, min(first + 200, partitions))}))
            answer = connection.read()
            if struct.unpack_from(">h", answer, 4 + 2 + len(topic) + 4 + 4)[0]:
                raise RuntimeError("Produce was refused")
    connection.close()
    return len(batch)


def probe(address, topic):
    """The longest wait of a normal client that produces records and reads them."""
    worst, connection = 0.0, wire.Connection(address, timeout=30)
    request = wire.produce(topic, {0: wire.batch([b"good"])})
    for _ in range(20):
        begun = time.monotonic()
        error, offset = wire.produced(topic, connection.call(request))
        answer = connection.call(wire.fetch(topic, {0: offset}))
        if error or b"good" not in answer:
            raise RuntimeError(f"the good client was refused: {error}, {answer[:80]}")
        worst = max(worst, time.monotonic() - begun)
    connection.close()
    return worst


def size_of_answers(address, request, count):
    """The size of the responses to `count` such requests."""
    connection = wire.Connection(address)
    size = sum(len(connection.call(request)) + 8 for _ in range(count))
    connection.close()
    return size


def attack(broker, name, request, under_way, readers):
    """Starts slow readers, each with so many copies of one request; returns the errors."""
    wrong = []
    expected = size_of_answers(broker.address, request, under_way)
    probe(broker.address, "good")
    memory = Memory(broker)
    files = broker.descriptors()
    held = []
    for _ in range(readers):
        connection = wire.Connection(broker.address, receive_buffer=RECEIVE_BUFFER, timeout=30)
        connection.send(request * under_way)
        held.append(connection)
    worst, most = 0.0, 0.0
    for _ in range(10):
        worst, most = max(worst, probe(broker.address, "good")), max(most, memory.grown())
        time.sleep(0.1)
    # The clients that begin to read now.
    for connection in held[:3]:
        got = 0
        while got < expected:
            more = len(connection.socket.recv(1 << 16))
            if not more:
                break
            got += more
        if got != expected:
            wrong.append(f"a reader that began late got {got} bytes of {expected}")
    for connection in held:
        connection.close()
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline and broker.descriptors() > files + OPENED:
        time.sleep(0.05)
    after = probe(broker.address, "good")
    allowed = readers * KIBIBYTES_EACH / 1024
    print(f"{name}: {readers} readers of {expected / 2**20:.1f} MiB each: memory +{most:.1f} MiB (allowed {allowed:.0f}), +{memory.grown():.1f} "
          f"when they are gone; another client waited {worst * 1000:.0f} ms at most, {after * 1000:.0f} ms afterwards", flush=True)
    if most > allowed:
        wrong.append(f"memory grew by {most:.0f} MiB, allowed are {allowed:.0f}")
    if broker.descriptors() > files + OPENED:
        wrong.append(f"{broker.descriptors() - files} descriptors are not given back")
    if max(worst, after) > PATIENCE:
        wrong.append(f"another client waited {max(worst, after):.1f} s")
    return wrong


def open_files(broker) -> list[str]:
    """What the broker's descriptors refer to."""
    targets = []
    for link in Path(f"/proc/{broker.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets.append(str(link.readlink()))
    return targets


def shared(directory: Path, binary: str) -> list[str]:
    """One response to a member of a share group has more partitions than the broker has descriptors."""
    partitions = DESCRIPTORS * 3 // 2
    with Broker(directory, False, binary, settings=live_groups.SETTINGS, prefix=("prlimit", f"--nofile={DESCRIPTORS}")) as broker:
        wire.create_topic(broker.format().start().address, "many", partitions)
        groups = live_groups.LiveGroups(broker.address)
        groups.join_share_group("workers", "worker", "many")
        topic_id = groups.client.call("Metadata", 12, Topics=[{"Name": "many"}])["Topics"][0]["TopicId"]
        wanted = [{"TopicId": topic_id, "Partitions": [{"PartitionIndex": index} for index in range(partitions)]}]
        epochs = itertools.count()

        def fetch() -> list[dict]:
            response = groups.client.call("ShareFetch", 1, GroupId="workers", MemberId="worker", ShareSessionEpoch=next(epochs), MaxWaitMs=100,
                                          MinBytes=1, MaxRecords=partitions, BatchSize=partitions, Topics=wanted)
            return [partition for topic in response["Responses"] for partition in topic["Partitions"]]

        def has_start_offsets() -> bool:
            fetch()
            return broker.log.read_text().count('"workers" reads many-') == partitions

        until("all share partitions are loaded", has_start_offsets)
        with contextlib.closing(wire.Connection(broker.address, timeout=30)) as connection:
            connection.call(wire.produce("many", dict.fromkeys(range(partitions), wire.batch([b"job"]))))
        errors = [each["ErrorCode"] for each in fetch() if each["ErrorCode"] or not each["AcquiredRecords"]]
        return [f"{len(errors)} of {partitions} partitions have no records, with the errors {set(errors)}"] if errors else []


def frozen(directory: Path, binary: str) -> list[str]:
    """A consumer stops in the middle of a response with more partitions than the broker has descriptors."""
    wrong, partitions = [], DESCRIPTORS * 3 // 2
    request = wire.fetch("many", dict.fromkeys(range(partitions), 0))
    limited = ("prlimit", f"--nofile={DESCRIPTORS}")
    with Broker(directory, False, binary, settings=["log.segment.delete.delay.ms=100"], prefix=limited) as broker:
        broker.format().start()
        fill(broker.address, "many", partitions, 1, 32 << 10)
        wire.create_topic(broker.address, "good")
        late, never = (wire.Connection(broker.address, receive_buffer=RECEIVE_BUFFER, timeout=30) for _ in range(2))
        for connection in (late, never):
            connection.send(request)
            connection.socket.recv(1, socket.MSG_PEEK)
        # The responses may still be filling their sockets, and each thread then has one more file open.
        if (held := sum("/many-" in target for target in open_files(broker))) > DESCRIPTORS // 2 + OPENED:
            return [f"logs hold {held} of {DESCRIPTORS} descriptors"]
        probe(broker.address, "good")
        if (batches := late.read().count(b"z" * (16 << 10))) != partitions:
            wrong.append(f"a reader that went on got the records of {batches} partitions, of {partitions}")
        wire.Connection(broker.address, timeout=30).call(wire.delete_topic("many"))
        deadline = time.monotonic() + 30
        while (held := sum("/many-" in target for target in open_files(broker))) and time.monotonic() < deadline:
            time.sleep(0.1)
        if held:
            wrong.append(f"{held} files of a deleted topic stay open")
        probe(broker.address, "good")
    return wrong


def options(parser):
    parser.add_argument("attacks", nargs="*", choices=[*ATTACKS, []], help="by default all")
    parser.add_argument("--readers", type=int, default=200)
    add_option.kafka(parser, "Apache Kafka instead of Ottla, which is not held to the bounds of memory")
    add_option.binary(parser)


def run(arguments):
    software.need_linux("the figures in /proc")
    binary = None if arguments.kafka else arguments.binary or software.ottla()
    directory = Path(tempfile.mkdtemp(prefix="ottla-slow-readers-"))
    counts = []
    with Broker(directory, arguments.kafka, binary) as broker:
        broker.format().start()
        # All requests use the same topics.
        wire.create_topic(broker.address, "good")
        fill(broker.address, "deep", 4, 16, 1 << 19)
        fill(broker.address, "wide", 1000, 1, 16 << 10)
        for name in arguments.attacks or ATTACKS:
            with isolated(name, counts):
                wrong = attack(broker, name, *ATTACKS[name], arguments.readers)
                if arguments.kafka:
                    wrong = [each for each in wrong if "MiB" not in each]
                counts.append(FAILED if wrong else PASSED)
                print(*(f"FAIL {name}: {each}" for each in wrong), sep="\n", end="\n" if wrong else "", flush=True)
        if not arguments.kafka and broker.stop() != 0:
            print("FAIL the broker did not stop cleanly")
            counts.append(FAILED)
    if not arguments.kafka:
        for step in (frozen, shared):
            with isolated(step.__name__, counts):
                wrong = step(directory / step.__name__, binary)
                print(*(f"FAIL {step.__name__}: {each}" for each in wrong), sep="\n", end="\n" if wrong else "", flush=True)
                counts.append(FAILED if wrong else PASSED)
    shutil.rmtree(directory)
    return total(counts)
