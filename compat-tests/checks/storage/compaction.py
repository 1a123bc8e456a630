"""Runs Kafka's LogCompactionTester, then reads the compacted files with Kafka.

The tester writes records with few keys, many of them tombstones, while the broker compacts. Then it compares the records that it reads
with those that it wrote. Finally kafka-dump-log reads the compacted files, and a Kafka broker serves them."""

import re
import tempfile
import time
from pathlib import Path

from rig import add_option, software
from rig.broker import Broker
from rig.steps import PASSED, isolated, total

# Small indexes limit the size of segments, so that the log is compacted many times while the tester writes.
SETTINGS = ["log.segment.bytes=1048576", "log.index.size.max.bytes=240", "log.cleaner.backoff.ms=100", "log.cleaner.min.cleanable.ratio=0.1",
            "log.cleaner.delete.retention.ms=1000", "log.segment.delete.delay.ms=1000",
            "log.retention.check.interval.ms=1000"]
TESTER = "org.apache.kafka.tools.LogCompactionTester"
CLEANED_SECONDS = 60


def compacts(broker, codec, messages):
    """Runs the tester; returns its message about how much smaller the log became."""
    said = software.sh(software.kafka_command(
        TESTER, "--bootstrap-server", broker.address, "--messages", messages, "--duplicates", 20,
        "--percent-deletes", 30, "--compression-type", codec, "--sleep", 5), timeout=600)
    if "Data verification is completed" not in said:
        raise RuntimeError(said)
    rows = re.search(r"(\d+) rows of data produced, (\d+) rows of data consumed", said)
    produced, consumed = map(int, rows.groups())
    if consumed * 2 > produced:
        raise RuntimeError(f"hardly anything was compacted: {rows.group(0)}")
    return f"{produced} records became {consumed}"


def checkpointed(data):
    """Waits for the cleaner's checkpoint; returns the partitions in it."""
    begun = time.monotonic()
    while time.monotonic() - begun < CLEANED_SECONDS:
        file = data / "cleaner-offset-checkpoint"
        lines = file.read_text().splitlines()[2:] if file.exists() else []
        if lines:
            return [line.rsplit(" ", 2) for line in lines]
        time.sleep(0.2)
    raise RuntimeError("the cleaner has noted nothing")


def dumps(data):
    """The errors of kafka-dump-log for the files of the compacted partitions."""
    files = sorted(file for name, partition, _ in checkpointed(data) for file in (data / f"{name}-{partition}").iterdir()
                   if file.suffix in (".log", ".index", ".timeindex"))
    said = software.sh(software.kafka_command(
        "org.apache.kafka.tools.DumpLogSegments", "--deep-iteration", "--index-sanity-check", "--files",
        ",".join(map(str, files))), timeout=600)
    wrong = [line for line in said.splitlines() if "isvalid: false" in line or "ismatch" in line.lower() or "corrupt" in line.lower()]
    if wrong:
        raise RuntimeError("\n".join(wrong[:20]))
    return f"{len(files)} files read by kafka-dump-log"


def options(parser):
    parser.add_argument("--messages", type=int, default=100_000)
    parser.add_argument("--codec", action="append", choices=["none", "gzip", "snappy", "lz4", "zstd"])
    add_option.kafka(parser)
    add_option.binary(parser)


def run(arguments):
    directory = Path(tempfile.mkdtemp(prefix="ottla-compaction-"))
    print(f"files in {directory}", flush=True)
    binary = arguments.binary or software.ottla()
    client = software.python("compacted.py", "confluent-kafka==2.16.2")()
    counts = []

    def check(what, act):
        with isolated(what, counts):
            print(f"ok    {what}: {act()}", flush=True)
            counts.append(PASSED)

    with Broker(directory, arguments.kafka, binary, settings=SETTINGS) as broker:
        broker.format().start()
        for codec in arguments.codec or ["none", "zstd"]:
            check(f"LogCompactionTester, {codec}", lambda codec=codec: compacts(broker, codec, arguments.messages))
        before = ""
        with isolated("the last values", counts):
            before = software.sh([*client, broker.address], timeout=300)
        check("the cleaner", lambda: f"noted {len(checkpointed(broker.data))} partitions")
        broker.stop()
    check("kafka-dump-log", lambda: dumps(broker.data))
    with isolated("the other broker", counts), Broker(directory, not arguments.kafka, binary, broker.ports, SETTINGS) as other:
        other.start()

        def same():
            after = software.sh([*client, other.address], timeout=300)
            if after != before:
                raise RuntimeError(f"last values differ:\n{before[:500]}\n---\n{after[:500]}")
            return f"the same last values ({before.strip()})"
        check("Ottla serves it" if arguments.kafka else "Kafka serves it", same)
        other.stop()
    return total(counts)
