"""Starts Kafka and Ottla in turns on one data directory, with live consumer, share and streams groups.

Each broker must describe all groups as the one before it did, and their members go on with their epochs and assignments (rig/group_lives.py).
Each also gets logs that the other has compacted past delete.retention.ms, and pruned.
Records in flight are kept, and converted, deleted and expired groups stay so."""

import contextlib
import re
import struct
import tempfile
from pathlib import Path

from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.group_lives import LIVES, PARTITIONS, TOPIC
from rig.group_members import HOUR_MS, TOPIC_RESOURCE, Admin
from rig.messages import Messages, Source
from rig.steps import isolated, require, run_steps, total, until
from rig.values import same

GROUP_TOPIC, SHARE_TOPIC = "__consumer_offsets", "__share_group_state"
SETTINGS = [
    "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1", "offsets.retention.check.interval.ms=300",
    "group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0", "log.cleaner.backoff.ms=200",
    "log.cleaner.dedupe.buffer.size=4000000", "share.coordinator.snapshot.update.records.per.snapshot=4", "group.share.delivery.count.limit=10",
    f"group.share.record.lock.duration.ms={HOUR_MS}", f"group.share.max.record.lock.duration.ms={HOUR_MS}",
    *(f"group.{kind}.{key}={value}" for kind in ("consumer", "share", "streams")
      for key, value in (("session.timeout.ms", HOUR_MS), ("max.session.timeout.ms", HOUR_MS), ("assignment.interval.ms", 0))),
]
PRUNING = ["share.coordinator.state.topic.prune.interval.ms=300", "share.coordinator.cold.partition.snapshot.interval.ms=1000"]
COMPACTION = {"segment.ms": "200", "delete.retention.ms": "100", "min.cleanable.dirty.ratio": "0"}
# The group whose commits roll the segments.
FILLER = "filler"
JVM = ("-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
LOAD_FAILURE = r"(?i).*(failed to load|error.*replaying|cannot be loaded).*"


def stored_keys(folder):
    """The key of each record in a log without compression, and whether it is a tombstone."""
    def signed(source):
        value = source.unsigned()
        return value >> 1 ^ -(value & 1)
    found = []
    for file in sorted(folder.glob("*.log")):
        log = Source(file.read_bytes())
        while log.left():
            batch = Source(log.take(struct.unpack(">qi", log.take(12))[1]))
            for _ in range(struct.unpack(">45xi", batch.take(49))[0]):
                record = Source(batch.take(signed(batch)))
                record.take(1), signed(record), signed(record)
                found.append((record.take(signed(record)), signed(record) < 0))
    return found


def described(admin):
    """All that the broker tells of its groups."""
    return {group: (kind, admin.describe(group, kind), admin.share_offsets(group) if kind == "share" else admin.offsets(group))
            for group, kind in admin.kinds().items() if group != FILLER}


def step(name, action):
    def named():
        action()
    named.__name__ = name
    return named


class Directory:
    """A data directory, and what the last broker has left there."""

    def __init__(self, path, messages):
        self.path, self.ports, self.left, self.broker = path, free_ports(2), None, None
        self.admin = Admin(messages, f"127.0.0.1:{self.ports[0]}")

    def broker_of(self, binary, settings=()):
        """Without a binary it is Kafka."""
        return Broker(self.path, not binary, binary, self.ports, [*SETTINGS, *settings], jvm=JVM)

    @contextlib.contextmanager
    def turn(self, binary, settings=(), kill=False):
        with self.broker_of(binary, settings) as self.broker:
            self.broker.start()
            try:
                yield
                if kill:
                    self.broker.kill()
                self.broker.stop()
            finally:
                self.admin.disconnect()

    def wait_until_loaded(self):
        def is_loaded():
            failure = re.search(LOAD_FAILURE, self.broker.log.read_text(errors="replace"))
            require(not failure, failure and failure.group())
            self.admin.call("FindCoordinator", 4, CoordinatorKeys=[FILLER])
            return not self.admin.call("OffsetFetch", 8, allowed=(14, 15, 16), Groups=[{"GroupId": FILLER, "Topics": None}])["Groups"][0]["ErrorCode"]
        until("the groups are loaded", is_loaded)

    def finds_what_was_left(self):
        same(described(self.admin), self.left)

    def compacts(self):
        """Until each key has one record, and no tombstone is left."""
        def is_compact():
            self.admin.commit(FILLER, TOPIC, [0], 0)
            # The cleaner replaces files meanwhile, and the last batch may be incomplete.
            with contextlib.suppress(ValueError):
                records = [record for record in stored_keys(self.broker.data / f"{GROUP_TOPIC}-0") if FILLER.encode() not in record[0]]
                return len(dict(records)) == len(records) > 0 and not any(is_tombstone for _, is_tombstone in records)
        self.admin.configure(TOPIC_RESOURCE, GROUP_TOPIC, COMPACTION)
        until("the log is compacted", is_compact, seconds=120)
        self.admin.configure(TOPIC_RESOURCE, GROUP_TOPIC, dict.fromkeys(COMPACTION))


class Swaps(Directory):
    def __init__(self, path, messages, names):
        super().__init__(path, messages)
        self.names, self.lives = names, {}

    def goes_on_with(self, name, number):
        """Begins one more group with this life, and takes all of them through this turn."""
        lives = self.lives.setdefault(name, {})
        if number:
            lives[f"{name}-{number}"] = LIVES[name](self.admin, f"{name}-{number}")
        problems = []
        for group, life in list(lives.items()):
            try:
                next(life)
            except RuntimeError as error:
                problems.append(f"{group}: {error}")
                del lives[group]
        require(not problems, "\n    ".join(problems))

    def run_turn(self, number, binary, cleans=False, kill=False, is_last=False):
        title = f"turn {number}, {'Ottla' if binary else 'Kafka'}"
        with self.turn(binary, PRUNING if cleans else (), kill):
            self.wait_until_loaded()
            steps = {name: lambda name=name: self.goes_on_with(name, not is_last and number) for name in self.names}
            if self.left is None:
                wire.create_topic(self.admin.address, TOPIC, PARTITIONS)
            else:
                steps = {"finds what was left": self.finds_what_was_left} | steps
            if cleans:
                steps["compacts"] = self.compacts
            if cleans and "deliveries" in self.names:
                end = self.admin.log_offset(SHARE_TOPIC, -1)
                steps["prunes"] = lambda: until("the earlier share state is pruned", lambda: self.admin.log_offset(SHARE_TOPIC, -2) >= end)
            counts = run_steps([step(f"{title}: {name}", action) for name, action in steps.items()])
            self.left = described(self.admin)
        return counts


def options(parser):
    parser.add_argument("--life", action="append", choices=LIVES, help="only groups with this life")
    parser.add_argument("--self", choices=["kafka", "ottla"], help="this broker in all turns")
    add_option.binary(parser)


def run(arguments):
    path, messages = Path(tempfile.mkdtemp(prefix="ottla-group-swap-")), Messages(software.jars(*software.KAFKA_COORDINATES))
    print(f"files in {path}", flush=True)
    ottla = None if arguments.self == "kafka" else arguments.binary or software.ottla()
    kafka = ottla if arguments.self == "ottla" else None
    swaps = Swaps(path / "swaps", messages, arguments.life or list(LIVES))
    swaps.broker_of(kafka).format()
    counts = []

    def turn(number: int, binary: Path | None, **kinds: bool) -> None:
        with isolated(f"turn {number}", counts):
            counts.append(swaps.run_turn(number, binary, **kinds))

    turn(1, kafka)
    turn(2, ottla, kill=True)
    turn(3, kafka, cleans=True)
    turn(4, ottla, cleans=True)
    turn(5, kafka, is_last=True)
    return total(counts)
