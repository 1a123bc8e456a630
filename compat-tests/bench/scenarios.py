"""What is measured: one function for each scenario, which loads a running broker and returns {figure: number}.

A figure's name ends with its unit. Costs are the broker's processor seconds for a gigabyte of records, from the kernel's
count of the process, at a load that both brokers deliver; latencies are from the time that a request was due."""

import contextlib
import os
import shutil
import statistics
import threading
import time

from bench import groups
from rig import wire

PARTITIONS = 4


class Run:
    """A broker, the generator and others' clients pointed at it, and how long to load it."""

    def __init__(self, broker, generator, client, seconds, warm_up):
        self.broker, self.seconds, self.warm_up = broker, seconds, warm_up
        self._generator, self._client = generator, client
        self.long = seconds > 5
        # {what: [(percentile, milliseconds)]}
        self.curves = {}

    def client(self, *arguments):
        """The numbers that another's client prints, and the broker's processor seconds meanwhile."""
        before = self.broker.processor_seconds()
        numbers = self._client(self.broker.address, *arguments)
        return numbers, self.broker.processor_seconds() - before

    def generate(self, *arguments):
        """What the generator says, and the broker's processor seconds meanwhile."""
        before = self.broker.processor_seconds()
        said = self._generator(self.broker.address, *arguments)
        return said, self.broker.processor_seconds() - before

    def produce(self, topic, rate, records, size, *more, seconds=None):
        return self.generate("requests", "produce", "--topic", topic, "--partitions", PARTITIONS, "--connections", PARTITIONS, "--depth", 5,
                             "--rate", rate, "--records", records, "--size", size, "--seconds", seconds or self.seconds, "--warm-up", 0, *more)

    def bulk(self, name, rate, records, size, *more):
        """Produces at a rate, then reads it all again; what both cost."""
        if self.warm_up:
            self.produce(f"{name}-warm", rate, records, size, *more, seconds=self.warm_up)
            self.generate("consume", "--topic", f"{name}-warm", "--partitions", PARTITIONS)
        said, cost = self.produce(name, rate, records, size, *more)
        gigabytes = said["bytes"] / 1e9
        figures = {"produce, CPU s/GB": cost / gigabytes, "produce, MB/s": said["bytes"] / said["seconds"] / 1e6,
                   "produce p99, ms": said["latency_us"]["p99"] / 1000, "memory, MiB": self.broker.resident_mebibytes()}
        said, cost = self.generate("consume", "--topic", name, "--partitions", PARTITIONS)
        return figures | {"consume, CPU s/GB": cost / gigabytes, "consume, MB/s": said["bytes_per_second"] / 1e6}

    def latency(self, what, *arguments):
        """Percentiles of an open loop."""
        said, _ = self.generate(*arguments, "--seconds", self.seconds, "--warm-up", self.warm_up or 1)
        return self.percentiles(what, said)

    def percentiles(self, what, said):
        for key, name in (("latency_us", what), ("ack_us", what + " ack"), ("end_to_end_us", what + " end to end")):
            if key in said:
                self.curves[name] = [(percentile, micros / 1000) for percentile, micros in said[key]["curve"]]
        return {f"{what} {percentile}, ms": said[key][percentile] / 1000
                for what, key in ((what, "latency_us"), (what + " ack", "ack_us"), (what + " end to end", "end_to_end_us")) if key in said
                for percentile in ("p50", "p99", "p99.9")}


def records_100b(run):
    """Records of 100 bytes in batches as large as librdkafka makes them when there is much to send, at 128 MB/s; then all is read."""
    return run.bulk("records-100b", 800, 1600, 100)


def records_1kb(run):
    """The same with records of 1,000 bytes, at 250 MB/s."""
    return run.bulk("records-1kb", 500, 500, 1000)


def small_batches(run):
    """The same in batches of 16 KB, as the Java producer makes them by default, at 80 MB/s."""
    return run.bulk("small-batches", 5000, 16, 1000)


def compression(run):
    """The same as records-1kb, compressed, without a pause: a processor that waits between batches needs up to twice the time for each. Gigabytes and
    rate are those of the plain records."""
    figures = {}
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        load = ("requests", "produce", "--topic", codec, "--partitions", PARTITIONS, "--connections", PARTITIONS, "--depth", 5,
                "--records", 500, "--size", 1000, "--compression", codec, "--warm-up", 0)
        if run.warm_up:
            run.generate(*load, "--seconds", run.warm_up / 3)
        said, cost = run.generate(*load, "--seconds", run.seconds / 2)
        figures |= {f"{codec}, CPU s/GB": cost / (said["bytes"] / 1e9), f"{codec}, MB/s": said["bytes"] / said["seconds"] / 1e6}
    return figures


def throughput_by_partitions(run):
    """The same bytes over few and over many partitions, so in large batches and in small ones."""
    figures = {}
    for wide, records in ((1, 64), (8, 8), (64, 1)):
        partitions = PARTITIONS * wide
        spread = ("requests", "produce", "--topic", f"spread-{partitions}", "--partitions", partitions, "--wide", wide, "--connections", PARTITIONS,
                  "--depth", 5, "--records", records, "--size", 1000, "--warm-up", 0)
        if run.warm_up:
            run.generate(*spread, "--rate", 2000, "--seconds", run.warm_up / 3)
        said, cost = run.generate(*spread, "--seconds", run.seconds)
        figures |= {f"{partitions} partitions, MB/s": said["bytes"] / said["seconds"] / 1e6,
                    f"{partitions} partitions, CPU s/GB": cost / (said["bytes"] / 1e9)}
    return figures


def clients(run, client):
    """What another's client gets out of the broker with a million records of 1,000 bytes, and what that costs."""
    records, size = (1_000_000 if run.long else 200_000), 1000
    wire.create_topic(run.broker.address, "client", PARTITIONS)
    begun, warmed = time.monotonic(), 0
    while time.monotonic() - begun < run.warm_up:
        wire.create_topic(run.broker.address, f"client-warm-{warmed}", PARTITIONS)
        for what in ("produce", "consume"):
            run.client(client, what, f"client-warm-{warmed}", records // 2, size)
        warmed += 1
    figures = {}
    for what in ("produce", "consume"):
        numbers, cost = run.client(client, what, "client", records, size)
        figures |= {f"{what}, MB/s": numbers[0], f"{what}, CPU s/GB": cost / (records * size / 1e9)}
        figures |= {f"{what} {name}, ms": number for name, number in zip(("p50", "p99", "at most"), numbers[1:])}
    return figures | {"memory, MiB": run.broker.resident_mebibytes()}


def java_clients(run):
    """kafka-producer-perf-test, kafka-consumer-perf-test, and EndToEndLatency, which sends one record at a time."""
    figures = clients(run, "kafka")
    numbers, _ = run.client("kafka", "latency", "client-latency", 10_000 if run.long else 2000, 100)
    return figures | {f"EndToEndLatency {name}, ms": number for name, number in zip(("mean", "p50", "p99"), numbers)}


def librdkafka(run):
    """librdkafka's producer and consumer, by confluent-kafka: a million records of 1,000 bytes."""
    return clients(run, "librdkafka")


def latency(run):
    """An open loop on one connection: from when a request was due to its answer, and from producer to consumer."""
    figures = run.latency("10,000 requests/s", "requests", "produce", "--topic", "latency", "--rate", 10_000, "--depth", 64)
    figures |= run.latency("1,000/s", "tail", "--topic", "latency-tail", "--rate", 1000, "--size", 1000)
    return figures | run.latency("20,000 records/s", "tail", "--topic", "latency-more", "--rate", 1250, "--records", 16, "--size", 1000)


def synchronous_writes(run):
    """Each acknowledged record is on disk (`SETTINGS`): one at a time, and eight at a time."""
    figures = run.latency("200 requests/s", "requests", "produce", "--topic", "synchronous-writes", "--rate", 200, "--depth", 8)
    said, _ = run.generate("requests", "produce", "--topic", "synchronous-writes-eight", "--partitions", 1, "--connections", 8, "--seconds", run.seconds,
                           "--warm-up", run.warm_up or 1)
    return figures | {"8 connections, requests/s": said["requests_per_second"]}


def cold_reads(run):
    """The end of the log is read while another reads gigabytes that are no more in memory."""
    gigabytes = 4 if run.long else 0.5
    rate, records = 500, 64
    run.produce("cold-reads-old", rate * 4, records * 4, 1000, seconds=gigabytes * 1e9 / (rate * records * 16 * 1000))
    # Before both, so that neither waits for the disk to take what is old.
    forget(run.broker.data, "cold-reads-old-*")
    tail = ("tail", "--rate", 1250, "--records", 16, "--size", 1000)
    figures = run.latency("alone", *tail, "--topic", "cold-reads-alone")
    said, _ = run.generate(*tail, "--topic", "cold-reads-beside", "--seconds", 60, "--warm-up", 5, "--beside", "cold-reads-old", "--beside-partitions", PARTITIONS)
    figures |= run.percentiles("beside", said)
    return {name: value for name, value in figures.items() if "ack" not in name} | {
        "catching up, MB/s": said["beside_bytes"] / said["beside_seconds"] / 1e6}


def forget(data, directories):
    """Writes files out and takes them from the page cache."""
    for path in data.glob(directories + "/*.log"):
        with open(path, "rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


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
    for kind in ("produce", "fetch", "metadata", "api-versions"):
        # Sockets and threads are warm from the first of them.
        warm_up = run.warm_up if kind == "produce" else run.warm_up / 3
        seconds = ("--seconds", run.seconds, "--warm-up", warm_up or 1)
        said, _ = run.generate("requests", kind, "--topic", "small-requests", "--connections", 8, "--partitions", 1, *seconds)
        figures[f"{kind}, 8 connections, thousand requests/s"] = said["requests_per_second"] / 1000
    # Of the produces before it is warm.
    said, _ = run.generate("requests", "produce", "--topic", "small-requests", "--connections", 8, "--depth", 8, "--seconds", run.seconds, "--warm-up", min(5, run.warm_up or 1))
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


def start(run):
    """From the process's start to the first answer and the first acknowledged record, on an empty directory."""
    answered, acked, memory, stopping = [], [], [], []
    broker = run.broker
    for _ in range(7 if run.long else 2):
        broker.stop()
        shutil.rmtree(broker.data, ignore_errors=True)
        broker.format()
        begun = time.monotonic()
        broker.spawn()
        broker.wait_until_answering()
        answered.append(time.monotonic() - begun)
        run.generate("requests", "produce", "--topic", "first", "--seconds", 0.0001, "--warm-up", 0, "--rate", 100)
        acked.append(time.monotonic() - begun)
        broker.wait_until_ready()
        memory.append(broker.resident_mebibytes())
        begun = time.monotonic()
        broker.stop()
        stopping.append(time.monotonic() - begun)
    broker.start()
    median = statistics.median
    return {"first response, ms": median(answered) * 1000, "first acknowledged record, ms": median(acked) * 1000,
            "memory, MiB": median(memory), "binary or jars, MB": broker.program_bytes() / 1e6, "SIGTERM to exit, ms": median(stopping) * 1000}


def crash_recovery(run):
    """Gigabytes that nobody synced, then kill -9. They are in so many partitions that no segment is full, which would be synced."""
    gigabytes, rate, records = (4 if run.long else 0.5), 200, 250
    run.generate("requests", "produce", "--topic", "unflushed", "--partitions", 8, "--wide", 2, "--connections", 4, "--depth", 5, "--rate", rate,
                 "--records", records, "--size", 1000, "--seconds", gigabytes * 1e9 / (2 * rate * records * 1000), "--warm-up", 0)
    written = sum(path.stat().st_size for path in run.broker.data.glob("unflushed-*/*.log"))
    run.broker.kill()
    return {"unflushed, GB": written / 1e9, "start after kill -9, s": run.broker.start().ready_seconds}


def transactions(run):
    """100 transactions of one record each second, and large ones without a pause; the same from Java's clients, which have limits of their own:
    kafka-producer-perf-test in transactions of 100 ms and without them, and a loop with the small ones."""
    small = ("transactions", "--topic", "small", "--partitions", PARTITIONS, "--rate", 100)
    large = ("transactions", "--topic", "large", "--partitions", PARTITIONS, "--producers", PARTITIONS, "--requests", 10, "--records", 500, "--size", 1000)
    records, size = (1_000_000 if run.long else 200_000), 1000
    begun, warmed = time.monotonic(), 0
    while time.monotonic() - begun < run.warm_up:
        for load in (small, large):
            run.generate(*load, "--seconds", run.warm_up / 6, "--warm-up", 0)
        run.client("kafka", "transactions", f"warm-{warmed}", records // 2, size)
        run.client("kafka", "commits", f"warm-{warmed}", 500, 100)
        warmed += 1
    said, cost = run.generate(*small, "--seconds", run.seconds, "--warm-up", 0)
    figures = {f"commit {name}, ms": said["commit_us"][name] / 1000 for name in ("p50", "p99")}
    figures |= {"small transaction, CPU ms": cost / said["transactions"] * 1000}
    said, cost = run.generate(*large, "--seconds", run.seconds, "--warm-up", 0)
    figures |= {"large transactions, MB/s": said["bytes"] / said["seconds"] / 1e6, "large transactions, CPU s/GB": cost / (said["bytes"] / 1e9)}
    for what, name in (("transactions", "Java in transactions"), ("produce", "Java without")):
        wire.create_topic(run.broker.address, what, PARTITIONS)
        numbers, cost = run.client("kafka", what, what, records, size)
        figures |= {f"{name}, MB/s": numbers[0], f"{name}, CPU s/GB": cost / (records * size / 1e9)}
    numbers, _ = run.client("kafka", "commits", "commits", 100 * int(run.seconds), 100)
    return figures | {"Java commit p50, ms": numbers[0], "Java commit p99, ms": numbers[1]}


SCENARIOS = {
    "records-100b": records_100b,
    "records-1kb": records_1kb,
    "small-batches": small_batches,
    "compression": compression,
    "throughput-by-partitions": throughput_by_partitions,
    "java-clients": java_clients,
    "librdkafka": librdkafka,
    "latency": latency,
    "synchronous-writes": synchronous_writes,
    "cold-reads": cold_reads,
    "idle-connections": idle_connections,
    "small-requests": small_requests,
    "many-partitions": many_partitions,
    "wide-fetches": wide_fetches,
    "classic-groups": classic_groups,
    "start": start,
    "crash-recovery": crash_recovery,
    "transactions": transactions,
}
# These measure what begins with the process: they have no warm-up.
FROM_THE_START = ("idle-connections", "many-partitions", "start", "crash-recovery")
# What a scenario's broker is started with beside the usual.
SETTINGS = {"synchronous-writes": ["log.flush.interval.messages=1"]}
# Still accepted as arguments.
OLD_NAMES = {
    "s1": "records-100b",
    "s2": "records-1kb",
    "s2-small": "small-batches",
    "s2-compressed": "compression",
    "s2-partitions": "throughput-by-partitions",
    "s3": "java-clients",
    "s3-librdkafka": "librdkafka",
    "s4": "latency",
    "s5": "synchronous-writes",
    "s6": "cold-reads",
    "s7": "idle-connections",
    "s8": "small-requests",
    "s9": "many-partitions",
    "s10": "wide-fetches",
    "s11": "classic-groups",
    "s12": "start",
    "s12-unflushed": "crash-recovery",
    "s13": "transactions",
}
