"""Stacks of ZooKeeper and old releases of Kafka. Each is filled once a day and kept in `.work/`; steps run on copies."""

import functools
import hashlib
import json
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from rig import software
from rig import zookeeper_contents as contents
from rig.steps import until
from rig.values import same

# ZooKeeper's data has the brokers' addresses, so copies keep the ports. They are below those that the kernel hands out.
ZOOKEEPER_PORT, BROKER_PORTS, SASL_PORTS = 22181, 22200, 22300
SECONDS = 240
JVM = [*software.JVM, "-XX:+UseSerialGC", "-Xmx400m"]
LOG4J = """log4j.rootLogger=INFO,out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.SimpleLayout
"""
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required username=broker password=secret;"
ADD_BROKER_USER = ["--alter", "--entity-type", "users", "--entity-name", "broker", "--add-config", "SCRAM-SHA-256=[password=secret]"]
JAAS = """Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="zookeeper-secret"; };
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="kafka" password="zookeeper-secret"; };
"""


@dataclass(frozen=True)
class Recipe:
    release: str
    brokers: int = 1
    killed: bool = False
    # The brokers end one after another, while clients write.
    stale: bool = False
    # A chroot, two log directories, a generated broker id, and access for everyone where there is no ACL.
    unusual: bool = False
    # A login and ACLs in ZooKeeper, and SCRAM between the brokers.
    secured: bool = False

    @property
    def before_2_8(self) -> bool:
        return self.release < "2.8"


RECIPES = {
    "3.9-killed": Recipe("3.9.1", killed=True),
    "2.8-stopped": Recipe("2.8.2"),
    "2.8-unusual": Recipe("2.8.2", killed=True, unusual=True),
    "3.9-three-stale": Recipe("3.9.1", 3, stale=True),
    "2.8-three-killed": Recipe("2.8.2", 3, killed=True),
    "3.9-three-secured": Recipe("3.9.1", 3, secured=True),
    "2.4-killed": Recipe("2.4.1", killed=True),
    "3.9-stopped": Recipe("3.9.1"),
}


def jars(release: str) -> Path:
    return software.jars(f"org.apache.kafka:kafka_2.13:{release}", f"org.slf4j:slf4j-reload4j:{software.SLF4J}")


def java(release: str, main: str) -> list[str]:
    folder = software.named("log4j", LOG4J)
    software.once(folder, LOG4J, lambda: (folder / "log4j.properties").write_text(LOG4J))
    return [*JVM, "-cp", f"{folder}:{jars(release)}/*", main]


def variables(settings: dict[str, Any]) -> dict[str, str]:
    return {"KAFKA_" + key.upper().replace("_", "__").replace("-", "___").replace(".", "_"): str(value) for key, value in settings.items()}


def hashes(*directories: Path) -> dict[str, str]:
    return {str(path): hashlib.sha256(path.read_bytes()).hexdigest() for each in directories for path in each.rglob("*") if path.is_file()}


class Server:
    """A process with a directory, and a log for each start."""

    def __init__(self, directory: Path, port: int) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.address = f"127.0.0.1:{port}"
        self.process = None
        self.starts = 0
        self.environment = {}
        # Fails if the port is another program's.
        socket.create_server(("127.0.0.1", port)).close()

    def spawn(self, command: Sequence[str | Path], environment: dict[str, str] | None = None) -> None:
        self.starts += 1
        with open(self.directory / f"start-{self.starts}.txt", "wb") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, env={**os.environ, **self.environment, **(environment or {})},
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def output(self) -> str:
        return (self.directory / f"start-{self.starts}.txt").read_text(errors="replace")

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def must_run(self) -> None:
        if not self.is_running():
            raise RuntimeError(f"{self.directory.name} ended with {self.process.returncode}:\n{self.output()[-1200:]}")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(SECONDS)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()


class ZooKeeper(Server):
    def start(self, release: str) -> None:
        (self.directory / "zoo.cfg").write_text(
            f"dataDir=data\nclientPort={ZOOKEEPER_PORT}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64\ntickTime=2000\n"
            "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n")
        self.spawn([*java(release, "org.apache.zookeeper.server.ZooKeeperServerMain"), "zoo.cfg"])
        until("ZooKeeper serves", self._serves, SECONDS)

    def _serves(self) -> bool:
        self.must_run()
        with socket.create_connection(("127.0.0.1", ZOOKEEPER_PORT), 5) as connection:
            connection.sendall(b"srvr")
            return b"Zookeeper version" in connection.recv(4096)

    def znodes(self) -> dict[str, dict]:
        return contents.client("znodes", self.address, *(["kafka", "zookeeper-secret"] if self.environment else []))

    def wipe(self) -> None:
        self.kill()
        shutil.rmtree(self.directory / "data")


class Node(Server):
    """A broker, which is Kafka or Ottla with the same settings."""

    def __init__(self, directory: Path, number: int, recipe: Recipe) -> None:
        super().__init__(directory / str(number), BROKER_PORTS + number)
        self.release = recipe.release
        self.uses_variables = False
        self.sasl_address = f"127.0.0.1:{SASL_PORTS + number}"
        self.log_dirs = [self.directory / name for name in (["data", "data2"] if recipe.unusual else ["data"])]
        listeners = f"PLAINTEXT://{self.address},USERS://{self.sasl_address}"
        self.settings = {
            **({"allow.everyone.if.no.acl.found": "true"} if recipe.unusual else {"broker.id": number}),
            "zookeeper.connect": f"127.0.0.1:{ZOOKEEPER_PORT}" + "/shop/kafka" * recipe.unusual,
            "zookeeper.session.timeout.ms": 18_000,
            "log.dirs": ",".join(map(str, self.log_dirs)),
            "listeners": listeners, "advertised.listeners": listeners, "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
            "listener.name.users.scram-sha-256.sasl.jaas.config": SCRAM, "listener.name.users.scram-sha-512.sasl.jaas.config": SCRAM,
            "authorizer.class.name": "kafka.security." + ("auth.SimpleAclAuthorizer" if recipe.before_2_8 else "authorizer.AclAuthorizer"),
            "super.users": "User:ANONYMOUS", "auto.create.topics.enable": "false", "group.initial.rebalance.delay.ms": 0,
            "inter.broker.protocol.version": recipe.release[:3],
            "offsets.topic.replication.factor": recipe.brokers, "offsets.topic.num.partitions": 5,
            "transaction.state.log.replication.factor": recipe.brokers, "transaction.state.log.num.partitions": 3, "transaction.state.log.min.isr": 1,
            "transaction.max.timeout.ms": 7 * 86_400_000, "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000,
            "log.cleaner.backoff.ms": 500, "log.cleaner.dedupe.buffer.size": 4 << 20, "log.retention.check.interval.ms": 500,
            "log.index.size.max.bytes": 65_536, "log.flush.start.offset.checkpoint.interval.ms": 500,
        }
        if recipe.secured:
            self.settings.update({"zookeeper.set.acl": "true", "inter.broker.listener.name": "USERS", "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
                                  "super.users": "User:ANONYMOUS;User:broker"})

    def properties(self) -> Path:
        file = self.directory / "server.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))
        return file

    def kafka(self, *arguments: str) -> None:
        self.spawn([*java(self.release, "kafka.Kafka"), self.properties(), *arguments])

    def ottla(self, prefix: Sequence[str] = ()) -> None:
        if self.uses_variables:
            self.spawn([*prefix, binary()], variables(self.settings))
        else:
            self.spawn([*prefix, binary(), self.properties()])

    def wipe(self) -> None:
        self.kill()
        for each in self.log_dirs:
            shutil.rmtree(each, ignore_errors=True)


@functools.cache
def binary() -> Path:
    return software.ottla()


def are_in_sync(nodes: Sequence[Node]) -> bool:
    """Whether each of these brokers knows just these, and their replicas are in sync."""
    def in_sync(node: Node) -> bool:
        cluster = contents.metadata(node.address)
        brokers = {each["NodeId"] for each in cluster["Brokers"]}
        partitions = [each for topic in cluster["Topics"] for each in topic["Partitions"] if brokers & set(each["ReplicaNodes"])]
        return len(brokers) == len(nodes) and all(
            each["LeaderId"] in brokers and set(each["IsrNodes"]) == brokers & set(each["ReplicaNodes"]) for each in partitions)

    return all(map(in_sync, nodes))


def wait_until_in_sync(nodes: Sequence[Node], seconds: int = SECONDS) -> None:
    def holds() -> bool:
        for node in nodes:
            node.must_run()
        return are_in_sync(nodes)

    until(f"one cluster of {len(nodes)}, with all replicas in sync", holds, seconds)


class Stack:
    def __init__(self, directory: Path, recipe: Recipe) -> None:
        self.directory = directory
        self.recipe = recipe
        self.zookeeper = ZooKeeper(directory / "zookeeper", ZOOKEEPER_PORT)
        self.nodes = [Node(directory, number, recipe) for number in range(1, recipe.brokers + 1)]
        if recipe.secured:
            (directory / "jaas.conf").write_text(JAAS)
            for server in (*self.nodes, self.zookeeper):
                server.environment = dict.fromkeys(("KAFKA_OPTS", "JAVA_TOOL_OPTIONS"), f"-Djava.security.auth.login.config={directory}/jaas.conf")

    @property
    def address(self) -> str:
        return self.nodes[-1].address

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill_brokers()
        self.zookeeper.kill()

    def start_zookeeper(self) -> None:
        self.zookeeper.start(self.recipe.release)

    def add_broker_user(self, tool: Sequence[str | Path]) -> None:
        software.sh([*tool, "--zookeeper", self.zookeeper.address, *ADD_BROKER_USER], env={**os.environ, **self.zookeeper.environment}, timeout=SECONDS)

    def start_ottla(self) -> None:
        """Starts the brokers that do not run."""
        for node in self.nodes:
            if not node.is_running():
                node.ottla()
        wait_until_in_sync(self.nodes, 90)

    def wait_for_topics(self) -> None:
        """Kafka learns of its brokers before it learns of its topics."""
        until("Kafka knows its topics", lambda: all(contents.metadata(node.address)["Topics"] for node in self.nodes) and are_in_sync(self.nodes), SECONDS)

    def kill_brokers(self) -> None:
        for node in self.nodes:
            node.kill()

    def contents(self, *also_compacted: str) -> dict[str, Any]:
        return {**contents.data(self.address, *also_compacted), **contents.settings(self.address, self.nodes[-1].sasl_address, self.recipe.before_2_8)}


def fill(stack: Stack) -> None:
    contents.create_acls(stack.address)
    cluster = contents.metadata(stack.address)
    controller = next(f"{each['Host']}:{each['Port']}" for each in cluster["Brokers"] if each["NodeId"] == cluster["ControllerId"])
    contents.configure(controller, contents.BROKER, "", {"log.retention.ms": "8640000000"})
    contents.configure(controller, contents.BROKER, str(cluster["ControllerId"]), {"message.max.bytes": "3000000"})
    if stack.recipe.before_2_8:
        for login in contents.USERS:
            software.sh([*java(stack.recipe.release, "kafka.admin.ConfigCommand"), "--zookeeper", stack.zookeeper.address, "--alter",
                         "--entity-type", "users", "--entity-name", login.user, "--add-config", f"{login.mechanism}=[password={login.password}]"])
    else:
        contents.create_users_and_quotas(controller)
    contents.client("fill", stack.address)
    until("Kafka compacts", lambda: len(contents.client("records", stack.address, "read_uncommitted", "compacted")["compacted-0"]) < 200)


def record(directory: Path, recipe: Recipe) -> None:
    """Runs Kafka, and leaves its files, what it served, and ZooKeeper's nodes."""
    end = Node.kill if recipe.killed else Node.stop
    with Stack(directory, recipe) as stack:
        stack.start_zookeeper()
        if recipe.secured:
            stack.add_broker_user(java(recipe.release, "kafka.admin.ConfigCommand"))
        for node in stack.nodes:
            # Leaves the transaction `expiring` to the next broker.
            node.kafka("--override", "transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000")
        wait_until_in_sync(stack.nodes)
        fill(stack)
        expected = stack.contents()
        for ended, node in enumerate(stack.nodes, 1):
            end(node)
            if recipe.stale and stack.nodes[ended:]:
                wait_until_in_sync(stack.nodes[ended:])
                contents.client("append", stack.address, f"without{ended}", str(100 + ended))
                expected["records"].update(contents.client("records", stack.address, "read_uncommitted", "plain"))
                expected["offsets"] = contents.client("offsets", stack.address)
        (directory / "expected.json").write_text(json.dumps(expected))
        (directory / "znodes.json").write_text(json.dumps(stack.zookeeper.znodes(), indent=1, sort_keys=True))


def recorded(name: str) -> Path:
    directory = software.WORK / "zookeeper" / name
    # Tombstones, offsets and transactions expire.
    return software.once(directory, f"{RECIPES[name]} {time.strftime('%F')}", lambda: record(directory, RECIPES[name]))


class Copy(Stack):
    """A recorded stack, in which nothing runs yet."""

    def __init__(self, directory: Path, name: str) -> None:
        shutil.copytree(recorded(name), directory, ignore=shutil.ignore_patterns("start-*.txt"), dirs_exist_ok=True)
        super().__init__(directory, RECIPES[name])
        self.expected = json.loads((directory / "expected.json").read_text())
        self.old_files = self.files()

    def files(self) -> dict[str, str]:
        return hashes(*(each for node in self.nodes for each in node.log_dirs))

    def check_contents(self) -> None:
        same(self.contents(), self.expected, "contents")

    def check_old_files(self) -> None:
        """Ends the brokers first."""
        self.kill_brokers()
        now = self.files()
        same({path: now.get(path) for path in self.old_files}, self.old_files, "old files")

    def check_old_znodes(self) -> None:
        old = {path: znode for path, znode in json.loads((self.directory / "znodes.json").read_text()).items() if not znode["ephemeral"]}
        now = self.zookeeper.znodes()
        same({path: now.get(path) for path in old}, old, "old znodes")

    def start_kafka(self) -> None:
        until("no broker is registered", lambda: not any("/brokers/ids/" in path for path in self.zookeeper.znodes()), pause=2)
        for node in self.nodes:
            node.kafka()
        wait_until_in_sync(self.nodes)
        self.wait_for_topics()
