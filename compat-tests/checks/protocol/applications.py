"""Runs applications that process records exactly once, while they and the broker are killed: Kafka Streams, Connect and Flink.

Streams counts words, with the classic protocol and with that for streams groups, Connect copies a file to a topic, and Flink copies a topic. Each count,
line and record must be in the output once and in order. Kafka's own smoke test of Streams runs afterwards, without kills."""

import json
import random
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

from checks.coordination.transactions import CONFLUENT_KAFKA, PARTITIONS, SETTINGS, Copiers, harass
from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.steps import FAILED, PASSED, isolated, total

STREAMS = ("org.apache.kafka:kafka-streams:4.4.0",)
# The file connector and the smoke test of Streams, which only test jars have, are not published for 4.4.
CONNECT = ("org.apache.kafka:connect-runtime:4.3.1", "org.apache.kafka:connect-json:4.3.1", "org.apache.kafka:connect-file:4.3.1")
SMOKE = ("org.apache.kafka:kafka-streams:4.3.1:test", "org.apache.kafka:kafka-clients:4.3.1:test", "org.apache.kafka:kafka-streams:4.3.1")
# There is no Kafka connector for Flink 2.4 yet.
FLINK = ("org.apache.flink:flink-connector-kafka:5.1.0-2.3", "org.apache.flink:flink-connector-base:2.3.0", "org.apache.flink:flink-streaming-java:2.3.0",
         "org.apache.flink:flink-clients:2.3.0")
SMOKE_TEST = "smoke-test"
# An application has failed if its output is not correct and nothing was written to it for so long.
PATIENCE_SECONDS = 180
LINES_AT_A_TIME = 500
# How long nothing is killed, at least and at most. Connect needs some seconds to start.
PAUSE_SECONDS = (3, 15)
# What members of a classic group set for themselves.
STREAMS_GROUP_SETTINGS = [f"group.streams.{bound}{setting}" for bound in ("", "min.") for setting in ("session.timeout.ms=6000", "heartbeat.interval.ms=500")]


class Streams(Copiers):
    reads_topic = True
    protocol = "classic"

    def __init__(self, directory, address):
        program = software.java("WordCount.java", *STREAMS)()
        super().__init__("streams", 2, directory, lambda number: [*program, "input", "streams", directory / f"streams-state-{number}", address, self.protocol])
        self.expected = ["words", "input", "streams"]


class StreamsGroup(Streams):
    protocol = "streams"


class Flink(Copiers):
    reads_topic = True

    def __init__(self, directory, address):
        program = software.java("FlinkCopy.java", *FLINK)()
        super().__init__("flink", 1, directory, lambda _: [*program, "input", "flink", directory / "flink-checkpoints", address])
        self.expected = ["compare", "input", "flink"]


class Connect(Copiers):
    """Two workers, and a file that grows."""
    reads_topic = False

    def __init__(self, directory, address):
        self.file, self.lines, self.ports = directory / "lines", 0, free_ports(2)
        self.file.touch()
        for number, port in enumerate(self.ports):
            (directory / f"connect-{number}.properties").write_text("\n".join([
                f"bootstrap.servers={address}", f"listeners=http://127.0.0.1:{port}", "group.id=connect-workers", "exactly.once.source.support=enabled",
                *(f"{name}.storage.topic=connect-{name}\n{name}.storage.replication.factor=1" for name in ("offset", "config", "status")),
                *(f"{name}.converter=org.apache.kafka.connect.storage.StringConverter" for name in ("key", "value")),
                "session.timeout.ms=6000", "heartbeat.interval.ms=500", "scheduled.rebalance.max.delay.ms=1000", "plugin.discovery=only_scan"]))
        program = software.java_command("org.apache.kafka.connect.cli.ConnectDistributed", *CONNECT)
        super().__init__("connect", len(self.ports), directory, lambda number: [*program, directory / f"connect-{number}.properties"])
        self.expected = ["lines", self.file, "connect"]
        self._create_connector()

    def _create_connector(self):
        settings = {"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "file": str(self.file), "topic": "connect",
                    "tasks.max": "1", "exactly.once.support": "required", "topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}
        request = urllib.request.Request(f"http://127.0.0.1:{self.ports[0]}/connectors/copy/config", json.dumps(settings).encode(),
                                         {"Content-Type": "application/json"}, method="PUT")
        until = time.monotonic() + PATIENCE_SECONDS
        while True:
            try:
                with urllib.request.urlopen(request, timeout=60):
                    return
            except (urllib.error.URLError, OSError):
                if time.monotonic() > until:
                    raise
                time.sleep(0.5)

    def tend(self):
        super().tend()
        with open(self.file, "a") as file:
            file.writelines(f"{number}\n" for number in range(self.lines, self.lines + LINES_AT_A_TIME))
        self.lines += LINES_AT_A_TIME


APPLICATIONS = {"streams": Streams, "streams-group": StreamsGroup, "connect": Connect, "flink": Flink}


def options(parser):
    parser.add_argument("--seconds", type=int, default=60, help="duration of the load with kills, for each application")
    add_option.seed(parser)
    parser.add_argument("--application", choices=[*APPLICATIONS, SMOKE_TEST], action="append", help="only this one")
    add_option.kafka(parser)
    add_option.release(parser)
    add_option.binary(parser)


def is_correct(application, address):
    """Waits until the output of an application is complete and correct, stops it, and looks again."""
    python = software.python("transactions.py", CONFLUENT_KAFKA)()[0]
    program = "transactions.py" if application.expected[0] == "compare" else "applications.py"
    command = list(map(str, [python, software.CLIENTS / program, address, *application.expected]))

    def compare():
        return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    written, since = 0, time.monotonic()
    while (compared := compare()).returncode != 0 and time.monotonic() < since + PATIENCE_SECONDS:
        if written != (written := application.written_bytes()):
            since = time.monotonic()
        Copiers.tend(application)
        time.sleep(1)
    if compared.returncode == 0:
        for process in application.processes:
            process.terminate()
            process.wait(PATIENCE_SECONDS)
        compared = compare()
    print(compared.stdout, end="", flush=True)
    return compared.returncode == 0


def run_killed(name, directory, broker, arguments):
    """Runs an application while it and the broker are killed; returns whether its output is correct."""
    application, filling = None, None
    try:
        if APPLICATIONS[name].reads_topic:
            wire.create_topic(broker.address, "input", PARTITIONS)
            program = software.python("transactions.py", CONFLUENT_KAFKA)()
            filling = subprocess.Popen(list(map(str, [*program, broker.address, "fill", "input", arguments.seconds])), stdin=subprocess.DEVNULL)
        application = APPLICATIONS[name](directory, broker.address)
        print(f"{name}: killed {harass(broker, [application], arguments.seconds, random.Random(arguments.seed), PAUSE_SECONDS)}", flush=True)
        if filling:
            filling.wait(PATIENCE_SECONDS)
        return is_correct(application, broker.address)
    finally:
        for process in [*([filling] if filling else []), *(application.processes if application else [])]:
            process.kill()


def smoke_test(directory, address):
    """Returns whether Kafka's test of Streams succeeds."""
    settings = directory / "smoke.properties"
    settings.write_text(f"bootstrap.servers={address}\nprocessing.guarantee=exactly_once_v2\n")
    for topic, partitions in {"data": 5, "echo": 5, "max": 5, "min": 5, "min-suppressed": 5, "min-raw": 5, "dif": 5, "sum": 5, "cnt": 5, "avg": 5, "wcnt": 5,
                              "tagg": 5, "sws-raw": 5, "sws-suppressed": 5, "fk-result": 5}.items():
        wire.create_topic(address, topic, partitions)
    program = software.java_command("org.apache.kafka.streams.tests.StreamsSmokeTest", *SMOKE)
    with open(directory / "smoke.log", "wb") as log:
        application = subprocess.Popen([*map(str, program), settings, "process"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            done = subprocess.run([*map(str, program), settings, "run"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True)
        finally:
            application.kill()
            application.wait()
    lines = done.stdout.splitlines()
    print(f"{SMOKE_TEST}: {lines[-1] if lines else 'no output'}", flush=True)
    return "SUCCESS" in lines


def run(arguments):
    names, counts = arguments.application or [*APPLICATIONS, SMOKE_TEST], []
    binary = None if arguments.kafka else arguments.binary or software.ottla(arguments.release)
    for name in names:
        directory = Path(tempfile.mkdtemp(prefix=f"ottla-{name}-"))
        print(f"{name}: seed {arguments.seed}, files in {directory}", flush=True)
        with isolated(name, counts), Broker(directory, arguments.kafka, binary, settings=[*SETTINGS, *STREAMS_GROUP_SETTINGS]) as broker:
            broker.format().start()
            passed = smoke_test(directory, broker.address) if name == SMOKE_TEST else run_killed(name, directory, broker, arguments)
            broker.stop()
            counts.append(PASSED if passed else FAILED)
    return total(counts)
