"""What works on Kafka 3.9.2 with ZooKeeper and not on Kafka 4 works with ottla.kafka3.enable.

The same steps run on both. Without the setting they fail, and a hint names it. Afterwards Kafka 4.4, and Ottla without the setting, must
serve and alter the topics."""

import argparse
import re
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

from checks.protocol import clients
from differential import batches
from rig import add_option, group_columns, software, wire, zookeeper
from rig.broker import Broker
from rig.messages import Client
from rig.steps import expect, isolated, refute, require, run_steps, total, until
from rig.values import same
from rig.zookeeper_contents import BROKER, TOPIC, messages

ENABLED = "ottla.kafka3.enable=true"
HOUR_MS = 3_600_000
UNKNOWN_TOPIC = 3
LEADER_NOT_AVAILABLE = 5
INVALID_TOPIC = 17
LARGER_THAN_SEGMENT = 18
INVALID_TIMESTAMP = 32
INVALID_CONFIG = 40
SET_FOR_TOPIC = 1
DEFAULT = 5
SMALL = {"segment.bytes": "10000"}
REMOVED = {"message.format.version": "3.0-IV1", "message.downconversion.enable": "true", "message.timestamp.difference.max.ms": str(3 * HOUR_MS)}
KAFKAJS = software.node("first_start.js", "kafkajs@2.2.4")
# pykafka imports pkg_resources, which later releases of setuptools lack.
PYKAFKA = ("pykafka==2.8.0", "setuptools==80.9.0")
TOOLS = ("org.apache.kafka:kafka-tools:3.9.2", "org.apache.kafka:kafka_2.13:3.9.2")
# Each with its topic, and with parts of what it must print.
FORMATTERS = {
    "kafka.coordinator.group.GroupMetadataManager$OffsetsMessageFormatter": ("__consumer_offsets", ["Optional[0]", "Optional.empty", "::NULL"]),
    "kafka.coordinator.group.GroupMetadataManager$GroupMetadataMessageFormatter": ("__consumer_offsets", ["Stable", "Empty", "::NULL"]),
    "kafka.coordinator.transaction.TransactionLog$TransactionLogMessageFormatter": ("__transaction_state", ["HashSet(lines-0)", "CompleteCommit"]),
    "kafka.tools.DefaultMessageFormatter": ("lines", ["book"]),
}
# The newest versions that identify topics by name, call a missing group Dead, and return a result for each feature.
NEWEST_COMPATIBLE = {"Produce": (0, 12), "OffsetCommit": (8, 9), "OffsetFetch": (9, 9), "DescribeGroups": (15, 5), "TxnOffsetCommit": (28, 5),
                     "UpdateFeatures": (57, 1)}
# A call of each tool that has a deprecated option. EMPTY is an empty file.
DEPRECATED = """
console-producer --topic old --producer.config EMPTY --producer-property acks=1 --property parse.key=false --max-partition-memory-bytes 9999
console-consumer --topic old --from-beginning --max-messages 1 --consumer.config EMPTY --consumer-property client.id=a --property print.key=false
console-share-consumer --topic old --timeout-ms 1 --consumer-config EMPTY
producer-perf-test --topic old --num-records 1 --record-size 1 --throughput -1 --producer.config EMPTY --producer-props acks=1
consumer-perf-test --topic old --messages 1 --consumer.config EMPTY
verifiable-producer --topic old --max-messages 1 --producer.config EMPTY
verifiable-consumer --topic old --group-id old --max-messages 1 --consumer.config EMPTY
leader-election --election-type preferred --all-topic-partitions --admin.config EMPTY
features downgrade --metadata 4.0 --dry-run
cluster cluster-id --config EMPTY --bootstrap-server BROKER
e2e-latency BROKER old 1 1 1 EMPTY
"""

Step = Callable[[str], None]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.quick(parser, "without Kafka and real clients")


def call(address: str, api: str, version: int, **fields: Any) -> dict:
    # Of the hints of one kind for one client and topic, only the first is logged.
    with closing(Client(messages(), address, name=api)) as client:
        return client.call(api, version, **fields)


def metadata(address: str, topic: str, creates: bool = False) -> dict:
    return call(address, "Metadata", 8, Topics=[{"Name": topic}], AllowAutoTopicCreation=creates)["Topics"][0]


def entries(settings: dict[str, str]) -> list[dict[str, str]]:
    return [{"Name": key, "Value": value} for key, value in settings.items()]


def create(address: str, topic: str, settings: dict[str, str], timeout_ms: int = 30_000) -> int:
    wanted = {"Name": topic, "NumPartitions": 1, "ReplicationFactor": 1, "Configs": entries(settings)}
    return call(address, "CreateTopics", 5, Topics=[wanted], timeoutMs=timeout_ms)["Topics"][0]["ErrorCode"]


def create_and_fill(address: str, topic: str, settings: dict[str, str]) -> None:
    same(create(address, topic, settings), 0, f"the creation of {topic}")
    until(f"{topic} is served", lambda: produce(address, topic) == 0)


def alter(address: str, kind: int, name: str, key: str, value: str | None) -> int:
    change = {"Name": key, "Value": value, "ConfigOperation": int(value is None)}
    resource = {"ResourceType": kind, "ResourceName": name, "Configs": [change]}
    return call(address, "IncrementalAlterConfigs", 1, Resources=[resource])["Responses"][0]["ErrorCode"]


def replace(address: str, kind: int, name: str, settings: dict[str, str]) -> int:
    resource = {"ResourceType": kind, "ResourceName": name, "Configs": entries(settings)}
    return call(address, "AlterConfigs", 1, Resources=[resource])["Responses"][0]["ErrorCode"]


def described(address: str, name: str, kind: int = TOPIC) -> list[dict]:
    resource = {"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}
    return call(address, "DescribeConfigs", 2, Resources=[resource])["Results"][0]["Configs"]


def own_settings(address: str, topic: str) -> dict[str, str]:
    return {each["Name"]: each["Value"] for each in described(address, topic) if each["ConfigSource"] == SET_FOR_TOPIC}


def produce(address: str, topic: str, size: int = 10, hours_ahead: int = 0) -> int:
    batch = wire.batch([bytes(size)], timestamp=int(time.time() * 1000) + hours_ahead * HOUR_MS)
    with closing(wire.Connection(address)) as connection:
        return wire.produced(topic, connection.call(wire.produce(topic, {0: batch})))[0]


def wait_for_segments(address: str, topic: str, small: bool) -> None:
    error = LARGER_THAN_SEGMENT if small else 0
    until(f"20 kB for {topic} get error {error}", lambda: produce(address, topic, 20_000) == error)


def auto_creation(address: str) -> None:
    same(metadata(address, "new.topic")["ErrorCode"], UNKNOWN_TOPIC, "without creation")
    same(metadata(address, "new.topic", creates=True)["ErrorCode"], LEADER_NOT_AVAILABLE, "with creation")
    until("the topic exists", lambda: metadata(address, "new.topic")["ErrorCode"] == 0)
    until("a name that collides is refused", lambda: metadata(address, "new_topic", creates=True)["ErrorCode"] == INVALID_TOPIC)


def record_from_the_future(address: str) -> None:
    create_and_fill(address, "limited", {"message.timestamp.after.max.ms": str(HOUR_MS)})
    same(produce(address, "limited", hours_ahead=2), INVALID_TIMESTAMP, "with a limit")
    create_and_fill(address, "future", {})
    same(produce(address, "future", hours_ahead=2), 0, "by default")


def small_segments_of_a_topic(address: str) -> None:
    same(create(address, "tiny", {"segment.bytes": "13"}), INVALID_CONFIG, "below Kafka 3's minimum")
    create_and_fill(address, "small", SMALL)
    same(own_settings(address, "small"), SMALL, "the settings")
    for size in ("2000000", "10000", None, "10000"):
        same(alter(address, TOPIC, "small", "segment.bytes", size), 0, f"the change to {size}")
        wait_for_segments(address, "small", size == "10000")
        same(own_settings(address, "small"), {"segment.bytes": size} if size else {}, "the settings")
    for settings in ({}, SMALL, SMALL):
        same(replace(address, TOPIC, "small", settings), 0, "the replacement")
        wait_for_segments(address, "small", bool(settings))


def removed_topic_settings(address: str) -> None:
    create_and_fill(address, "removed", REMOVED)
    same(own_settings(address, "removed"), REMOVED, "the settings")
    errors = [produce(address, "removed", hours_ahead=hours) for hours in (-4, -2, 2, 4)]
    same(errors, [INVALID_TIMESTAMP, 0, 0, INVALID_TIMESTAMP], "the limits of timestamps")
    create_and_fill(address, "defaults", {})
    defaults = {each["Name"]: each["Value"] for each in described(address, "defaults") if each["Name"] in REMOVED}
    same(defaults, {**REMOVED, "message.timestamp.difference.max.ms": str(2**63 - 1)}, "the defaults")


def timeout_of_zero(address: str) -> None:
    create(address, "hurried", {}, timeout_ms=0)
    # Kafka 3 answers REQUEST_TIMED_OUT, so only a second attempt shows at once that the first has counted.
    if create(address, "hurried", {}) == 0:
        raise RuntimeError("the topic was not created")
    until("the topic is served", lambda: produce(address, "hurried") == 0)
    call(address, "CreatePartitions", 1, Topics=[{"Name": "hurried", "Count": 2, "Assignments": None}], TimeoutMs=0)
    until("the topic has grown", lambda: len(metadata(address, "hurried")["Partitions"]) == 2)
    call(address, "DeleteTopics", 3, TopicNames=["hurried"], TimeoutMs=0)
    until("the topic is gone", lambda: metadata(address, "hurried")["ErrorCode"] == UNKNOWN_TOPIC)


def replaced_defaults(address: str) -> None:
    def min_isr() -> str:
        return next(each["Value"] for each in described(address, "replicated") if each["Name"] == "min.insync.replicas")

    create_and_fill(address, "replicated", {})
    same(replace(address, BROKER, "", {"min.insync.replicas": "2"}), 0, "the first defaults")
    until("the default applies", lambda: min_isr() == "2")
    same(replace(address, BROKER, "", {"message.max.bytes": "2000000"}), 0, "other defaults")
    until("the static value applies", lambda: min_isr() == "1")


def defaults_of_brokers(address: str) -> None:
    create_and_fill(address, "inheriting", {})
    for name in ("", "1"):
        same(alter(address, BROKER, name, "log.segment.bytes", "10000"), 0, "the size")
        wait_for_segments(address, "inheriting", small=True)
    same(alter(address, BROKER, "", "log.message.timestamp.difference.max.ms", str(HOUR_MS)), 0, "the limit")
    until("an old record is refused", lambda: produce(address, "inheriting", hours_ahead=-2) == INVALID_TIMESTAMP)


def protocol_versions(address: str) -> list[str]:
    return [each["Value"] for each in described(address, "1", BROKER) if each["Name"] == "inter.broker.protocol.version"]


def version_for_kafka_ui(address: str) -> None:
    same(protocol_versions(address), ["3.9-IV0"], "the version")


def no_version_for_kafka_ui(address: str) -> None:
    same(protocol_versions(address), [], "the version")


def versions_that_keep_their_answers(address: str) -> None:
    offered = {each["ApiKey"]: each["MaxVersion"] for each in call(address, "ApiVersions", 2)["ApiKeys"]}
    same([api for api, (key, newest) in NEWEST_COMPATIBLE.items() if offered[key] > newest], [], "APIs with newer versions")


def commits_for_lag_monitors(address: str) -> None:
    def has_committed() -> bool:
        call(address, "FindCoordinator", 2, Key="lagging")
        topic = {"Name": "monitored", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 1}]}
        return call(address, "OffsetCommit", 8, GroupId="lagging", Topics=[topic])["Topics"][0]["Partitions"][0]["ErrorCode"] == 0

    create_and_fill(address, "monitored", {})
    until("the offset is committed", has_committed)
    partitions = range(len(metadata(address, "__consumer_offsets")["Partitions"]))
    with closing(wire.Connection(address)) as connection:
        stored = connection.call(wire.fetch("__consumer_offsets", dict.fromkeys(partitions, 0)))
    # The key ends with the partition. After the length of the value come its version and the offset.
    value = stored.partition(wire.text("lagging") + wire.text("monitored") + bytes(4))[2][1:]
    same(value[:10].hex(), "0003" + "0000000000000001", "the start of the value")


def missing_group_in_java(address: str) -> None:
    program = software.java("MissingGroup.java", clients.clients("4.4.0"), software.NO_LOGGING)
    same(software.sh([*program(), address], timeout=120).strip(), "Dead", "the state")


def commit_by_name_in_franz_go(address: str) -> None:
    create_and_fill(address, "by-name", {})
    same(software.sh([*software.go("franz-go", "commit-by-name")(), address, "by-name"], timeout=120).strip(), "1", "the offset")


def first_start_of_kafkajs(address: str) -> None:
    # The producer survives on Kafka 4, and a wrong hint for it would come before the consumer's.
    for role in ("producer", "consumer"):
        software.sh([*KAFKAJS(), role, address, f"js-{role}"], timeout=120)


def first_start_of_pykafka(address: str) -> None:
    program = "import sys, pykafka; client = pykafka.KafkaClient(sys.argv[1]); client.topics['python']"
    software.sh([software.venv(*PYKAFKA), "-c", program, address], timeout=120)


# Each with a part of its hint. A client that is not known to break gets none.
REQUESTS: dict[Step, str | None] = {
    auto_creation: None,
    version_for_kafka_ui: None,
    versions_that_keep_their_answers: None,
    commits_for_lag_monitors: None,
    record_from_the_future: '"future" a record',
    small_segments_of_a_topic: '"small" a segment.bytes',
    removed_topic_settings: '"removed" a message.',
    timeout_of_zero: "CreateTopics with a timeout",
    replaced_defaults: "the cluster's min.insync.replicas",
    defaults_of_brokers: "a broker a log.segment.bytes",
}
CLIENTS: dict[Step, str | None] = {
    first_start_of_kafkajs: '"js-consumer" got',
    first_start_of_pykafka: '"pykafka" got',
    missing_group_in_java: None,
    commit_by_name_in_franz_go: None,
}


def hints(broker: Broker) -> list[str]:
    return [line for line in broker.log.read_text().splitlines() if "Hint:" in line and ENABLED in line]


def each_fails_with_its_hint(broker: Broker, steps: dict[Step, str | None]) -> None:
    for step in steps:
        try:
            step(broker.address)
        except RuntimeError:
            continue
        raise RuntimeError(f"{step.__name__} has passed")
    expected = [text for text in steps.values() if text]
    until(f"the hints {expected}", lambda: all(text in "".join(hints(broker)) for text in expected))
    same([line for line in hints(broker) if not any(text in line for text in expected)], [], "other hints")


def topics_are_served_and_altered(address: str) -> None:
    # A new value, so that each broker has something to store.
    retention = str(int(time.time() * 1000))
    for topic in ("future", "small", "removed", "inheriting"):
        until(f"{topic} is served", lambda topic=topic: produce(address, topic) == 0)
        wanted = {"Topic": topic, "Partitions": [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20}]}
        records = call(address, "Fetch", 11, Topics=[wanted])["Responses"][0]["Partitions"][0]["Records"]
        same([batch["FirstOffset"] for batch in batches.contents(records)[:1]], [0], f"the start of {topic}")
        same(alter(address, TOPIC, topic, "retention.ms", retention), 0, f"a change of {topic}")
    for name in ("", "1"):
        same(alter(address, BROKER, name, "log.retention.ms", retention), 0, "a change of brokers")
    create_and_fill(address, f"later-{retention}", {})
    same(own_settings(address, "small").get("internal.segment.bytes"), "10000", "the size")
    wait_for_segments(address, "small", small=True)
    wait_for_segments(address, "inheriting", small=False)
    same(produce(address, "removed", hours_ahead=-4), 0, "a record beyond the removed limit")


def static_small_segments(address: str) -> None:
    create_and_fill(address, "static", {})
    wait_for_segments(address, "static", small=True)
    until("groups have a coordinator", lambda: call(address, "FindCoordinator", 2, Key="group")["ErrorCode"] == 0)


def zookeeper_implies_it(directory: Path) -> None:
    settings = ["zookeeper.connect=127.0.0.1:1", "log.segment.bytes=10000", "offsets.topic.segment.bytes=10000", "offsets.topic.num.partitions=1"]
    with Broker(directory / "implied", settings=settings) as broker:
        static_small_segments(broker.format().start().address)
    try:
        Broker(directory / "declined", settings=[*settings, "ottla.kafka3.enable=false"]).format()
    except RuntimeError as error:
        expect(f"log.segment.bytes.*{ENABLED}", str(error))
    else:
        raise RuntimeError("an explicit false does not win")


def pools_follow_the_common_size(directory: Path) -> None:
    pools = [f"remote.log.manager.{name}.thread.pool.size" for name in ("copier", "expiration")]
    settings = [f"{pool}=-1" for pool in pools]
    with Broker(directory / "pools", settings=[*settings, "remote.log.manager.thread.pool.size=7", ENABLED]) as broker:
        same([each["Value"] for each in described(broker.format().start().address, "1", BROKER) if each["Name"] in pools], ["7", "7"], "the sizes")
        same(re.findall("WARN.*pool.size.*", broker.log.read_text()), [], "warnings")
    file = Broker(directory / "no-pools", settings=settings).properties
    refused = subprocess.run([software.ottla(), "config", "--print", file], capture_output=True, text=True, check=False)
    expect(f"pool.size.*{ENABLED}", refused.stderr)


def run_tool(line: str, text: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run([software.ottla(), *line.split()], input=text, capture_output=True, text=True, timeout=120, check=False)


def notices_stay_out_of_the_output(directory: Path) -> None:
    empty = directory / "empty.properties"
    empty.touch()
    settings = ["offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"]
    with Broker(directory / "notices", settings=settings) as broker:
        broker.format().start()
        wrong = []
        for line in DEPRECATED.strip().replace("EMPTY", str(empty)).splitlines():
            tool, _, arguments = line.partition(" ")
            server = "" if "BROKER" in arguments else "--bootstrap-server BROKER"
            done = run_tool(f"{tool} {server} {arguments}".replace("BROKER", broker.address), "book\n")
            if "deprecated" in done.stdout or "deprecated" not in done.stderr:
                wrong.append(tool)
        same(wrong, [], "tools whose notices are not on the standard error")


def a_stored_minimum_beats_an_edited_one_with_a_warning(directory: Path) -> None:
    def log_of_start(broker: Broker) -> str:
        broker.log.unlink(missing_ok=True)
        return broker.start().log.read_text()

    with Broker(directory / "edited", settings=["min.insync.replicas=1"]) as first:
        refute("has stored", log_of_start(first.format()))
        stored = run_tool(f"configs --alter --broker-defaults --add-config min.insync.replicas=1 --bootstrap-server {first.address}")
        same(stored.returncode, 0, "the exit code of the change")
        first.stop()
    with Broker(first.directory, ports=first.ports, settings=["min.insync.replicas=2"]) as broker:
        commands = re.findall(r"WARN.*server.properties:\d+: min.insync.replicas=2 has no effect.* run: ottla (.*=2)", log_of_start(broker))
        same(len(commands), 1, "the number of warnings")
        same(run_tool(f"{commands[0]} --bootstrap-server {broker.address}").returncode, 0, "the exit code of the command")
        broker.stop()
        refute("has stored", log_of_start(broker))
        same([each["Value"] for each in described(broker.address, "1", BROKER) if each["Name"] == "min.insync.replicas"], ["2"], "the minimum")


def own_tools_work(address: str) -> None:
    def output(line: str, text: str = "") -> str:
        done = run_tool(f"{line} --bootstrap-server {address}", text)
        return f"exit {done.returncode}: {done.stdout}{done.stderr}"

    expect("^exit 0", output("console-producer --topic own", "book\n"))
    expect("^exit 0", output("groups reset-offsets own --create --topic own --to-earliest --execute"))
    expect(r"(?s)^exit 0.*own +0 +0 +1 +1", output("groups describe own"))
    expect("^exit 1.*(not found|does not exist)", output("groups describe missing"))
    done = run_tool(f"features --bootstrap-server {address} upgrade --feature transaction.version=2 --dry-run")
    expect("can be upgraded", done.stdout)


def new_groups_and_transactions_work(directory: Path) -> None:
    """Runs the operations of the check `clients` with the clients that use the newest versions."""
    settings = [ENABLED, *clients.SETTINGS]
    cells = {}
    for name in ("java-4.4.0", "franz-go"):
        with Broker(directory / name, settings=settings) as broker:
            printed = software.sh([*clients.ROWS[name](), broker.format().start().address], timeout=clients.ROW_SECONDS)
        transactions = {operation: cell for operation, cell in clients.cells(printed.encode()).items() if operation.startswith("transactions")}
        same(len(transactions), 3, f"the number of operations with transactions in {name}")
        cells |= {(name, operation): cell for operation, cell in transactions.items()}
    with group_columns.GroupBroker(directory / "groups", False, software.ottla(), settings) as broker:
        broker.format().start().set_up()
        for name in ("java-4.4.0", "streams-4.4.0", "franz-go", "confluent-kafka"):
            program, protocols = clients.GROUPS[name]
            cells |= {(name, operation): cell for operation, cell in group_columns.run_row(name, program(), broker, protocols).items()}
    same({key: detail for key, (status, detail) in cells.items() if status == "FAIL"}, {}, "failed operations")


def ottla_starts_with_all_its_defaults(address: str) -> None:
    defaults = [each for each in described(address, "1", BROKER) if each["ConfigSource"] == DEFAULT and each["Value"] is not None]
    with tempfile.TemporaryDirectory() as directory, Broker(directory) as broker:
        own = ["broker.id=1", f"zookeeper.connect=127.0.0.1:{zookeeper.ZOOKEEPER_PORT}/defaults", f"log.dirs={broker.data}",
               f"listeners=PLAINTEXT://{broker.address}"]
        broker.properties.write_text("\n".join([*(f"{each['Name']}={each['Value']}" for each in defaults), *own]))
        create_and_fill(broker.start().address, "defaults", {})


def old_classes_print_as_in_kafka3(directory: Path) -> None:
    def kafka(tool: str, arguments: str) -> list[str]:
        return [*software.java_command(f"org.apache.kafka.tools.{tool}", *TOOLS), *arguments.split()]

    def ottla(arguments: str) -> list[str]:
        return [str(software.ottla()), *arguments.split()]

    def output(command: list[str], text: str = "") -> str:
        done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=120, check=False)
        require(done.returncode == 0, done.stderr[:1000])
        return done.stdout

    settings = ["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0"]
    with Broker(directory / "classes", settings=settings) as broker:
        server = f"--bootstrap-server {broker.format().start().address}"
        output(ottla(f"console-producer {server} --topic lines --line-reader kafka.tools.ConsoleProducer$LineMessageReader"), "book\n")
        output(kafka("ProducerPerformance", "--topic lines --num-records 1 --record-size 5 --throughput -1 --transactional-id writer "
                                            f"--transaction-duration-ms 1 --producer-props bootstrap.servers={broker.address}"))
        output(kafka("consumer.ConsoleConsumer", f"{server} --topic lines --group readers --from-beginning --max-messages 2"))
        output(ottla(f"consumer-groups {server} --group readers --reset-offsets --to-earliest --all-topics --execute"))
        output(ottla(f"consumer-groups {server} --group readers --delete"))
        for name, (topic, parts) in FORMATTERS.items():
            count = output(ottla(f"consume {topic} {server} --json --stop-at-end")).count("\n")
            arguments = f"{server} --topic {topic} --partition 0 --offset earliest --max-messages {count} --formatter {name}"
            printed = output(ottla(f"console-consumer {arguments}"))
            same(printed, output(kafka("consumer.ConsoleConsumer", arguments)), name)
            same([part for part in parts if part not in printed], [], f"missing in {printed}")


def run_on_kafka3(directory: Path, steps: list[Step], settings: dict[str, int]) -> tuple[int, ...]:
    with zookeeper.Stack(directory, zookeeper.Recipe("3.9.2")) as stack:
        stack.start_zookeeper()
        stack.nodes[0].settings.update({"auto.create.topics.enable": "true", **settings})
        del stack.nodes[0].settings["inter.broker.protocol.version"]
        stack.nodes[0].kafka()
        zookeeper.wait_until_in_sync(stack.nodes)
        return run_steps(steps, stack.address)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    steps = REQUESTS if arguments.quick else CLIENTS | REQUESTS
    counts = []
    with tempfile.TemporaryDirectory(prefix="ottla-kafka3-") as name:
        directory = Path(name)
        if not arguments.quick:
            print("Kafka 3.9.2:")
            with isolated("Kafka 3.9.2", counts):
                counts.append(run_on_kafka3(directory / "kafka", [ottla_starts_with_all_its_defaults, *steps], {}))
            with isolated("Kafka 3.9.2 with small segments", counts):
                counts.append(run_on_kafka3(directory / "static", [static_small_segments],
                                            {"log.segment.bytes": 10_000, "offsets.topic.segment.bytes": 10_000}))
        print("Ottla without the setting:")
        counts.append(run_steps([notices_stay_out_of_the_output, a_stored_minimum_beats_an_edited_one_with_a_warning], directory))
        if not arguments.quick:
            counts.append(run_steps([old_classes_print_as_in_kafka3], directory))
        with isolated("the broker", counts), Broker(directory / "off", settings=["ottla.hints.enable=true"]) as broker:
            counts.append(run_steps([each_fails_with_its_hint], broker.format().start(), steps))
        print("Ottla with the setting:")
        counts.append(run_steps([zookeeper_implies_it, pools_follow_the_common_size], directory))
        if not arguments.quick:
            counts.append(run_steps([new_groups_and_transactions_work], directory))
        first = Broker(directory / "on", settings=[ENABLED])
        with isolated("the broker", counts), first:
            counts.append(run_steps([own_tools_work, *steps], first.format().start().address))
            first.stop()
        for is_kafka in [False] if arguments.quick else [False, True]:
            print("Kafka 4.4 on its data:" if is_kafka else "Ottla without the setting on its data:")
            with isolated("the broker", counts), Broker(first.directory, kafka=is_kafka, ports=first.ports) as broker:
                counts.append(run_steps([topics_are_served_and_altered, no_version_for_kafka_ui], broker.start().address))
                broker.stop()
    return total(counts)
