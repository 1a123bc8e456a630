"""A cluster of several nodes, each broker and controller."""

import contextlib
import re
import shutil
from pathlib import Path

from rig import software, wire
from rig.broker import CLUSTER_ID, Broker, free_ports

# Kafka's defaults for production: three replicas, of which two must have a record before it is acknowledged.
SETTINGS = [
    "default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2", "share.coordinator.state.topic.replication.factor=3",
    "share.coordinator.state.topic.min.isr=2",
]


# Directory ids of the first voters of a dynamic quorum.
DIRECTORIES = ["JEXY6aqzQY-32P5TStzaFg", "MvDxzVmcRsaTz33bUuRU6A", "TbJD4uG7Q1e3cvBRTzOPkA"]


class Node(Broker):
    """One node. Its id is the last part of its directory's name. `quorum` is the setting that names the voters, and `flags` are those with
    which the node is formatted."""

    def __init__(self, directory, number, ports, quorum, settings, flags=(), **options):
        self.number, self.quorum, self.flags = number, quorum, flags
        super().__init__(Path(directory) / str(number), ports=ports, settings=settings, **options)

    def _properties(self, settings):
        own = super()._properties(settings).splitlines()
        kept = [line for line in own if not line.startswith(("node.id=", "controller.quorum.bootstrap.servers=", *self._replaced))]
        return "\n".join([*kept, f"node.id={self.number}", self.quorum, *SETTINGS, *settings, ""])

    @property
    def _replaced(self):
        return [line.partition("=")[0] + "=" for line in SETTINGS]

    def directory_id(self):
        return re.search(r"directory.id=(.*)", (self.data / "meta.properties").read_text()).group(1)

    def configure(self, *settings):
        """Changes settings for the next start. The last line of a key counts."""
        self.properties.write_text(self.properties.read_text() + "".join(f"{line}\n" for line in settings))
        return self

    def only_broker(self):
        """Takes away the role of a controller."""
        text = self.properties.read_text().replace("broker,controller", "broker")
        self.properties.write_text(re.sub(",CONTROLLER://.*", "", text))
        return self

    def wipe(self):
        """Kills the node and gives it an empty disk."""
        self.kill()
        shutil.rmtree(self.data)
        return self

    def snapshots(self):
        """The files with snapshots of the metadata, oldest first."""
        return sorted(self.data.glob("__cluster_metadata-0/*.checkpoint"))

    def format(self, features=(), cluster_id=CLUSTER_ID):
        arguments = ["format", "-t", cluster_id, "-c", self.properties, *self.flags]
        arguments += [word for feature in features for word in ("--feature", feature)]
        arguments += self.security.format_flags() if self.security else []
        if self.kafka:
            software.sh(self.kafka_command("kafka.tools.StorageTool", *arguments))
        else:
            software.sh([self.binary, "storage", *arguments])
        return self


class Cluster:
    """All nodes with their data below `directory`. `kafka` has the numbers of the nodes that are Apache Kafka. The voters of a `dynamic`
    quorum are in its log and can change; otherwise the configuration names them. With a `network`, each node has a place of its own there."""

    def __init__(self, directory, binary=None, nodes=3, kafka=(), settings=(), dynamic=False, network=None, **options):
        ports = free_ports(2 * nodes)
        pairs = [ports[2 * place:2 * place + 2] for place in range(nodes)]
        hosts = [network.host(number) if network else "127.0.0.1" for number in range(1, nodes + 1)]
        controllers = [f"{host}:{controller}" for host, (_, controller) in zip(hosts, pairs)]
        voters = [f"{number}@{controller}" for number, controller in enumerate(controllers, 1)]
        quorum, flags = "controller.quorum.voters=" + ",".join(voters), ()
        if dynamic:
            quorum = "controller.quorum.bootstrap.servers=" + ",".join(controllers)
            flags = ("--initial-controllers", ",".join(map(":".join, zip(voters, DIRECTORIES))))
        if len(kafka) < nodes:
            binary = binary or software.ottla()
        self.network = network
        self.nodes = [Node(directory, number, pair, quorum, settings, flags, kafka=number in kafka, binary=binary, host=host,
                           prefix=network.inside(number) if network else (), **options)
                      for number, (host, pair) in enumerate(zip(hosts, pairs), 1)]

    @property
    def address(self):
        return ",".join(node.address for node in self.nodes)

    @property
    def controllers(self):
        return ",".join(f"{node.host}:{node.ports[1]}" for node in self.nodes if "CONTROLLER://" in node.properties.read_text())

    def ask(self, request, seconds=60):
        """The answer of the first node that gives one."""
        for node in self.nodes:
            with contextlib.suppress(OSError):
                connection = wire.Connection(node.address, timeout=seconds, login=node.admin)
                try:
                    return connection.call(request)
                finally:
                    connection.close()
        raise ConnectionError("no node answers")

    def add_broker(self, settings=()):
        """One more node, which is only a broker, and neither formatted nor started."""
        first = self.nodes[0]
        node = Node(first.directory.parent, len(self.nodes) + 1, free_ports(2), first.quorum, settings, kafka=first.binary is None, binary=first.binary,
                    security=first.security)
        self.nodes.append(node.only_broker())
        return node

    def move_controller(self, node):
        """Gives the controller of a node another port, in the settings of all nodes."""
        old, (node.ports[1],) = node.ports[1], free_ports(1)
        for each in self.nodes:
            each.quorum = re.sub(rf":{old}\b", f":{node.ports[1]}", each.quorum)
            each.properties.write_text(re.sub(rf":{old}\b", f":{node.ports[1]}", each.properties.read_text()))

    def active_controller(self):
        """The number of the node that leads the metadata quorum."""
        return wire.quorum_leader(self.ask(wire.describe_quorum()))

    def start(self, features=()):
        for node in self.nodes:
            node.format(features).spawn()
        for node in self.nodes:
            node.wait_until_ready()
        return self

    def stop(self):
        """Stops all nodes at once; returns their exit codes."""
        for node in self.nodes:
            node.process.terminate()
        return [node.stop() for node in self.nodes]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()
