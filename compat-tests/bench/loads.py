"""The loads of `all`, in the order in which they run. Settings that are not named here are the defaults."""

from dataclasses import dataclass

RECORD_BYTES = 1000
# As in Slices.java.
RECORDS_PER_TRANSACTION = 10
AT_ONCE = ("linger.ms=0",)
# Batches fill to 1 MB whatever the timing, so both brokers get the same requests. A whole slice fits into the queue.
FULL_BATCHES = ("linger.ms=100", "queue.buffering.max.messages=1000000")
# By default, librdkafka rests for a second when its queue is full, which punishes the faster broker.
NO_RESTS = ("fetch.queue.backoff.ms=10", "fetch.wait.max.ms=10")


@dataclass(frozen=True)
class Load:
    title: str
    library: str
    mode: str
    # The records or transactions of a slice. A consumer's backlog has exactly so many.
    count: int
    settings: tuple[str, ...] = ()
    topic_settings: tuple[tuple[str, str], ...] = ()
    partitions: int = 4
    nodes: int = 1
    tls: bool = False
    cold_cache: bool = False
    # Its share of the run's time. Kafka needs more to warm up where no earlier load has used the same code.
    weight: float = 1

    @property
    def written_bytes(self) -> int:
        """By one slice, on all nodes."""
        records = {"consume": 0, "transactions": RECORDS_PER_TRANSACTION}.get(self.mode, 1)
        return self.count * records * RECORD_BYTES * self.nodes


LOADS = {
    "single": Load("Java, single records to a consumer", "java", "end-to-end", 1000, AT_ONCE, partitions=1, weight=2.2),
    "produce": Load("Java producer", "java", "produce", 60_000, weight=1.2),
    "lz4": Load("Java producer, lz4", "java", "produce", 50_000, ("compression.type=lz4",)),
    "backlog": Load("Java consumer", "java", "consume", 300_000),
    "backlog-cold": Load("Java consumer, reading from disk", "java", "consume", 300_000, cold_cache=True),
    "flush": Load("Java, single records, each synced", "java", "acknowledged", 400, AT_ONCE, (("flush.messages", "1"),), partitions=1),
    "transactions": Load("Java transactions", "java", "transactions", 300, partitions=1, weight=2),
    "rd-produce": Load("librdkafka producer", "librdkafka", "produce", 120_000, FULL_BATCHES),
    "rd-consume": Load("librdkafka consumer", "librdkafka", "consume", 200_000, NO_RESTS),
    "tls-produce": Load("librdkafka producer, TLS", "librdkafka", "produce", 100_000, FULL_BATCHES, tls=True, weight=1.2),
    "tls-consume": Load("librdkafka consumer, TLS", "librdkafka", "consume", 200_000, NO_RESTS, tls=True),
    "replicas-single": Load("Java, single records, three replicas", "java", "acknowledged", 500, AT_ONCE, partitions=1, nodes=3, weight=4),
    "replicas": Load("Java producer, three replicas", "java", "produce", 25_000, nodes=3, weight=1.8),
}
