"""What `run` measures: one function for each scenario, which loads a running broker and returns {figure: number}.

A figure's name ends with its unit. Costs are the broker's processor seconds for a gigabyte of records, from the kernel's
count of the process, at a load that both brokers deliver; latencies are from the time that a request was due."""

import contextlib
import statistics
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from bench import groups, machine
from bench.memory import megabytes_for, warm_memory
from rig import wire

PARTITIONS = 4
# One pass over a topic takes a fraction of a second.
CONSUME_PASSES = 3


class Run:
    """One round: a broker, the generator pointed at it, and how long to load it. `warm_up` is for the scenarios that warm the broker
    themselves. `megabytes` of memory are touched before each load."""

    def __init__(self, broker, generator, seconds, warm_up, megabytes, long):
        self.broker, self.seconds, self.warm_up, self.megabytes, self.long = broker, seconds, warm_up, megabytes, long
        self._generator = generator
        # Of an open loop, for its connections to be made.
        self.lead_in = min(1, seconds / 4)

    def generate(self, *arguments, writes=True, size=0):
        """What the generator says, and the broker's processor seconds meanwhile. It writes `size` bytes, if that is known."""
        if writes and self.megabytes:
            warm_memory(min(self.megabytes, megabytes_for(size)) if size else self.megabytes)
        before = self.broker.processor_seconds()
        said = self._generator(self.broker.address, *arguments)
        return said, self.broker.processor_seconds() - before

    def topic(self, name, partitions=PARTITIONS):
        """Creates a topic, which is not to count as a cost of the load; returns the generator's options for it."""
        wire.create_topic(self.broker.address, name, partitions)
        return "--topic", name, "--partitions", partitions

    def produce(self, topic, rate, records, size, *more, seconds=None, depth=5):
        """Into a new topic. The rate 0 is full speed."""
        return self.generate("requests", "produce", *self.topic(topic), "--connections", PARTITIONS, "--depth", depth,
                             "--rate", rate, "--records", records, "--size", size, "--seconds", seconds or self.seconds, "--warm-up", 0, *more,
                             size=rate * records * size * (seconds or self.seconds))

    def consume(self, topic, gigabytes):
        passes = [self.generate("consume", "--topic", topic, "--partitions", PARTITIONS, writes=False) for _ in range(CONSUME_PASSES)]
        return {"consume, CPU s/GB": statistics.median(cost for _, cost in passes) / gigabytes,
                "consume, MB/s": statistics.median(said["bytes_per_second"] for said, _ in passes) / 1e6}

    def bulk(self, name, rate, records, size):
        """Produces at a rate, then reads it all again; what both cost."""
        said, cost = self.produce(name, rate, records, size)
        gigabytes = said["bytes"] / 1e9
        return {"produce, CPU s/GB": cost / gigabytes, "produce, MB/s": said["bytes"] / said["seconds"] / 1e6,
                "produce p99, ms": said["latency_us"]["p99"] / 1000} | self.consume(name, gigabytes)

    def latency(self, what, *arguments):
        """Percentiles of an open loop."""
        said, _ = self.generate(*arguments, "--seconds", self.seconds, "--warm-up", self.lead_in)
        return self.percentiles(what, said)

    def percentiles(self, what, said):
        return {f"{what} {percentile}, ms": said[key][percentile] / 1000
                for what, key in ((what, "latency_us"), (what + " ack", "ack_us"), (what + " end to end", "end_to_end_us")) if key in said
                for percentile in ("p50", "p99", "p99.9")}


def throughput(what, said, cost):
    return {f"{what}, MB/s": said["bytes"] / said["seconds"] / 1e6, f"{what}, CPU s/GB": cost / (said["bytes"] / 1e9)}


def records_100b(run):
    """Records of 100 bytes in batches as large as librdkafka makes them when there is much to send, at 128 MB/s; then all is read."""
    return run.bulk("records-100b", 800, 1600, 100)


def compression(run):
    """Records of 1,000 bytes in batches of 500, compressed, without a pause: a processor that waits between batches needs up to twice the time for each.
    Gigabytes and rate are those of the plain records."""
    figures = {}
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        figures |= throughput(codec, *run.produce(codec, 0, 500, 1000, "--compression", codec, seconds=run.seconds / 2))
        run.broker.clear()
    return figures


def throughput_by_partitions(run):
    """The same bytes over few and over many partitions, so in large batches and in small ones."""
    figures = {}
    for wide, records in ((1, 64), (8, 8), (64, 1)):
        partitions = PARTITIONS * wide
        load = ("requests", "produce", *run.topic(f"spread-{partitions}", partitions), "--wide", wide, "--connections", PARTITIONS,
                "--depth", 5, "--records", records, "--size", 1000, "--warm-up", 0, "--seconds", run.seconds / 2)
        figures |= throughput(f"{partitions} partitions", *run.generate(*load))
        run.broker.clear()
    return figures


def latency(run):
    """An open loop on one connection: from when a request was due to its answer, and from producer to consumer."""
    figures = run.latency("10,000 requests/s", "requests", "produce", "--topic", "latency", "--rate", 10_000, "--depth", 64)
    figures |= run.latency("1,000/s", "tail", "--topic", "latency-tail", "--rate", 1000, "--size", 1000)
    return figures | run.latency("20,000 records/s", "tail", "--topic", "latency-more", "--rate", 1250, "--records", 16, "--size", 1000)


def cold_reads(run):
    """The end of the log is read while another reads gigabytes that are no more in memory."""
    gigabytes = 4 if run.long else 0.2
    rate, records = 500, 64
    run.produce("cold-reads-old", rate * 4, records * 4, 1000, seconds=gigabytes * 1e9 / (rate * records * 16 * 1000))
    # Before both, so that neither waits for the disk to take what is old.
    machine.evict(run.broker.data.glob("cold-reads-old-*/*.log"))
    tail = ("tail", "--rate", 1250, "--records", 16, "--size", 1000)
    figures = run.latency("alone", *tail, "--topic", "cold-reads-alone")
    said, _ = run.generate(*tail, "--topic", "cold-reads-beside", "--seconds", 60, "--warm-up", run.lead_in,
                           "--beside", "cold-reads-old", "--beside-partitions", PARTITIONS)
    figures |= run.percentiles("beside", said)
    return {name: value for name, value in figures.items() if "ack" not in name} | {
        "catching up, MB/s": said["beside_bytes"] / said["beside_seconds"] / 1e6}


def idle_connections(run):
    """Memory of connections that were used once and do nothing."""
    connections = 8000 if run.long else 2000
    before = run.broker.resident_mebibytes()
    with run.broker.beside("idle", "--connections", connections):
        after = run.broker.resident_mebibytes()
    return {f"{connections} idle connections, KiB each": (after - before) * 1024 / connections}


def small_requests(run):
    """How many requests are answered when each connection sends its next one after the answer, or eight at a time."""
    figures = {}
    load = (*run.topic("small-requests", 1), "--connections", 8, "--seconds", run.seconds / 2, "--warm-up", run.lead_in / 2)
    for kind in ("produce", "fetch", "metadata", "api-versions"):
        said, _ = run.generate("requests", kind, *load, writes=kind == "produce")
        figures[f"{kind}, 8 connections, thousand requests/s"] = said["requests_per_second"] / 1000
    said, _ = run.generate("requests", "produce", *load, "--depth", 8)
    return figures | {"produce, depth 8, thousand requests/s": said["requests_per_second"] / 1000}


def many_partitions(run):
    """Many partitions: created, at rest, stopped, killed."""
    partitions = 8000 if run.long else 1000
    broker = run.broker
    idle = broker.resident_mebibytes()
    begun = time.monotonic()
    for number in range(partitions // 1000):
        run.generate("requests", "metadata", "--topic", f"many-partitions-{number}", "--partitions", 1000, "--seconds", 0, "--warm-up", 0, "--rate", 1)
    figures = {f"create {partitions} partitions, s": time.monotonic() - begun,
               "memory, KiB per partition": (broker.resident_mebibytes() - idle) * 1024 / partitions,
               "descriptors per partition": broker.descriptors() / partitions}
    time.sleep(2)
    before, rest = broker.processor_seconds(), max(10 if run.long else 2, run.seconds)
    time.sleep(rest)
    figures["CPU at rest, %"] = (broker.processor_seconds() - before) / rest * 100
    broker.stop()
    figures["start after a clean stop, s"] = broker.start().ready_seconds
    broker.kill()
    figures["start after kill -9, s"] = broker.start().ready_seconds
    return figures


@contextlib.contextmanager
def sampled(broker):
    """A list to which (time, the broker's processor seconds) are added until the end of the block."""
    samples, end = [], threading.Event()

    def sample():
        while not end.wait(0.1):
            samples.append((time.monotonic(), broker.processor_seconds()))

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield samples
    finally:
        end.set()
        sampler.join()


def wide_fetches(run):
    """One fetch session over many partitions, one of which has news at a time. What it costs is told from the end of the run, when
    each partition has had its first record and the files for it."""
    # One request may not ask for 10,000.
    partitions, rate = (9990 if run.long else 1000), 1000
    with sampled(run.broker) as samples:
        said, _ = run.generate("tail", "--topic", "wide-fetches", "--partitions", partitions, "--rate", rate, "--size", 100, "--seconds", run.seconds,
                               "--warm-up", max(partitions / rate + 2, run.warm_up))
    end, cost = samples[-1]
    begun, before = next(sample for sample in samples if sample[0] >= end - run.seconds)
    return {f"{partitions} partitions end to end {p}, ms": said["end_to_end_us"][p] / 1000 for p in ("p50", "p99")} | {
        "CPU, µs per message": (cost - before) * 1e6 / (rate * (end - begun))}


def classic_groups(run):
    """A thousand groups that beat and commit; a group of a thousand members; a million commits loaded by a new start."""
    wire.create_topic(run.broker.address, groups.TOPIC, 100)
    if run.warm_up:
        groups.live(run.broker, "warm", 200, run.warm_up)
    return (groups.live(run.broker, "group", 1000 if run.long else 200, max(10 if run.long else 6, run.seconds)) | groups.storm(run.broker, 1000 if run.long else 100)
            | groups.reload(run.broker, 1_000_000 if run.long else 100_000))


def crash_recovery(run):
    """Gigabytes that nobody synced, then kill -9. They are in so many partitions that no segment is full, which would be synced."""
    gigabytes, rate, records = (4 if run.long else 0.1), 200, 250
    run.generate("requests", "produce", "--topic", "unflushed", "--partitions", 8, "--wide", 2, "--connections", 4, "--depth", 5, "--rate", rate,
                 "--records", records, "--size", 1000, "--seconds", gigabytes * 1e9 / (2 * rate * records * 1000), "--warm-up", 0)
    written = sum(path.stat().st_size for path in run.broker.data.glob("unflushed-*/*.log"))
    run.broker.kill()
    return {"unflushed, GB": written / 1e9, "start after kill -9, s": run.broker.start().ready_seconds}


def transactions(run):
    """100 transactions of one record each second, and large ones without a pause, beside the same requests without transactions."""
    small = ("transactions", *run.topic("small"), "--warm-up", 0)
    # Creates the coordinator's topic. It runs at full speed, since the JVM compiles only what has been called thousands of times.
    run.generate(*small, "--seconds", run.warm_up or 0.05, writes=False)
    said, cost = run.generate(*small, "--rate", 100, "--seconds", run.seconds, writes=False)
    figures = {f"{what} {name}, ms": said[key][name] / 1000
               for what, key in (("commit", "commit_us"), ("small transaction", "latency_us")) for name in ("p50", "p99")}
    figures |= {"small transaction, CPU ms": cost / said["transactions"] * 1000}
    large = ("transactions", *run.topic("large"), "--producers", PARTITIONS, "--requests", 10, "--records", 500, "--size", 1000)
    figures |= throughput("large transactions", *run.generate(*large, "--seconds", run.seconds / 2, "--warm-up", 0))
    run.broker.clear()
    return figures | throughput("the same without transactions", *run.produce("without", 0, 500, 1000, seconds=run.seconds / 2, depth=1))


@dataclass(frozen=True)
class Scenario:
    measure: Callable[[Run], dict[str, float]]
    # Whether whole rounds warm Kafka up. The others do that themselves, or measure a new process.
    repeatable: bool = True
    # More than a load writes. 0 where the time around a load is what is measured.
    megabytes: int = 1024


SCENARIOS = {
    "records-100b": Scenario(records_100b),
    "small-requests": Scenario(small_requests),
    "latency": Scenario(latency),
    "compression": Scenario(compression, megabytes=3072),
    "throughput-by-partitions": Scenario(throughput_by_partitions, megabytes=4096),
    "transactions": Scenario(transactions, megabytes=4096),
    "cold-reads": Scenario(cold_reads, megabytes=4096),
    "wide-fetches": Scenario(wide_fetches, repeatable=False),
    "classic-groups": Scenario(classic_groups, repeatable=False),
    "idle-connections": Scenario(idle_connections, repeatable=False),
    "many-partitions": Scenario(many_partitions, repeatable=False, megabytes=0),
    "crash-recovery": Scenario(crash_recovery, repeatable=False, megabytes=6144),
}
