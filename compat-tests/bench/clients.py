"""The client processes of `all`. One process serves both brokers, so that it is equally warm for both.

Its argument is a file with one record value a line. It responds to each command with a line of JSON:

    open TOPIC MODE KEY=VALUE...   connects with these settings
    run TOPIC COUNT                runs one slice; responds with `records_per_second`, or with `p50` and `p99` in ms
    close TOPIC
"""

import json
import random
import select
import subprocess
from pathlib import Path

from bench import machine
from bench.loads import RECORD_BYTES
from rig import software

CONFLUENT_KAFKA = "confluent-kafka==2.16.2"
TIMEOUT_SECONDS = 60


def record_values() -> str:
    """Text that compresses about as JSON does. It does not repeat within a batch."""
    generator = random.Random(1)
    fields = ("order_id", "customer_id", "product_id", "quantity", "price_in_cents", "warehouse", "created_at")
    lines = (",".join(f'"{field}":{generator.randrange(10**6)}' for field in fields * 10) for _ in range(2000))
    return "\n".join(line[:RECORD_BYTES] for line in lines)


def command(library: str) -> list[str | Path]:
    """Installs or compiles what is missing."""
    if library == "librdkafka":
        return [software.venv(CONFLUENT_KAFKA), Path(__file__).with_name("librdkafka_slices.py")]
    # The flags of the checks turn off the optimising compiler.
    arguments = software.java("Slices.java", *software.KAFKA_COORDINATES)()[len(software.JVM):]
    return ["java", "-Xms1g", "-Xmx1g", "-XX:+AlwaysPreTouch", *arguments]


class Client:
    """Starts its process on first use, and again after `kill`."""

    def __init__(self, library: str, directory: Path) -> None:
        values = directory / "values"
        values.write_text(record_values())
        self.command = [*machine.pinned(machine.cores()[-1]), *command(library), values]
        self.process: subprocess.Popen[str] | None = None

    def call(self, *words: object) -> dict[str, float]:
        if self.process is None:
            self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdin and self.process.stdout
        print(*words, file=self.process.stdin, flush=True)
        if not select.select([self.process.stdout], [], [], TIMEOUT_SECONDS)[0]:
            raise RuntimeError(f"the client did not respond to `{words[0]}` within {TIMEOUT_SECONDS} s")
        if not (line := self.process.stdout.readline()):
            raise RuntimeError(f"the client ended during `{words[0]}`")
        return dict(json.loads(line))

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
