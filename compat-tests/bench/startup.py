"""The time from the start of a process to its first acknowledged record, and its memory at rest."""

import contextlib
import tempfile
import time
from pathlib import Path

from bench import machine
from bench.brokers import JVM
from bench.figures import Sample
from rig import wire
from rig.broker import Broker

ROUNDS = 3
REST_SECONDS = 2
TOPIC = "first"


def measure(parent: Path, binary: Path | None) -> Sample:
    """Of Kafka, if there is no binary. The broker has all cores, and formatting does not count."""
    request = wire.produce(TOPIC, {0: wire.batch([b"value"])})
    with tempfile.TemporaryDirectory(dir=parent) as directory, Broker(directory, binary is None, binary, jvm=JVM) as broker:
        broker.format()
        machine.warm_page_cache(300 << 20)
        begun = time.monotonic()
        broker.start()
        wire.create_topic(broker.address, TOPIC)
        with contextlib.closing(wire.Connection(broker.address)) as connection:
            if error := wire.produced(TOPIC, connection.call(request))[0]:
                raise RuntimeError(f"the first record was refused with {error}")
        seconds = time.monotonic() - begun
        time.sleep(REST_SECONDS)
        return {"start": seconds * 1000, "memory": broker.resident_mebibytes()}
