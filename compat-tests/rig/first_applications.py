"""Applications as a newcomer writes them: with the client's defaults and its own log, and without handling errors.

A program gets ACTION ADDRESS TOPIC [KEY=VALUE…], and prints `done` if it succeeds. The actions are `create`, `produce`, `consume` (one record, which it
commits) and `transact`. Before a commit it prints `record`, and waits for the end of its input. The variables SIZE, KEY, PARTITION and TIMESTAMP
describe the record, and REPLICAS the new topic. librdkafka writes COUNT records, and with POLL waits for each. With CODEC, KafkaJS has Snappy.
With COMMITS, librdkafka commits its stored offsets that many times, instead of the offset of the record.

Settings have librdkafka's names here. `translated` gives Java and kafka-python their own; the programs for Node and Go do so themselves."""

import contextlib
import os
import signal
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Self

from checks.protocol.clients import CONFLUENT, KAFKAJS
from rig import software
from rig.software import with_arguments

JAVA, LIBRDKAFKA, KCAT, PYTHON_3, PYTHON_2, NODE, GO = "Java", "librdkafka", "kcat", "kafka-python 3", "kafka-python 2", "KafkaJS", "kafka-go"
KCAT_SCRIPT = """action=$1 address=$2 topic=$3; shift 3; set -- -b "$address" "${@/#/-X}"
case $action in
  list) kcat "$@" -m 20 -L ;;
  produce) head -c "${SIZE:-4}" /dev/zero | kcat "$@" -P -t "$topic" ${KEY:+-k "$KEY"} ${PARTITION:+-p "$PARTITION"} ;;
  consume) kcat "$@" -c 1 -G billing "$topic" ;;
esac && echo done"""


def kcat() -> list[str]:
    software.need("kcat")
    return ["bash", "-c", KCAT_SCRIPT, "kcat"]


def kafka_python(*packages: str) -> Callable[[], list[str]]:
    return with_arguments(software.python("mistakes.py", *packages), "kafka-python")


PROGRAMS = {
    JAVA: software.java("Mistakes.java", "org.apache.kafka:kafka-clients:4.4.0", f"org.slf4j:slf4j-simple:{software.SLF4J}"),
    LIBRDKAFKA: with_arguments(software.python("mistakes.py", *CONFLUENT), "librdkafka"),
    KCAT: kcat,
    PYTHON_3: kafka_python("kafka-python==3.0.13"),
    PYTHON_2: kafka_python("kafka-python==2.2.15"),
    NODE: software.node("mistakes.js", *KAFKAJS),
    GO: software.go("kafka-go", "mistakes"),
}
PYTHON_NAMES = {"sasl.username": "sasl_plain_username", "sasl.password": "sasl_plain_password", "ssl.ca.location": "ssl_cafile"}


def translated(client: str, settings: Mapping[str, object]) -> list[str]:
    own = dict(settings)
    if client in (PYTHON_2, PYTHON_3):
        own = {PYTHON_NAMES.get(key, key): value for key, value in own.items()}
    if client == PYTHON_2:
        # The default of 2 s is too short for a busy machine.
        own["api_version_auto_timeout_ms"] = 20_000
    if client == JAVA and "ssl.ca.location" in own:
        own |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": own.pop("ssl.ca.location")}
    if client == JAVA and "sasl.username" in own:
        login = f'username="{own.pop("sasl.username")}" password="{own.pop("sasl.password")}"'
        own["sasl.jaas.config"] = f"org.apache.kafka.common.security.plain.PlainLoginModule required {login};"
    return [f"{key}={value}" for key, value in own.items() if value is not None]


class Process:
    """A program whose output is kept. It is killed at the end of the `with` block."""

    def __init__(self, command: Sequence[object], directory: Path, variables: Mapping[str, object]) -> None:
        descriptor, name = tempfile.mkstemp(dir=directory)
        self.file = Path(name)
        environment = {**os.environ, "KAFKAJS_NO_PARTITIONER_WARNING": "1", **{key: str(value) for key, value in variables.items()}}
        self.process = subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=descriptor, stderr=descriptor, cwd=directory, env=environment,
                                        process_group=0)
        os.close(descriptor)

    def output(self) -> str:
        return self.file.read_text(errors="replace")

    def has_printed(self, line: str) -> bool:
        return line in self.output().splitlines()

    def has_ended(self) -> bool:
        return self.process.poll() is not None or self.has_printed("done")

    def end_input(self) -> Self:
        if self.process.stdin:
            self.process.stdin.close()
        return self

    def signal(self, number: int) -> None:
        """Node and kcat run below a launcher, so the whole group gets it."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def kill(self) -> None:
        if self.process.returncode is None:
            self.signal(signal.SIGKILL)
        self.end_input().process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
