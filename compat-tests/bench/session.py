"""One load on one side of a comparison: its topic, its client, and the measurement of a slice."""

import os
import time
import uuid

from bench import machine
from bench.brokers import Brokers
from bench.clients import Client
from bench.figures import Sample
from bench.loads import FULL_BATCHES, RECORD_BYTES, Load
from rig import certificates

# A larger topic is replaced, to bound the disk space of a run.
MAX_TOPIC_BYTES = 3.5e9
# Java's consumer leaves a fetch waiting at the end of its backlog, for fetch.max.wait.ms. The next slice would queue behind it.
LAST_FETCH_SECONDS = 0.52


class Session:
    def __init__(self, load: Load, brokers: Brokers, client: Client) -> None:
        self.load = load
        self.brokers = brokers
        self.client = client
        self.topic = ""
        self.written_bytes = 0
        self.ready_at = 0.0

    def open(self) -> None:
        self.topic = f"bench-{uuid.uuid4().hex[:8]}"
        self.written_bytes = 0
        self.brokers.create_topic(self.topic, self.load)
        connection = [f"bootstrap.servers={self.brokers.address}"]
        if self.load.mode == "consume":
            self.client.call("open", self.topic, "produce", *connection, *(FULL_BATCHES if self.load.library == "librdkafka" else ()))
            self.client.call("run", self.topic, self.load.count)
            self.client.call("close", self.topic)
        if self.load.tls:
            authority = certificates.directory() / "ca.pem"
            connection = [f"bootstrap.servers={self.brokers.tls_address}", "security.protocol=SSL", f"ssl.ca.location={authority}"]
        self.client.call("open", self.topic, self.load.mode, *connection, *self.load.settings)
        # The first slice pays for connections and new files.
        self.run()

    def close(self) -> None:
        self.client.call("close", self.topic)
        self.brokers.delete_topic(self.topic)

    def make_room(self) -> None:
        if self.written_bytes + self.load.written_bytes > MAX_TOPIC_BYTES:
            self.close()
            self.open()

    def measure(self) -> Sample:
        """A slice that meets neither the writeback of an earlier one nor memory that the host has taken back."""
        self.make_room()
        os.sync()
        if self.load.cold_cache:
            machine.evict(self.brokers.segments(self.topic))
            machine.warm_page_cache(self.load.count * RECORD_BYTES)
        else:
            machine.warm_page_cache(self.load.written_bytes)
        return self.run()

    def run(self) -> Sample:
        time.sleep(max(0, self.ready_at - time.monotonic()))
        begun = time.monotonic()
        jit_before = self.brokers.jit_seconds()
        cpu_before = self.brokers.cpu_seconds()
        sample = self.client.call("run", self.topic, self.load.count)
        cpu = self.brokers.cpu_seconds() - cpu_before
        jit = self.brokers.jit_seconds() - jit_before
        ended = time.monotonic()
        self.written_bytes += self.load.written_bytes
        if self.load.library == "java" and self.load.mode == "consume":
            self.ready_at = ended + LAST_FETCH_SECONDS
        if "records_per_second" in sample:
            sample["throughput"] = sample.pop("records_per_second") * RECORD_BYTES / 1e6
        return sample | {"cpu": (cpu - jit) / self.load.count * 1e6, "jit": jit / self.load.count * 1e6, "seconds": ended - begun}
