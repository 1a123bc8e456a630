"""Resets brokers beside each feature that keeps state, and uses the feature again, also after a restart.

Records, groups and transactions must be gone, and so must the objects of tiered topics. Schemas keep their ids; users, ACLs and quotas stay.
Clients that stay alive must go on after a reset that keeps the topics."""

import argparse
import contextlib
import os
import select
import signal
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from checks.protocol.clients import CONFLUENT, KAFKAJS, clients
from differential import batches
from rig import add_option, live_groups, software, tiering
from rig.broker import free_ports
from rig.cluster import Cluster
from rig.live_groups import LiveGroups
from rig.registry import Registry, listener
from rig.security import Security
from rig.steps import expect, require, run_steps, select_steps, until
from rig.tiering import call
from rig.values import same

SETTINGS = ["ottla.faults.enable=true", "ottla.hints.enable=true", "ottla.create.topics=orders:1", "group.initial.rebalance.delay.ms=0", *tiering.SETTINGS]
KEEP_TOPICS = "--keep-topics"
Program = Callable[[], list[Any]]
JAVA = software.java("LongLived.java", clients("4.4.0"))
LIBRDKAFKA = software.python("long_lived.py", *CONFLUENT)


class ResettableCluster(Cluster):
    """Each node has failures on demand, and a port for a registry."""

    def __init__(self, directory: Path, binary: Path, nodes: int, *settings: str, security: Security | None = None) -> None:
        single = [*tiering.ONE_NODE, "default.replication.factor=1"] if nodes == 1 else []
        super().__init__(tempfile.mkdtemp(dir=directory), binary, nodes, settings=[*SETTINGS, *single, *settings], security=security)
        self.binary = binary
        self.security = security
        self.http_ports = free_ports(nodes)
        self.registry_ports = free_ports(nodes)
        for node, port in zip(self.nodes, self.http_ports, strict=True):
            node.configure(f"ottla.http.listener=127.0.0.1:{port}")

    def tool(self, command: str, text: str = "") -> str:
        variables = {**os.environ, "OTTLA_BOOTSTRAP_SERVER": self.address}
        if self.security:
            variables["OTTLA_COMMAND_CONFIG"] = str(self.security.admin.file(self.nodes[0].directory))
            variables["OTTLA_FAULTS_PASSWORD"] = self.security.admin.password
        done = subprocess.run([self.binary, *command.split()], input=text, env=variables, capture_output=True, text=True, timeout=90, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"{command}: {done.stdout}{done.stderr}")
        return done.stdout

    def reset(self, options: str = "") -> None:
        user = "--user admin" if self.security else ""
        self.tool(f"faults reset {options} --url 127.0.0.1:{self.http_ports[self.active_controller() - 1]} {user}")

    def wait(self, condition: str) -> None:
        self.tool(f"wait {condition} --url 127.0.0.1:{self.http_ports[0]}")

    def restart(self) -> None:
        for node in self.nodes:
            node.kill()
        for node in self.nodes:
            node.spawn()
        for node in self.nodes:
            node.wait_until_ready()

    def page(self, path: str) -> str:
        request = urllib.request.Request(f"http://127.0.0.1:{self.http_ports[0]}{path}", headers={"ottla-view": "1"})
        with urllib.request.urlopen(request, timeout=30) as response:
            return str(response.read().decode())

    def wait_until_page_lacks(self, path: str, text: str) -> None:
        until(f"{path} lacks {text}", lambda: text not in self.page(path), seconds=30)

    def expect_no_errors(self) -> None:
        for node in self.nodes:
            same([line for line in node.log.read_text().splitlines() if " ERROR " in line], [], "errors in the log")


def expect_ids_to_last(cluster: ResettableCluster, registries: list[Registry]) -> None:
    schemas = ['"int"', '"long"', '"float"', '"double"']
    for number, schema in enumerate(schemas, 1):
        writer = registries[number % len(registries)].wait_until_ready()
        same(writer.require("POST", "/subjects/orders-value/versions", {"schema": schema})["id"], number, "the new id")
        cluster.reset(KEEP_TOPICS if number % 2 else "")
        if number == 2:
            cluster.restart()
        for registry in registries:
            # A serializer that has cached the first id goes on writing it.
            same(registry.wait_until_ready().require("GET", "/schemas/ids/1")["schema"], schemas[0], "the first schema")
    # What the manual says to a test that needs an empty subject.
    registries[0].require("DELETE", "/subjects/orders-value")
    same(registries[0].require("POST", "/subjects/orders-value/versions", {"schema": '"string"'})["id"], 5, "the id of an incompatible schema")
    same(registries[0].require("GET", "/schemas/ids/1")["schema"], schemas[0], "the deleted schema")


def the_registry_of_a_broker_keeps_its_schemas(directory: Path, binary: Path) -> None:
    for settings in ([], ["ottla.schema.registry.topic=contracts", "ottla.create.topics=contracts:1:1:compact"]):
        with ResettableCluster(directory, binary, 1, *settings) as cluster:
            cluster.nodes[0].configure(listener(cluster.registry_ports[0]))
            expect_ids_to_last(cluster.start(), [Registry(cluster.registry_ports[0])])
            expect("orders-value", cluster.page("/api/subjects"))
            cluster.expect_no_errors()


def the_registries_of_a_cluster_keep_their_schemas(directory: Path, binary: Path) -> None:
    with ResettableCluster(directory, binary, 3) as cluster:
        for node, port in zip(cluster.nodes, cluster.registry_ports, strict=True):
            node.configure(listener(port))
        expect_ids_to_last(cluster.start(), [Registry(port) for port in cluster.registry_ports])


def a_registry_that_runs_alone_keeps_its_schemas(directory: Path, binary: Path) -> None:
    for topic in ("_schemas", "contracts"):
        with ResettableCluster(directory, binary, 1, "ottla.schema.registry.topic=contracts") as cluster, contextlib.ExitStack() as stack:
            port = cluster.start().registry_ports[0]
            settings = [f"kafkastore.bootstrap.servers={cluster.address}", f"kafkastore.topic={topic}", f"listeners=http://127.0.0.1:{port}"]
            command = [str(binary), "schema-registry", *(f"--override={setting}" for setting in settings)]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
            expect_ids_to_last(cluster, [Registry(port)])


def has_files(directory: Path) -> bool:
    return any(files for _, _, files in os.walk(directory))


def tiered_topics_leave_no_objects(directory: Path, binary: Path) -> None:
    store = directory / "objects"
    for nodes in (1, 3):
        with ResettableCluster(directory, binary, nodes, f"ottla.remote.storage.url=file://{store}") as cluster:
            cluster.start()
            for letter in "ab":
                cluster.tool("topics create events --config remote.storage.enable=true --config segment.bytes=1048576 --config local.retention.bytes=1")
                records = f"{letter * 600_000}\n" * 3
                cluster.tool("produce events", records)
                until("records are only in the store", lambda: cluster.tool("get-offsets --topic events --time earliest-local") != "events:0:0\n")
                same(cluster.tool("consume events --stop-at-end"), records, "the records")
                same(has_files(store), True, "the store has objects")
                cluster.reset()
                # The next test's reset finds no tiered topic, while objects are still to be deleted.
                cluster.reset()
                expect("__remote_log_metadata", cluster.tool("topics list"))
                until("the store is empty", lambda: not has_files(store), seconds=30)
            cluster.expect_no_errors()


def open_transaction(cluster: ResettableCluster) -> None:
    """Leaves a record of an open transaction in `orders`. Of the nodes, only the coordinator and the leader accept their requests."""
    producer: dict[str, Any] = {}

    def has_producer() -> bool:
        call(cluster.nodes[0], "FindCoordinator", 3, Key="payments", KeyType=1)
        for node in cluster.nodes:
            response = call(node, "InitProducerId", 5, TransactionalId="payments", TransactionTimeoutMs=600_000)
            producer.update({} if response["ErrorCode"] else response)
        return bool(producer)

    until("the producer has an id", has_producer, pause=0.01)
    same(producer["ProducerEpoch"], 0, "the epoch of a new producer")
    batch = batches.build({"count": 1, "epoch": 0, "sequence": 0, "transactional": True}, int(time.time() * 1000), producer["ProducerId"])
    data = [{"Name": "orders", "PartitionData": [{"Index": 0, "Records": batch}]}]
    for node in cluster.nodes:
        call(node, "Produce", 12, TransactionalId="payments", Acks=-1, TimeoutMs=30_000, TopicData=data)
    expect("payments.*Ongoing", cluster.tool("transactions list"))


def use_groups(cluster: ResettableCluster, record: str) -> None:
    cluster.tool("produce orders", record)
    for protocol in ("classic", "consumer"):
        same(cluster.tool(f"consume orders -n 1 --group {protocol} -X group.protocol={protocol}"), record, f"the records of a {protocol} group")
    same(cluster.tool("console-share-consumer --topic orders --group workers --max-messages 1"), record, "the records of a share group")
    coordinator = call(cluster.nodes[0], "FindCoordinator", 3, Key="wordcount")
    groups = LiveGroups(f"{coordinator['Host']}:{coordinator['Port']}")
    with contextlib.closing(groups.client):
        groups.join_streams_group("wordcount", "member", "orders")


def groups_and_transactions_begin_anew(directory: Path, binary: Path) -> None:
    for nodes in (1, 3):
        with ResettableCluster(directory, binary, nodes, *live_groups.SETTINGS) as cluster:
            cluster.start().tool("configs --alter --group workers --add-config share.auto.offset.reset=earliest")
            for number in range(3):
                use_groups(cluster, f"record {number}\n")
                open_transaction(cluster)
                until("the web UI has the streams group", lambda: "wordcount" in cluster.page("/api/groups"))
                cluster.reset()
                if number == 1:
                    cluster.restart()
                same(cluster.tool("topics list --exclude-internal"), "orders\n", "the topics")
                same(cluster.tool("groups list --json").strip(), "[]", "the groups")
                same(cluster.tool("transactions list").splitlines()[1:], [], "the transactions")
                for path in ("/api/overview", "/api/topics", "/api/groups", "/metrics"):
                    cluster.wait_until_page_lacks(path, "wordcount")
            cluster.expect_no_errors()


def users_acls_and_quotas_stay(directory: Path, binary: Path) -> None:
    security = Security()
    client = f"--command-config {security.client.file(directory)}"
    with ResettableCluster(directory, binary, 3, security=security) as cluster:
        cluster.start().tool("acls --add --allow-principal User:client --producer --consumer --topic orders --group readers")
        cluster.tool("configs --alter --user client --add-config producer_byte_rate=5000000")
        for record, options in (("first\n", KEEP_TOPICS), ("second\n", ""), ("third\n", "")):
            cluster.tool(f"produce orders {client}", record)
            same(cluster.tool(f"consume orders -n 1 --group readers {client}"), record, "the records")
            cluster.reset(options)
        expect("producer_byte_rate=5000000", cluster.tool("configs --describe --user client"))
        same(cluster.tool(f"topics list --command-config {security.stranger.file(directory)}"), "\n", "the topics of a user without rights")


class Application(contextlib.ExitStack):
    """A program with a consumer that begins at `latest`, and prints each value. For each line of its input, three producers send that line
    and their kind. Its arguments are the address, the name of its topic, group and transactional id, and the group protocol."""

    def __init__(self, cluster: ResettableCluster, program: Program, protocol: str) -> None:
        super().__init__()
        self.cluster = cluster
        self.name = protocol
        self.output = cluster.nodes[0].directory / f"{protocol}.out"
        with self.output.open("w") as output:
            command = [*program(), cluster.address, self.name, protocol]
            self.process = self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, text=True, start_new_session=True))
        self.callback(self.kill)

    def kill(self) -> None:
        """Returns when its children have closed their connections too, which they do together with their input."""
        self.send_signal(signal.SIGKILL)
        assert self.process.stdin
        readers_gone = select.poll()
        readers_gone.register(self.process.stdin, select.POLLERR)
        require(readers_gone.poll(30_000), "a process of the application has outlived SIGKILL")

    def send_signal(self, number: int) -> None:
        """Also to its children: Node is started by a script."""
        os.killpg(self.process.pid, number)

    def expect(self, test: str, kinds: list[str]) -> None:
        def received() -> list[str]:
            return sorted(line for line in self.output.read_text().splitlines() if line.startswith(f"{test} "))

        wanted = sorted(f"{test} {kind}" for kind in kinds)
        self.cluster.wait(f"records {self.name} {len(wanted)}")
        self.cluster.wait(f"committed {self.name}")
        until(f"the {self.name} group has received {wanted}", lambda: received() == wanted, seconds=20, pause=0.01)
        same(sorted(self.cluster.tool(f"consume {self.name} --stop-at-end").splitlines()), wanted, "the records of the topic")

    def run_test(self, test: str) -> None:
        self.cluster.wait(f"assigned {self.name}")
        print(test, file=self.process.stdin, flush=True)
        self.expect(test, ["plain", "idempotent", "transactional"])

    def reset_while_behind(self, next_test: str | None = None) -> None:
        """The consumer fetches deleted offsets: with `next_test` after that has written, and else from empty partitions."""
        keyed = f"console-producer --topic {self.name} --reader-property parse.key=true"
        keys = list("abcdef")
        self.send_signal(signal.SIGSTOP)
        # A fetch that waits already takes the first records.
        for _ in range(2):
            self.cluster.tool(keyed, "".join(f"{key}\tunread\n" for key in keys))
        self.cluster.reset(KEEP_TOPICS)
        if next_test:
            self.cluster.tool(keyed, "".join(f"{key}\t{next_test} {key}\n" for key in keys))
        self.send_signal(signal.SIGCONT)
        if next_test:
            self.expect(next_test, keys)
        else:
            # Not needed to pass: it lets the consumer meet the batch without records.
            time.sleep(0.3)


def outlive_resets(directory: Path, binary: Path, program: Program, *protocols: str, nodes: int = 1) -> None:
    topics = "ottla.create.topics=" + ",".join(f"{protocol}:2" for protocol in protocols)
    with ResettableCluster(directory, binary, nodes, *live_groups.SETTINGS, topics) as cluster:
        cluster.start()
        for protocol in protocols:
            with Application(cluster, program, protocol) as application:
                for number in range(4):
                    application.run_test(f"first-{number}")
                    cluster.reset(KEEP_TOPICS)
                    application.run_test(f"second-{number}")
                    application.reset_while_behind(f"third-{number}")
                    application.reset_while_behind()
        expect_groups_to_go(cluster)
        cluster.expect_no_errors()


def expect_groups_to_go(cluster: ResettableCluster) -> None:
    """Their members have not left, but their connections have closed."""
    cluster.reset(KEEP_TOPICS)
    same(cluster.tool("groups list --json").strip(), "[]", "the groups")


def franz_go_stays_alive(directory: Path, binary: Path) -> None:
    outlive_resets(directory, binary, software.go("go-long-lived"), "classic")


def kafkajs_stays_alive(directory: Path, binary: Path) -> None:
    outlive_resets(directory, binary, software.node("long_lived.js", *KAFKAJS), "classic")


def librdkafka_stays_alive(directory: Path, binary: Path) -> None:
    outlive_resets(directory, binary, LIBRDKAFKA, "classic", "consumer")


def java_stays_alive(directory: Path, binary: Path) -> None:
    outlive_resets(directory, binary, JAVA, "classic", "consumer", "share")


def a_client_of_a_cluster_stays_alive(directory: Path, binary: Path) -> None:
    outlive_resets(directory, binary, LIBRDKAFKA, "classic", nodes=3)


def kept_topics_stay_empty_after_a_crash(directory: Path, binary: Path) -> None:
    store = directory / "kept-objects"
    settings = [*live_groups.SETTINGS, f"ottla.remote.storage.url=file://{store}", "ottla.create.topics=orders:1,deleted:1"]
    for nodes in (1, 3):
        with ResettableCluster(directory, binary, nodes, *settings) as cluster:
            cluster.start().tool("configs --alter --group workers --add-config share.auto.offset.reset=earliest")
            cluster.tool("topics delete deleted")
            cluster.tool("topics create table --partitions 3 --config cleanup.policy=compact")
            cluster.tool("console-producer --topic table --reader-property parse.key=true", "".join(f"{key}\told\n" for key in range(20)))
            cluster.tool("topics create events --config remote.storage.enable=true --config segment.bytes=1048576 --config local.retention.bytes=1")
            cluster.tool("produce events", f"{'a' * 600_000}\n" * 3)
            until("the store has objects", lambda: has_files(store))
            use_groups(cluster, "before\n")
            open_transaction(cluster)
            expect_groups_to_go(cluster)
            expect("payments.*CompleteAbort", cluster.tool("transactions list"))
            cluster.restart()
            for topic in ("orders", "deleted", "table", "events"):
                same(cluster.tool(f"consume {topic} --stop-at-end"), "", f"the records of {topic}")
            until("the store is empty", lambda: not has_files(store))
            use_groups(cluster, "after\n")
            cluster.expect_no_errors()


STEPS = [
    the_registry_of_a_broker_keeps_its_schemas,
    the_registries_of_a_cluster_keep_their_schemas,
    a_registry_that_runs_alone_keeps_its_schemas,
    tiered_topics_leave_no_objects,
    groups_and_transactions_begin_anew,
    users_acls_and_quotas_stay,
    franz_go_stays_alive,
    kafkajs_stays_alive,
    librdkafka_stays_alive,
    java_stays_alive,
    a_client_of_a_cluster_stays_alive,
    kept_topics_stay_empty_after_a_crash,
]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory(prefix="ottla-reset-") as directory:
        return tuple(run_steps(select_steps(STEPS, arguments.step), Path(directory), software.ottla()))
