"""Applications whose clients have their default timers, on a broker with or without `--dev`.

A program gets the broker's address, and one name for its topic and group. It prints `ready`, and starts when it reads a line with a number: that of its
consumers, which only Python's and Java's plain consumers can have several of. It prints the partition of each record. At the end of its input, it closes and prints `closed`.

It also prints each value other than `record`. At the first value `breakpoint` it stops, unless SKIP_BREAKPOINT is set; Java needs a debugger for that.
Then it commits, and prints `committed` or the error."""

import contextlib
import itertools
import os
import signal
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from checks.protocol.applications import STREAMS
from checks.protocol.clients import AIOKAFKA, CONFLUENT, KAFKA_PYTHON, KAFKAJS
from rig import software
from rig.broker import Broker, free_ports
from rig.proxy import Proxy
from rig.software import with_arguments
from rig.steps import until

LIBRDKAFKA = software.python("defaults.py", *CONFLUENT)
JAVA = software.java("Defaults.java", *STREAMS)
CONSUMERS = {
    "librdkafka": with_arguments(LIBRDKAFKA, "classic"),
    "librdkafka-consumer": with_arguments(LIBRDKAFKA, "consumer"),
    "kafka-python": with_arguments(software.python("defaults.py", *KAFKA_PYTHON), "kafka-python"),
    "aiokafka": with_arguments(software.python("defaults.py", *AIOKAFKA), "aiokafka"),
    "kafkajs": software.node("defaults.js", *KAFKAJS),
    **{name: software.go("go-defaults", name) for name in ("franz-go", "kafka-go", "sarama")},
    **{f"java-{kind}": with_arguments(JAVA, kind) for kind in ("classic", "consumer", "share", "streams-classic", "streams")},
}
JAVA_3 = software.java("Defaults.java", "org.apache.kafka:kafka-streams:3.9.2", built_with=STREAMS)
PROGRAMS = {**CONSUMERS, "java-3": with_arguments(JAVA_3, "classic"), "librdkafka-static": with_arguments(LIBRDKAFKA, "static"),
            "feed": with_arguments(LIBRDKAFKA, "feed")}
PARTITIONS = {"0", "1", "2"}
NUMBERS = itertools.count()


class Application:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.lines: set[str] = set()
        self.breakpoints = 0
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        with contextlib.suppress(ValueError):
            for line in self.process.stdout or ():
                self.breakpoints += line == "breakpoint\n"
                self.lines.add(line.strip())

    def start(self, consumers: int = 1) -> Application:
        print(consumers, file=self.process.stdin, flush=True)
        return self

    def wait_for(self, lines: set[str], seconds: float = 90) -> Application:
        until(f"the application prints {sorted(lines)}", lambda: lines <= self.lines, seconds, pause=0.005)
        return self

    def wait_for_a_record(self) -> None:
        until("the application gets a record", lambda: PARTITIONS & self.lines, 90, pause=0.005)

    def signal(self, number: int) -> None:
        """Node runs below a launcher, so the whole group gets it."""
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, number)

    def close(self) -> None:
        if self.process.stdin:
            self.process.stdin.close()
        self.wait_for({"closed"})


class Desk:
    """A broker, and what runs on it. With `has_proxy`, all connections pass through `proxy`."""

    def __init__(self, stack: contextlib.ExitStack, binary: Path, is_dev: bool, has_proxy: bool, more: Sequence[str]) -> None:
        self.stack = stack
        self.binary = binary
        self.replicas = "3" if is_dev else "1"
        self.name = f"orders-{next(NUMBERS)}"
        port, controller, proxy = free_ports(3)
        self.proxy = Proxy(proxy, port)
        self.address = f"127.0.0.1:{proxy if has_proxy else port}"
        # Without the switch, it is like a node without a file.
        settings = ["ottla.dev.enable=true"] if is_dev else ["group.initial.rebalance.delay.ms=0", "ottla.hints.enable=true"]
        settings.append(f"advertised.listeners=PLAINTEXT://{self.address},CONTROLLER://127.0.0.1:{controller}")
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="ottla-dev-"))
        self.broker = stack.enter_context(Broker(directory, binary=binary, ports=[port, controller], settings=[*settings, *more]))
        self.proxy.start()
        stack.callback(self.proxy.stop)
        self.broker.format().start()

    def tool(self, command: str, text: str = "") -> str:
        """Returns all that it prints."""
        return run_tool(self.binary, self.address, command, text)

    def create_topic(self, partitions: int = len(PARTITIONS)) -> None:
        self.tool(f"topics --create --topic {self.name} --partitions {partitions}")

    def feed(self) -> Application:
        """Creates the topic, and keeps writing to all its partitions."""
        self.create_topic()
        return self.launch("feed").start()

    def launch(self, client: str, **variables: str) -> Application:
        process = self.stack.enter_context(subprocess.Popen(
            [*PROGRAMS[client](), self.address, self.name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
            cwd=self.broker.directory, env={**os.environ, "REPLICAS": self.replicas, **variables}, start_new_session=True))
        application = Application(process)
        self.stack.callback(application.signal, signal.SIGKILL)
        return application.wait_for({"ready"})


def run_tool(binary: Path, address: str, command: str, text: str = "") -> str:
    words = [str(binary), *command.split(), "--bootstrap-server", address]
    return subprocess.run(words, input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=90, check=False).stdout


@contextlib.contextmanager
def desk(binary: Path, is_dev: bool = True, has_proxy: bool = False, settings: Sequence[str] = ()) -> Iterator[Desk]:
    with contextlib.ExitStack() as stack:
        yield Desk(stack, binary, is_dev, has_proxy, settings)
