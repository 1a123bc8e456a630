"""Runs transactions while clients and the broker are killed: copies of topics have each record once and in order.

Copiers abort transactions at random: Kafka's TransactionalMessageCopier, or clients/transactions.py on librdkafka. Two members of a group
share the partitions, or each partition has a copier of its own. clients/random_transactions.py writes and reads at random, and rig/history.py
checks what it has seen."""

import random
import subprocess
import tempfile
import time
from pathlib import Path

from rig import add_option, software
from rig.broker import Broker
from rig.steps import FAILED, PASSED, isolated, total

PARTITIONS = 3
# How many copiers each client has.
COPIERS = {"java": 2, "java-assigned": PARTITIONS, "librdkafka": 2}
RANDOM = "random"
# Short timeouts for the sessions and transactions of copiers that were killed.
SETTINGS = [f"num.partitions={PARTITIONS}", "group.min.session.timeout.ms=1000", "group.initial.rebalance.delay.ms=100",
            "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000"]
CONFLUENT_KAFKA = "confluent-kafka==2.16.2"
# The copiers have failed if nothing is written for so long.
STUCK_SECONDS = 300


def options(parser):
    parser.add_argument("--seconds", type=int, default=30, help="duration of the load with kills")
    add_option.seed(parser)
    parser.add_argument("--client", choices=[*COPIERS, RANDOM], action="append", help="only this one")
    add_option.kafka(parser)
    add_option.release(parser)
    add_option.binary(parser)


class Copiers:
    """Processes that copy `input` to a topic of their own. A process that ends is restarted with the same transactional id."""

    def __init__(self, name, count, directory, command):
        self.name, self.directory, self.command = name, Path(directory), command
        self.errors = open(Path(directory) / f"{name}.log", "ab")
        self.processes = [self._start(number) for number in range(count)]

    def _start(self, number):
        return subprocess.Popen(list(map(str, self.command(number))), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=self.errors)

    def tend(self):
        for number, process in enumerate(self.processes):
            if process.poll() is not None:
                self.processes[number] = self._start(number)

    def kill(self, number):
        self.processes[number].kill()
        self.processes[number].wait()

    def written_bytes(self):
        """The size of the copy."""
        # One broker, or the nodes of a cluster. A recursive search fails when a broker removes a directory meanwhile.
        return sum(file.stat().st_size for data in ("data", "*/data") for file in self.directory.glob(f"{data}/{self.name}-[0-9]*/*.log"))

    def finish(self):
        """Waits until the copiers have copied the remaining records and exited."""
        for number in range(len(self.processes)):
            self.kill(number)
        self.tend()
        written, since = 0, time.monotonic()
        while any(process.poll() != 0 for process in self.processes):
            if written != (written := self.written_bytes()):
                since = time.monotonic()
            elif time.monotonic() > since + STUCK_SECONDS:
                raise RuntimeError(f"{self.name}: not all is copied, and nothing was written for {STUCK_SECONDS} s")
            for number, process in enumerate(self.processes):
                if process.poll() not in (None, 0):
                    self.processes[number] = self._start(number)
            time.sleep(0.2)


def copiers(client, directory, address, program, properties=None):
    """`properties` is a file with which Kafka's copier logs in."""
    copier = software.kafka_command("org.apache.kafka.tools.TransactionalMessageCopier")
    if properties:
        copier = [*software.java("SecuredCopier.java", *software.KAFKA_COORDINATES)(), properties]
    # Without group metadata, members that have lost their partitions are not fenced, and records can be copied twice.
    mode = ["--group-mode", "--use-group-metadata"] if client == "java" else []

    def command(number):
        transactional_id = f"{client}-{number}"
        if client == "librdkafka":
            return [*program, address, "copy", "input", client, transactional_id]
        return [
            *copier, "--broker-list", address, "--input-topic", "input", "--input-partition", number,
            "--output-topic", client, "--consumer-group", client, "--transactional-id", transactional_id, "--transaction-size", 200,
            "--transaction-timeout", 10_000, "--enable-random-aborts", *mode]
    return Copiers(client, COPIERS[client], directory, command)


def harass(broker, everybody, seconds, chance, pause_seconds=(0.3, 4)):
    """Kills copiers and the broker in turns; returns how often each was killed."""
    kills, until = {"broker": 0, "copier": 0}, time.monotonic() + seconds
    while time.monotonic() < until:
        time.sleep(chance.uniform(*pause_seconds))
        if not everybody or chance.random() < 0.6:
            broker.kill()
            broker.start()
            kills["broker"] += 1
        else:
            killed = chance.choice(everybody)
            killed.kill(chance.randrange(len(killed.processes)))
            kills["copier"] += 1
        for each in everybody:
            each.tend()
    return kills


def reading_fails(address: str) -> bool:
    """Whether the clients' last read fails without a broker. Otherwise, two topics that nobody could read would count as equal."""
    script = "import sys, transactions; transactions.PATIENCE_SECONDS = 1; transactions.read(sys.argv[1], 'input')"
    done = subprocess.run([software.venv(CONFLUENT_KAFKA), "-c", script, address], cwd=software.CLIENTS, capture_output=True, text=True)
    print(f"without a broker: {done.stdout.strip() or done.stderr or 'the read passed'}", flush=True)
    return done.returncode == 1 and "not read to its end" in done.stdout


def run(arguments):
    chance = random.Random(arguments.seed)
    program, random_program = (software.python(name, CONFLUENT_KAFKA)() for name in ("transactions.py", "random_transactions.py"))
    directory = tempfile.mkdtemp(prefix="ottla-transactions-")
    print(f"{arguments.seconds} seconds, seed {arguments.seed}, files in {directory}", flush=True)
    binary = None if arguments.kafka else arguments.binary or software.ottla(arguments.release)
    software.jars(*software.KAFKA_COORDINATES)
    clients, counts, everybody, clients_alone = arguments.client or [*COPIERS, RANDOM], [], [], []
    with Broker(directory, arguments.kafka, binary, settings=SETTINGS) as broker:
        broker.format().start()

        def start(*command):
            process = subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL)
            clients_alone.append(process)
            return process
        try:
            filling = start(*program, broker.address, "fill", "input", arguments.seconds)
            if RANDOM in clients:
                start(*random_program, broker.address, RANDOM, arguments.seconds, Path(directory) / "history")
            everybody += [copiers(client, directory, broker.address, program) for client in clients if client in COPIERS]
            kills = harass(broker, everybody, arguments.seconds, chance)
            filling.wait(arguments.seconds + STUCK_SECONDS)
            print(f"killed: {kills}", flush=True)
            for each in everybody:
                with isolated(each.name, counts):
                    each.finish()
                    compared = subprocess.run(list(map(str, [*program, broker.address, "compare", "input", each.name])), stdin=subprocess.DEVNULL)
                    counts.append(FAILED if compared.returncode else PASSED)
            for process in clients_alone:
                if process is not filling:
                    with isolated(RANDOM, counts):
                        counts.append(FAILED if process.wait(arguments.seconds + STUCK_SECONDS) else PASSED)
        finally:
            for process in [*clients_alone, *(process for each in everybody for process in each.processes)]:
                process.kill()
        broker.stop()
        counts.append(PASSED if reading_fails(broker.address) else FAILED)
    return total(counts)
