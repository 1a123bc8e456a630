"""Resets brokers beside each feature that keeps state, and uses the feature again, also after a restart.

Records, groups and transactions must be gone, and so must the objects of tiered topics. Schemas keep their ids; users, ACLs and quotas stay."""

import argparse
import contextlib
import os
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Any

from differential import batches
from rig import live_groups, software, tiering
from rig.broker import free_ports
from rig.cluster import Cluster
from rig.live_groups import LiveGroups
from rig.registry import Registry, listener
from rig.security import Security
from rig.steps import expect, run_steps, select_steps, until
from rig.tiering import call, equal

SETTINGS = ["ottla.faults.enable=true", "ottla.create.topics=orders:1", "group.initial.rebalance.delay.ms=0", *tiering.SETTINGS]


class ResettableCluster(Cluster):
    """Each node has failures on demand, and a port for a registry."""

    def __init__(self, directory: Path, binary: Path, nodes: int, *settings: str, security: Security | None = None) -> None:
        single = [*tiering.ONE_NODE, "default.replication.factor=1"] if nodes == 1 else []
        super().__init__(tempfile.mkdtemp(dir=directory), binary, nodes, settings=[*SETTINGS, *single, *settings], security=security)
        self.binary = binary
        self.security = security
        taken = {port for node in self.nodes for port in node.ports}
        ports = [port for port in free_ports(4 * nodes) if port not in taken]
        self.http_ports = ports[:nodes]
        self.registry_ports = ports[nodes:2 * nodes]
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

    def reset(self) -> None:
        user = "--user admin" if self.security else ""
        self.tool(f"faults reset --url 127.0.0.1:{self.http_ports[self.active_controller() - 1]} {user}")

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
            equal("errors in the log", [line for line in node.log.read_text().splitlines() if " ERROR " in line], [])


def expect_ids_to_last(cluster: ResettableCluster, registries: list[Registry]) -> None:
    schemas = ['"int"', '"long"', '"float"', '"double"']
    for number, schema in enumerate(schemas, 1):
        writer = registries[number % len(registries)].wait_until_ready()
        equal("the new id", writer.require("POST", "/subjects/orders-value/versions", {"schema": schema})["id"], number)
        cluster.reset()
        if number == 2:
            cluster.restart()
        for registry in registries:
            # A serializer that has cached the first id goes on writing it.
            equal("the first schema", registry.wait_until_ready().require("GET", "/schemas/ids/1")["schema"], schemas[0])
    # What the manual says to a test that needs an empty subject.
    registries[0].require("DELETE", "/subjects/orders-value")
    equal("the id of an incompatible schema", registries[0].require("POST", "/subjects/orders-value/versions", {"schema": '"string"'})["id"], 5)
    equal("the deleted schema", registries[0].require("GET", "/schemas/ids/1")["schema"], schemas[0])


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
                equal("the records", cluster.tool("consume events --stop-at-end"), records)
                equal("the store has objects", has_files(store), True)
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
    equal("the epoch of a new producer", producer["ProducerEpoch"], 0)
    batch = batches.build({"count": 1, "epoch": 0, "sequence": 0, "transactional": True}, int(time.time() * 1000), producer["ProducerId"])
    data = [{"Name": "orders", "PartitionData": [{"Index": 0, "Records": batch}]}]
    for node in cluster.nodes:
        call(node, "Produce", 12, TransactionalId="payments", Acks=-1, TimeoutMs=30_000, TopicData=data)
    expect("payments.*Ongoing", cluster.tool("transactions list"))


def use_groups(cluster: ResettableCluster, record: str) -> None:
    cluster.tool("produce orders", record)
    for protocol in ("classic", "consumer"):
        equal(f"the records of a {protocol} group", cluster.tool(f"consume orders -n 1 --group {protocol} -X group.protocol={protocol}"), record)
    equal("the records of a share group", cluster.tool("console-share-consumer --topic orders --group workers --max-messages 1"), record)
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
                equal("the topics", cluster.tool("topics list --exclude-internal"), "orders\n")
                equal("the groups", cluster.tool("groups list --json").strip(), "[]")
                equal("the transactions", cluster.tool("transactions list").splitlines()[1:], [])
                for path in ("/api/overview", "/api/topics", "/api/groups", "/metrics"):
                    cluster.wait_until_page_lacks(path, "wordcount")
            cluster.expect_no_errors()


def users_acls_and_quotas_stay(directory: Path, binary: Path) -> None:
    security = Security()
    client = f"--command-config {security.client.file(directory)}"
    with ResettableCluster(directory, binary, 3, security=security) as cluster:
        cluster.start().tool("acls --add --allow-principal User:client --producer --consumer --topic orders --group readers")
        cluster.tool("configs --alter --user client --add-config producer_byte_rate=5000000")
        for record in ("before\n", "after\n"):
            cluster.tool(f"produce orders {client}", record)
            equal("the records", cluster.tool(f"consume orders -n 1 --group readers {client}"), record)
            cluster.reset()
        expect("producer_byte_rate=5000000", cluster.tool("configs --describe --user client"))
        equal("the topics of a user without rights", cluster.tool(f"topics list --command-config {security.stranger.file(directory)}"), "\n")


STEPS = [
    the_registry_of_a_broker_keeps_its_schemas,
    the_registries_of_a_cluster_keep_their_schemas,
    a_registry_that_runs_alone_keeps_its_schemas,
    tiered_topics_leave_no_objects,
    groups_and_transactions_begin_anew,
    users_acls_and_quotas_stay,
]


def options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--step", action="append", help="run only the steps with this text in their names; can be repeated")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory(prefix="ottla-reset-") as directory:
        return tuple(run_steps(select_steps(STEPS, arguments.step), Path(directory), software.ottla()))
