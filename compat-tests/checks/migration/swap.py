"""Starts Ottla and Kafka in turns on one data directory, after clean shutdowns and after kill -9.

Each must find the data of the other: topics with their ids, settings, all records, and committed offsets. Each ends the transactions that the
other left open."""

import tempfile
import time
from pathlib import Path

from rig import add_option, open_transactions, software
from rig.broker import Broker
from rig.messages import Messages
from rig.steps import FAILED, PASSED, isolated, total
from rig.values import same

CHECKPOINT_SECONDS = 0.5
# By default Kafka writes its first checkpoint half a minute after the start, which may be after the kill.
SETTINGS = [f"{key}={CHECKPOINT_SECONDS * 1000:.0f}" for key in ("log.flush.start.offset.checkpoint.interval.ms", "log.initial.task.delay.ms")]
SETTINGS.append("transaction.abort.timed.out.transaction.cleanup.interval.ms=500")
NAMES = {False: "Ottla", True: "Kafka"}


def exchange(first, second, end, brokers):
    """`first` writes, `second` reads and writes more, `first` reads again. Returns the differences, and which broker showed them."""
    directory = Path(tempfile.mkdtemp(prefix="ottla-swap-"))
    print(f"{NAMES[first]} → {NAMES[second]} → {NAMES[first]}, each ended by {end}: files in {directory}", flush=True)
    command = software.python("exchange.py", "confluent-kafka==2.16.2")()
    messages = Messages(software.jars(*software.KAFKA_COORDINATES))
    ports, left, producers = None, None, None
    for kafka, action in ((first, "write"), (second, "more"), (first, None), (second, None)):
        with Broker(directory, kafka, brokers[kafka], ports, SETTINGS) as broker:
            ports = broker.ports
            if left is None:
                broker.format()
            broker.start()

            def client(what):
                told = software.sh([*command, broker.address, what], timeout=300)
                return told + groups(broker) if what == "describe" else told
            if left is not None:
                problem = open_transactions.end(messages, broker.address, producers)
                # When Kafka starts after a crash, it can complete a transaction before it knows who leads its partitions, without markers.
                if problem and not (kafka and end == "kill -9"):
                    return f"{NAMES[kafka]}: {problem}"
                same(client("describe"), left, f"what {NAMES[kafka]} finds")
            if action:
                client(action)
                left = client("describe")
            producers = open_transactions.leave(messages, broker.address)
            if end == "kill -9":
                # Neither broker writes the new log start offset to disk immediately after DeleteRecords.
                time.sleep(CHECKPOINT_SECONDS * 3)
                broker.kill()
            else:
                broker.stop()
            if not kafka and (unread := unreadable(broker)):
                return f"kafka-dump-log does not read what Ottla wrote: {unread}"
    return None


def groups(broker):
    """The groups and their committed offsets, from kafka-consumer-groups."""
    tool = software.kafka_command("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "--bootstrap-server", broker.address,
                                  "--timeout", 60_000, "--describe", "--offsets", "--all-groups")
    told = software.sh(tool, timeout=120)
    if "Error:" in told:
        raise RuntimeError(told)
    lines = (" ".join(line.split()) for line in told.splitlines())
    return "".join(f"kafka-consumer-groups {line}\n" for line in sorted(lines) if line and not line.startswith("none "))


def unreadable(broker):
    """The records of groups that kafka-dump-log cannot decode."""
    files = [str(file) for file in sorted(broker.data.glob("__consumer_offsets-*/*.log")) if file.stat().st_size]
    tool = software.kafka_command("org.apache.kafka.tools.DumpLogSegments", "--offsets-decoder", "--files", ",".join(files))
    told = software.sh(tool, timeout=120).splitlines()
    records = [line for line in told if line.startswith("| offset:") and "endTxnMarker:" not in line]
    bad = [line for line in told if "rror" in line or "isvalid: false" in line]
    bad += [line for line in records if '"type":' not in line or "payload: <EMPTY>" in line]
    return bad[:1] or ("" if any("noted by" in line for line in records) else "a commit is missing")


def options(parser):
    parser.add_argument("--end", action="append", choices=["stop", "kill -9"], help="only this way to end a broker")
    parser.add_argument("--from", dest="first", choices=["ottla", "kafka"], help="only with this first writer")
    parser.add_argument("--self", action="store_true", help="Kafka in both places, to try this script")
    add_option.binary(parser)


def run(arguments):
    brokers = {False: None if arguments.self else arguments.binary or software.ottla(), True: None}
    counts = []
    for first in (True,) if arguments.self else (False, True):
        if arguments.first and first != (arguments.first == "kafka"):
            continue
        for end in arguments.end or ("stop", "kill -9"):
            with isolated(end, counts):
                problem = exchange(first, arguments.self or not first, end, brokers)
                print(f"  {problem}" if problem else "  ok", flush=True)
                counts.append(FAILED if problem else PASSED)
    return total(counts)
