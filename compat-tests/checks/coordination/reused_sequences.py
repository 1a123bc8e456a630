"""Pauses a follower until a transactional write times out. After the abort, the next transaction that commits must have all its records.

librdkafka gives the sequence numbers of the aborted records to the new ones, so that these look like duplicates. A true duplicate that
arrives late must cost no client an abort; with --kafka, the output shows what it costs there."""

import argparse
import contextlib
import functools
import select
import signal
import struct
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.proxy import ProduceProxy
from rig.steps import Counts, Step, require, run_steps, select_steps, total, until

# These two are only brokers, and have no internal topics, so that their faults delay nothing else.
LEADER, FOLLOWER = 4, 5
NEXT_LEADER = 1
# The paused follower has to stay in the ISR.
SETTINGS = ["broker.session.timeout.ms=30000", "transaction.state.log.num.partitions=1"]
ATTEMPTS = 4
PATIENCE_SECONDS = 90
LIBRDKAFKA = software.python("impatient_producer.py", "confluent-kafka==2.16.2")
KAFKAJS = software.node("transactional_producer.js", "kafkajs@2.2.4")
JAVA_3 = software.java("ImpatientProducer.java", "org.apache.kafka:kafka-clients:3.9.2", software.NO_LOGGING)
JAVA_4 = software.java("ImpatientProducer.java", *software.KAFKA_COORDINATES)
KAFKA_PYTHON = software.python("impatient_kafka_python.py", "kafka-python==3.0.13")
FRANZ_GO = software.go("franz-go", "impatient")
DELETE_RECORDS = 21
ottla = functools.cache(software.ottla)


class NotCommitted(RuntimeError):
    """The producer cannot commit any more, or its commit lacks records. On Kafka, a late request can cause both."""


@contextlib.contextmanager
def running(client: Callable[[], list[object]], cluster: Cluster | Broker, topic: str, batch_records: int = 100) -> Iterator[subprocess.Popen[bytes]]:
    command = [*map(str, client()), cluster.address, topic, str(batch_records)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as producer:
        try:
            yield producer
        finally:
            producer.kill()


def tell(producer: subprocess.Popen[bytes], *words: str) -> bool:
    """Whether the command has succeeded."""
    assert producer.stdin and producer.stdout
    producer.stdin.write(f"{' '.join(words)}\n".encode())
    require(select.select([producer.stdout], [], [], PATIENCE_SECONDS)[0], f"{words[0]} hangs")
    result = producer.stdout.readline().decode().strip()
    if result != "ok":
        print(f"      {' '.join(words[:2])}: {result}", flush=True)
    return result == "ok"


def commit(producer: subprocess.Popen[bytes], values: Sequence[str]) -> int:
    """Returns the number of aborts that it took."""
    for aborts in range(ATTEMPTS):
        if tell(producer, "write", *values) and tell(producer, "commit"):
            return aborts
        if not tell(producer, "abort"):
            raise NotCommitted("the producer cannot recover by an abort")
    raise NotCommitted(f"no commit in {ATTEMPTS} attempts")


def wait_for_leader(cluster: Cluster, topic: str, leader: int) -> None:
    until(f"node {leader} leads three replicas", lambda: wire.leaders(cluster.ask(wire.metadata([topic]))).get((topic, 0)) == (leader, 3))


def create_topic(cluster: Cluster, topic: str, partitions: int = 1) -> None:
    require(wire.created(cluster.ask(wire.create_assigned_topic(topic, partitions, [LEADER, NEXT_LEADER, FOLLOWER]))) == 0, "the topic was not created")
    wait_for_leader(cluster, topic, LEADER)


def write_after_timeout(cluster: Cluster, topic: str, client: Callable[[], list[object]] = LIBRDKAFKA, *, aborted: int = 1, new: int = 1,
                        batch_records: int = 100, after_abort: Callable[[Cluster, str], None] | None = None) -> None:
    create_topic(cluster, topic)
    follower = cluster.nodes[FOLLOWER - 1]
    values = [f"new-{number}" for number in range(new)]
    with running(client, cluster, topic, batch_records) as producer:
        try:
            commit(producer, ["first"])
            # This waits for the marker of the first transaction, which the pause would hold up.
            require(tell(producer, "write", "acknowledged"), "a write has failed before the pause")
            follower.pause()
            require(not tell(producer, "write", *["aborted"] * aborted), "the write did not time out")
            follower.process.send_signal(signal.SIGCONT)
            require(tell(producer, "abort"), "the abort has failed")
            if after_abort:
                after_abort(cluster, topic)
            commit(producer, values)
        finally:
            follower.process.send_signal(signal.SIGCONT)
    expect_committed(cluster, topic, ["first", *values])


def expect_committed(cluster: Cluster | Broker, topic: str, values: list[str]) -> None:
    command = [ottla(), "console-consumer", "--bootstrap-server", cluster.address, "--topic", topic, "--partition", "0",
               "--offset", "earliest", "--isolation-level", "read_committed", "--max-messages", str(len(values)), "--timeout-ms", "10000"]
    read = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False).stdout.split()
    if read != values:
        raise NotCommitted(f"committed {values}, but read {read}")


def replace_leader(cluster: Cluster, topic: str) -> None:
    cluster.nodes[LEADER - 1].stop()
    cluster.nodes[LEADER - 1].start()
    wait_for_leader(cluster, topic, NEXT_LEADER)


def restart_leader(cluster: Cluster, topic: str) -> None:
    replace_leader(cluster, topic)
    cluster.ask(wire.elect_preferred_leaders())
    wait_for_leader(cluster, topic, LEADER)


def batch_of_the_same_size(cluster: Cluster) -> None:
    write_after_timeout(cluster, "same")


def batch_of_another_size(cluster: Cluster) -> None:
    write_after_timeout(cluster, "larger", new=3)


def several_batches_in_flight(cluster: Cluster) -> None:
    write_after_timeout(cluster, "several", aborted=2, new=8, batch_records=1)


def new_leader(cluster: Cluster) -> None:
    write_after_timeout(cluster, "moved", after_abort=replace_leader)


def restarted_leader(cluster: Cluster) -> None:
    write_after_timeout(cluster, "restarted", aborted=2, new=4, batch_records=1, after_abort=restart_leader)


def java(cluster: Cluster) -> None:
    write_after_timeout(cluster, "java-3", JAVA_3)
    write_after_timeout(cluster, "java-4", JAVA_4)


def kafka_python(cluster: Cluster) -> None:
    write_after_timeout(cluster, "kafka-python", KAFKA_PYTHON)


def franz_go(cluster: Cluster) -> None:
    write_after_timeout(cluster, "franz-go", FRANZ_GO)


def kafkajs_after_a_send_that_failed_in_part(cluster: Cluster) -> None:
    """It takes back the sequence numbers of all partitions, and gets no new epoch by an abort."""
    topic = "kafkajs"
    create_topic(cluster, topic, partitions=2)
    with running(KAFKAJS, cluster, topic) as producer:
        commit(producer, ["first"])
        require(not tell(producer, "write", "aborted", "too-large"), "the large record was accepted")
        require(tell(producer, "abort"), "the abort has failed")
        require(not tell(producer, "write", "lost"), "a record was acknowledged as a duplicate")
        require(tell(producer, "abort"), "the abort has failed")
        replace_leader(cluster, topic)
        require(not tell(producer, "write", "lost"), "the next leader has acknowledged a record as a duplicate")
    with running(KAFKAJS, cluster, topic) as producer:
        commit(producer, ["second"])
    expect_committed(cluster, topic, ["first", "second"])


class Proxied(NamedTuple):
    broker: Broker
    proxy: ProduceProxy

    def call(self, request: bytes) -> bytes:
        with contextlib.closing(wire.Connection(self.broker.address)) as connection:
            return connection.call(request)

    def wait_for_marker(self, topic: str, end: int) -> None:
        def last_stable_offset() -> int:
            # After the response's head, the topic's name, and the partition's index, error and high watermark.
            return struct.unpack_from(">q", self.call(wire.fetch(topic, {0: 0})), 16 + len(topic) + 18)[0]
        until("the transaction has ended", lambda: last_stable_offset() == end, pause=0.02)

    def delete_records(self, topic: str, end: int) -> None:
        topics = wire.array([wire.text(topic) + wire.array([struct.pack(">iq", 0, end)])])
        response = self.call(wire.frame(DELETE_RECORDS, 1, topics + struct.pack(">i", 30_000)))
        require(response.endswith(struct.pack(">qh", end, 0)), "the records were not deleted")


def aborts_after_late_request(target: Proxied, topic: str, client: Callable[[], list[object]], moment: str) -> int:
    """The proxy keeps a request back, so the client repeats it on a new connection. The broker gets the original at `moment`."""
    broker, proxy = target
    wire.create_topic(broker.address, topic)
    values, late = ["first", "middle", "last"], []
    with running(client, broker, topic) as producer:
        for value in values:
            proxy.on_produce = late.append if value == LATE_BATCHES[moment] else None
            require(tell(producer, "write", value), "the write has failed")
        [request] = late
        require(tell(producer, "abort" if moment == "after-abort" else "commit"), "the first transaction has failed")
        end = len(values) + 1
        target.wait_for_marker(topic, end)
        match moment:
            case "after-abort":
                values = []
            case "after-delete-records":
                target.delete_records(topic, end)
                values = []
            case "after-restart":
                broker.stop()
                broker.start()
                target.wait_for_marker(topic, end)
            case "after-next-batch":
                require(tell(producer, "write", "next"), "the write has failed")
                values.append("next")
        if moment == "before-next-batch":
            proxy.on_produce = lambda _: target.call(request)
        else:
            target.call(request)
        # Java gets no new epoch for an error that arrives during the commit.
        aborts = commit(producer, ["unawaited"])
    expect_committed(broker, topic, [*values, "unawaited"])
    return aborts


def late_request_step(name: str, client: Callable[[], list[object]], moment: str) -> Step:
    def step(ours: Proxied, kafka: Proxied | None = None) -> None:
        topic = f"{name}-{moment}"
        if kafka:
            try:
                print(f"      aborts on Kafka: {aborts_after_late_request(kafka, topic, client, moment)}")
            except NotCommitted as error:
                print(f"      on Kafka: {error}")
        aborts = aborts_after_late_request(ours, topic, client, moment)
        require(aborts == 0, f"aborts: {aborts}")

    step.__name__ = f"late_{name}_{moment}".replace("-", "_")
    return step


STEPS = [batch_of_the_same_size, batch_of_another_size, several_batches_in_flight, new_leader, restarted_leader, java, kafka_python, franz_go,
         kafkajs_after_a_send_that_failed_in_part]
CLIENTS = {"librdkafka": LIBRDKAFKA, "java-3": JAVA_3, "java-4": JAVA_4, "kafka-python": KAFKA_PYTHON, "franz-go": FRANZ_GO, "kafkajs": KAFKAJS}
# When the late request arrives, and which batch of its transaction it has.
LATE_BATCHES = {"after-commit": "last", "after-abort": "middle", "after-delete-records": "first", "after-restart": "first",
                "before-next-batch": "last", "after-next-batch": "middle"}
LATE_STEPS = [late_request_step(name, client, moment) for name, client in CLIENTS.items() for moment in LATE_BATCHES]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)
    add_option.kafka(parser, "also send the late requests to Apache Kafka")
    parser.add_argument("--transaction-version", type=int, choices=[1, 2], default=2, help="the level of this feature (default 2)")


@contextlib.contextmanager
def proxied(kafka: bool, features: list[str]) -> Iterator[Proxied]:
    *ports, advertised = free_ports(3)
    settings = [*SETTINGS, f"advertised.listeners=PLAINTEXT://127.0.0.1:{advertised}"]
    proxy = ProduceProxy(advertised, ports[0])
    with tempfile.TemporaryDirectory(prefix="ottla-late-requests-") as directory, Broker(directory, kafka, ottla(), ports, settings) as broker:
        proxy.start()
        try:
            yield Proxied(broker.format(features).start(), proxy)
        finally:
            proxy.stop()


def run_on_cluster(steps: list[Step], features: list[str]) -> Counts:
    with tempfile.TemporaryDirectory(prefix="ottla-reused-sequences-") as directory, Cluster(directory, ottla(), settings=SETTINGS) as cluster:
        cluster.start(features)
        # The first producer has the topic of the transactions created, before the other brokers join.
        subprocess.run([*LIBRDKAFKA(), cluster.address, "unused", "1"], stdin=subprocess.DEVNULL, timeout=PATIENCE_SECONDS, check=True)
        for _ in (LEADER, FOLLOWER):
            cluster.add_broker(SETTINGS).format().start()
        return run_steps(steps, cluster)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    features = [f"transaction.version={arguments.transaction_version}"]
    selected = select_steps(STEPS + LATE_STEPS, arguments.step)
    counts = []
    if steps := [step for step in selected if step in STEPS]:
        counts.append(run_on_cluster(steps, features))
    if steps := [step for step in selected if step in LATE_STEPS]:
        with proxied(False, features) as ours, proxied(True, features) if arguments.kafka else contextlib.nullcontext() as kafka:
            counts.append(run_steps(steps, ours, kafka))
    return total(counts)
