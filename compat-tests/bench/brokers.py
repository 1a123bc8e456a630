"""One side of a comparison: one or three nodes of Kafka or of a build of Ottla, with the same settings and on the same core."""

import contextlib
import os
import struct
from collections.abc import Iterator
from pathlib import Path

from bench import machine
from bench.loads import Load
from bench.processes import cpu_seconds
from rig import certificates, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.steps import until

# As in Kafka's own start script.
JVM = ("-Xmx1G", "-Xms1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
       "-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true")
SETTINGS = (
    # Deleted topics leave the disk before the next load.
    "log.segment.delete.delay.ms=300", "log.initial.task.delay.ms=300",
    # Ottla leaves these to the kernel by default. Kafka's own, small defaults would cost it system calls.
    "socket.send.buffer.bytes=-1", "socket.receive.buffer.bytes=-1", "replica.socket.receive.buffer.bytes=-1",
)


class Brokers:
    """Without a binary, they are Kafka."""

    def __init__(self, directory: Path, binary: Path | None, count: int) -> None:
        self.is_kafka = binary is None
        self.nodes: list[Broker]
        if count == 1:
            ports = free_ports(3)
            addresses = [f"127.0.0.1:{port}" for port in ports]
            self.tls_address = addresses[2]
            listeners = certificates.added_listener(addresses[0], self.tls_address, addresses[1])
            self.nodes = [Broker(directory, self.is_kafka, binary, ports[:2], [*SETTINGS, *listeners], jvm=JVM)]
        else:
            self.nodes = list(Cluster(directory, binary, count, range(1, count + 1) if self.is_kafka else (), SETTINGS, jvm=JVM).nodes)
        self.address: str = self.nodes[0].address
        self.pids: list[int] = []
        self.jit_threads: list[Path] = []

    def start(self) -> None:
        for node in self.nodes:
            node.prefix = machine.pinned(machine.cores()[0])
            node.format().spawn()
        self.pids = [node.wait_until_ready().process.pid for node in self.nodes]
        # On one core, a JVM has two compiler threads, which never end.
        for pid in self.pids:
            for thread in Path(f"/proc/{pid}/task").iterdir():
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    if "CompilerThre" in (thread / "comm").read_text():
                        self.jit_threads.append(thread)

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()

    def is_running(self) -> bool:
        return all(node.process and node.process.poll() is None for node in self.nodes)

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids))

    def jit_seconds(self) -> float:
        return sum(int((thread / "schedstat").read_text().split()[0]) for thread in self.jit_threads) / 1e9

    @contextlib.contextmanager
    def compiling_on_all_cores(self) -> Iterator[None]:
        """Shortens Kafka's warm-up."""
        try:
            for thread in self.jit_threads:
                os.sched_setaffinity(int(thread.name), machine.cores())
            yield
        finally:
            for thread in self.jit_threads:
                os.sched_setaffinity(int(thread.name), machine.cores()[:1])

    def call(self, request: bytes) -> bytes:
        with contextlib.closing(wire.Connection(self.address)) as connection:
            return bytes(connection.call(request))

    def create_topic(self, topic: str, load: Load) -> None:
        """The first node leads all partitions, so that each node of Kafka keeps the role for which it is warm."""
        replicas = wire.array([struct.pack(">i", node) for node in range(1, load.nodes + 1)])
        assignments = wire.array([struct.pack(">i", partition) + replicas for partition in range(load.partitions)])
        settings = wire.array([wire.text(key) + wire.text(value) for key, value in load.topic_settings])
        topics = wire.array([wire.text(topic) + struct.pack(">ih", -1, -1) + assignments + settings])
        if error := wire.created(self.call(wire.frame(wire.CREATE_TOPICS, 2, topics + struct.pack(">i?", 30_000, False)))):
            raise RuntimeError(f"creating {topic} was refused with {error}")
        until(f"{topic} is served", lambda: all(self.serves(topic, partition) for partition in range(load.partitions)), pause=0.02)

    def serves(self, topic: str, partition: int) -> bool:
        response = self.call(wire.fetch(topic, {partition: 0}))
        # After the topic's name come the number of partitions, the partition, and its error.
        return response.partition(topic.encode())[2][8:10] == bytes(2)

    def delete_topic(self, topic: str) -> None:
        self.call(wire.delete_topic(topic))
        until(f"the files of {topic} are gone", lambda: not self.segments(topic), seconds=20, pause=0.05)

    def segments(self, topic: str) -> list[Path]:
        return [path for node in self.nodes for path in node.data.glob(f"{topic}-*/*.log")]
