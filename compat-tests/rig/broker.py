"""The broker that is tested: Ottla, or Apache Kafka as the reference. Both get the same server.properties."""

import collections
import errno
import os
import secrets
import signal
import socket
import subprocess
import time
from pathlib import Path

from rig import software, wine, wire

CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"
STARTED = b"Kafka Server started"
START_SECONDS = 180
STOP_SECONDS = 30
# Below the ephemeral ports, which the system may give to any listener on port 0 and to any connection.
# The step leaves out the port 1000 above each, which `ottla cluster --port` takes for a controller.
PORTS = range(23000, 29000, 3)
# A claim is a UDP socket on the port. It keeps other checks from choosing that port, but does not block a TCP listener.
# Only the newest claims are kept, so that a long check does not run out of file descriptors.
CLAIMS = collections.deque()
MAX_CLAIMS = 128


def free_ports(count):
    """Returns free ports. No call returns them again until this process has ended, or has asked for MAX_CLAIMS further ports."""
    ports = []
    while len(ports) < count:
        address = "127.0.0.1", secrets.choice(PORTS)
        with socket.socket(type=socket.SOCK_DGRAM) as claim, socket.socket() as probe:
            try:
                claim.bind(address)
                probe.bind(address)
            except OSError as error:
                if error.errno == errno.EADDRINUSE:
                    continue
                raise
            CLAIMS.append(claim.detach())
        ports.append(address[1])
    while len(CLAIMS) > MAX_CLAIMS:
        socket.close(CLAIMS.popleft())
    return ports


class Broker:
    """A cluster of one node with its data in `directory/data`. It can be stopped, killed and started again, and keeps its ports. Another
    kind of broker can use the same directory afterwards. With `security` (rig/security.py), its listeners use SASL_SSL, and it has an authorizer."""

    # The Maven artifacts of Kafka; a check can choose another release before it formats the node.
    coordinates = software.KAFKA_COORDINATES

    def __init__(self, directory, kafka=False, binary=None, ports=None, settings=(), prefix=(), jvm=("-Xms256m", "-Xmx1g"), host="127.0.0.1",
                 security=None):
        self.prefix, self.jvm, self.host, self.security = prefix, jvm, host, security
        self.admin = security and security.admin
        self.directory = Path(directory)
        self.kafka = kafka
        self.data = self.directory / "data"
        self.log = self.directory / "broker.log"
        self.properties = self.directory / "server.properties"
        self.ports = ports or free_ports(2)
        self.binary = None if kafka else binary or software.ottla()
        self.process = None
        self.ready_seconds = None
        self.directory.mkdir(parents=True, exist_ok=True)
        self.properties.write_text(self._properties(settings))

    @property
    def address(self):
        return f"{self.host}:{self.ports[0]}"

    def _properties(self, settings):
        broker, controller = (f"{self.host}:{port}" for port in self.ports)
        protocol = "SASL_SSL" if self.security else "PLAINTEXT"
        return "\n".join([
            "process.roles=broker,controller",
            "node.id=1",
            f"controller.quorum.bootstrap.servers={controller}",
            f"listeners={protocol}://{broker},CONTROLLER://{controller}",
            f"advertised.listeners={protocol}://{broker},CONTROLLER://{controller}",
            "controller.listener.names=CONTROLLER",
            f"log.dirs={self.data}",
            "offsets.topic.replication.factor=1",
            "transaction.state.log.replication.factor=1",
            "transaction.state.log.min.isr=1",
            "share.coordinator.state.topic.replication.factor=1",
            "share.coordinator.state.topic.min.isr=1",
            *(self.security.settings() if self.security else ()),
            *settings, ""])

    def kafka_command(self, main, *arguments, **options):
        return [*software.java_command(main, *self.coordinates, **options), *map(str, arguments)]

    def format(self, features=()):
        """Formats the data directory; `features` are levels other than those of a new cluster."""
        arguments = ["format", "-t", CLUSTER_ID, "-c", self.properties, "--standalone"]
        arguments += [word for feature in features for word in ("--feature", feature)]
        arguments += self.security.format_flags() if self.security else []
        if self.kafka:
            software.sh(self.kafka_command("kafka.tools.StorageTool", *arguments))
        else:
            software.sh([self.binary, "storage", *arguments])
        return self

    def start(self):
        self.spawn()
        return self.wait_until_ready()

    def spawn(self):
        """Starts the process and does not wait for it."""
        command = [self.binary, self.properties]
        if self.kafka:
            command = self.kafka_command("kafka.Kafka", self.properties, log_level="INFO", jvm=["java", *self.jvm])
        self._begun = time.monotonic()
        with open(self.log, "ab") as log:
            self._log_seen = log.tell()
            self.process = subprocess.Popen(list(map(str, [*self.prefix, *command])), stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=subprocess.STDOUT, start_new_session=True)

    def wait_until_ready(self):
        while STARTED not in self._log_since_start():
            if self.process.poll() is not None:
                raise RuntimeError(f"the broker ended with {self.process.returncode}:\n{self.tail()}")
            if time.monotonic() - self._begun > START_SECONDS:
                self.kill()
                raise RuntimeError(f"the broker is not ready after {START_SECONDS} s:\n{self.tail()}")
            time.sleep(0.005)
        self.ready_seconds = time.monotonic() - self._begun
        return self

    def wait_until_answering(self):
        """Waits for the first response to ApiVersions."""
        while True:
            try:
                return wire.Connection(self.address, login=self.admin).call(wire.api_versions())
            except OSError:
                if self.process.poll() is not None:
                    raise RuntimeError(self.tail()) from None
                time.sleep(0.001)

    def _log_since_start(self):
        with open(self.log, "rb") as log:
            log.seek(self._log_seen)
            return log.read()

    def stop(self):
        """Stops the broker with a signal; returns the exit code."""
        if self.process is None:
            return None
        # Windows has no SIGTERM.
        self.process.send_signal(signal.SIGINT if wine.is_launcher(self.binary) else signal.SIGTERM)
        try:
            return self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.kill()
            return None
        finally:
            self.process = None

    def kill(self):
        """kill -9."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def pause(self) -> None:
        """Returns when all threads have stopped. On a busy machine they can run for milliseconds after the signal."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def tail(self, lines=40):
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])

    def resident_mebibytes(self):
        with open(f"/proc/{self.process.pid}/statm") as statm:
            return int(statm.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20

    def descriptors(self):
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))

    def processor_seconds(self):
        """The processor time of the process until now."""
        with open(f"/proc/{self.process.pid}/stat") as stat:
            fields = stat.read().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
