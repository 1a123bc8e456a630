"""Runs clients of other projects, and compares the results with those that Apache Kafka returned to the same programs.

Each row of the matrix has a new broker, or a new cluster with `--nodes 3`; all share one broker for the security columns, and one for
consumer, share and streams groups. See README.md."""

import concurrent.futures
import difflib
import os
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from rig import add_option, certificates, confluent_javascript, group_columns, matrix, security_columns, software
from rig.broker import Broker
from rig.cluster import Cluster
from rig.software import go, go_tests, java, kcat, node, python, python_tests, rust, with_arguments
from rig.steps import isolated, total


def clients(version):
    return f"org.apache.kafka:kafka-clients:{version}"


# The rows, with the function that prepares the program of each. The program gets the broker's address and prints a line for
# each operation: `operation TAB ok|skip|FAIL TAB detail`.
KAFKA_PYTHON = ("kafka-python==3.0.13", "lz4==4.4.5", "zstandard==0.26.0", "python-snappy==0.7.3")
CONFLUENT = ("confluent-kafka==2.16.2",)
AIOKAFKA = ("aiokafka==0.15.0", "cramjam==2.16.1")
KAFKAJS = ("kafkajs@2.2.4", "kafkajs-snappy@1.1.0", "@platformatic/wasm-utils@0.5.0")
PLATFORMATIC = ("@platformatic/kafka@2.20.0",)
KAFKA_NODE = ("kafka-node@5.0.0", "snappyjs@0.7.0")
ROWS = {
    "kcat": kcat(),
    "confluent-kafka": python("confluent.py", *CONFLUENT),
    "kafka-python": python("kafka_python.py", *KAFKA_PYTHON),
    "aiokafka": python("aio_kafka.py", *AIOKAFKA),
    "kafkajs": node("kafkajs.js", *KAFKAJS),
    "platformatic": node("platformatic.js", *PLATFORMATIC),
    "confluent-kafka-javascript": confluent_javascript.program("confluent.js"),
    "kafka-node": node("kafka_node.js", *KAFKA_NODE),
    "franz-go": go("franz-go"),
    "kafka-go": go("kafka-go"),
    # Sarama uses the versions of the Kafka release in its configuration.
    "sarama-0.8.2": go("sarama", "0.8.2.0"),
    "sarama-0.10": go("sarama", "0.10.2.0"),
    "sarama-0.11": go("sarama", "0.11.0.0"),
    "sarama-2.0": go("sarama", "2.0.0"),
    "sarama-4.3": go("sarama", "4.3.1"),
    "rdkafka": rust("rdkafka"),
    "rskafka": rust("rskafka"),
    "krafka": rust("krafka"),
    "java-0.10.2.2": java("ClientOld.java", clients("0.10.2.2"), built_with=[clients("2.0.0")]),
    "java-2.0.0": java("ClientOld.java", clients("2.0.0")),
    "java-3.9.2": java("Client.java", clients("3.9.2")),
    "java-4.0.2": java("Client.java", clients("4.0.2"), built_with=[clients("3.9.2")]),
    "java-4.3.1": java("Client.java", clients("4.3.1"), built_with=[clients("3.9.2")]),
    "java-4.4.0": java("Client.java", clients("4.4.0"), built_with=[clients("3.9.2")]),
    "ui": java("Ui.java", clients("4.4.0")),
    "spring-boot": java("SpringShop.java", "org.springframework.boot:spring-boot-starter-kafka:4.2.1"),
    "kafka-tools": java("Tools.java", *software.KAFKA_COORDINATES),
}
# Tests in the source code of clients, and the settings that they require. They use random topic names and do not delete the topics.
SHIPPED = {
    "kafka-python-tests": python_tests("kafka_python_tests.py", *KAFKA_PYTHON, "pytest==9.2.0", "pytest-mock==3.17.0", "pytest-timeout==2.4.0"),
    "franz-go-tests": go_tests("franz-go", "github.com/twmb/franz-go/pkg/kgo", "^(TestGroupETL|TestGroupSimple|TestShareGroup.*|TestPing)$",
                               "KGO_SEEDS=BROKER", "KGO_TEST_RF=1", "KGO_TEST_RECORDS=50000", "KGO_LOG_LEVEL=none"),
}
ROWS |= SHIPPED


def secured_kcat():
    software.need("kcat")
    return [sys.executable, software.CLIENTS / "secured.py", "kcat"]


# The rows that have security columns, with their programs for these. See rig/security_columns.py.
SECURED = {
    "kcat": secured_kcat,
    **{name: with_arguments(python("secured.py", *packages), name)
       for name, packages in {"confluent-kafka": CONFLUENT, "kafka-python": KAFKA_PYTHON, "aiokafka": AIOKAFKA}.items()},
    **{name: with_arguments(node("secured.js", *packages), name)
       for name, packages in {"kafkajs": KAFKAJS, "platformatic": PLATFORMATIC, "kafka-node": KAFKA_NODE}.items()},
    "confluent-kafka-javascript": with_arguments(confluent_javascript.program("secured.js"), "confluent-kafka-javascript"),
    **{name: go("go-secured", name) for name in ("franz-go", "kafka-go")},
    **{f"sarama-{name}": go("go-secured", "sarama", version)
       for name, version in {"0.10": "0.10.2.0", "0.11": "0.11.0.0", "2.0": "2.0.0", "4.3": "4.3.1"}.items()},
    **{name: with_arguments(rust("secured"), name) for name in ("rdkafka", "rskafka", "krafka")},
    # Its SCRAM needs a class that Java 11 has removed.
    "java-0.10.2.2": java("Secured.java", clients("0.10.2.2"), "javax.xml.bind:jaxb-api:2.3.1", built_with=[clients("4.4.0")]),
    **{f"java-{version}": java("Secured.java", clients(version), built_with=[clients("4.4.0")])
       for version in ("2.0.0", "3.9.2", "4.0.2", "4.3.1", "4.4.0")},
}
# The rows that have other group protocols than the classic one, with their programs and the protocols. See rig/group_columns.py.
GROUPS = {
    "confluent-kafka": (python("members.py", *CONFLUENT), ("consumer", "share")),
    "platformatic": (with_arguments(node("members.js", *PLATFORMATIC), "platformatic"), ("consumer",)),
    "confluent-kafka-javascript": (with_arguments(confluent_javascript.program("members.js"), "confluent-kafka-javascript"), ("consumer",)),
    "franz-go": (go("franz-go", "members"), ("consumer", "share")),
    "rdkafka": (with_arguments(rust("members"), "rdkafka"), ("consumer",)),
    "krafka": (with_arguments(rust("members"), "krafka"), ("consumer", "share")),
    # Kafka 4.1 has removed the versions with which earlier clients tried share groups.
    **{f"java-{version}": (java("Members.java", clients(version), built_with=[clients("4.4.0")]), protocols)
       for version, protocols in {"3.9.2": ("consumer",), "4.0.2": ("consumer",), "4.3.1": ("consumer", "share"), "4.4.0": ("consumer", "share")}.items()},
    **{f"streams-{version}": (java("StreamsMembers.java", f"org.apache.kafka:kafka-streams:{version}"), ("streams",)) for version in ("4.3.1", "4.4.0")},
}
# Kafka 4 refuses the message formats of these rows, so the last release that converts them is their reference.
OLD_FORMAT_ROWS = ("kafka-node", "sarama-0.8.2", "sarama-0.10", "java-0.10.2.2")
KAFKA_3_9 = ("org.apache.kafka:kafka_2.13:3.9.2", *(each for each in software.KAFKA_COORDINATES if "log4j" in each))
SETTINGS_OF = {"kafka-python-tests": ["node.id=0", "num.partitions=4", "group.min.session.timeout.ms=1000"]}
EXPECTED = software.HERE / "expected"
EXPECTED_SECURITY = EXPECTED / "security"
EXPECTED_GROUPS = EXPECTED / "groups"
KNOWN = software.HERE / "known-differences.tsv"
ROW_SECONDS = 600
# With eligible leader replicas, a new cluster has a value of min.insync.replicas for all brokers, which is in every listing of
# settings.
FEATURES = ["eligible.leader.replicas.version=0"]
# The first member of a group does not wait for others.
SETTINGS = ["group.initial.rebalance.delay.ms=0"]
# Most rows expect the refusal of too many replicas, and later list all topics. The check `dev` covers that row of --dev.
DEV_SETTINGS = ["ottla.dev.enable=true", "ottla.fewer.replicas.enable=false"]
# The cells that show what --dev changes.
DEV_DIFFERENCES = {
    ("aiokafka", "describe"): "it asks for an unknown topic in a way that creates it, and gets that topic",
    ("ui", "brokers"): "it counts the broker's settings",
    ("kafka-tools", "configs-broker"): "it lists the broker's timers",
    ("kafka-tools", "configs-groups"): "it lists a group's timers",
}

say_lock = threading.Lock()


def say(text):
    with say_lock:
        print(text, flush=True)


def settings_for(arguments):
    return DEV_SETTINGS if arguments.dev else SETTINGS


def cells(output):
    """{operation: (status, detail)} that a row's program printed."""
    lines = output.decode(errors="replace").splitlines()
    return {operation: (status, detail) for operation, status, detail in (line.split("\t", 2) for line in lines if line.count("\t") >= 2)}


def run_row(name, command, arguments, binary):
    """Runs a row against a new broker or cluster; returns {operation: (status, detail)}, including the check of the files."""
    directory = Path(tempfile.mkdtemp(prefix=f"ottla-{name}-"))
    settings = [*settings_for(arguments), *SETTINGS_OF.get(name, [])]
    seen = {}
    begun = time.monotonic()
    if arguments.nodes > 1:
        kafka = range(1, arguments.nodes + 1) if arguments.kafka else ()
        tested = Cluster(directory, binary, arguments.nodes, kafka, settings)
    else:
        tested = Broker(directory, arguments.kafka, binary, settings=settings)
    nodes = getattr(tested, "nodes", [tested])
    features = FEATURES
    if arguments.kafka and name in OLD_FORMAT_ROWS:
        features = []
        for node in nodes:
            node.coordinates = KAFKA_3_9
    with tested:
        try:
            for node in nodes:
                node.format(features).spawn()
            for node in nodes:
                node.wait_until_ready()
            with open(directory / "errors.log", "wb") as errors:
                done = subprocess.run([*map(str, command), nodes[0].address], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                      stderr=errors, timeout=ROW_SECONDS, env={**os.environ, "REPLICAS": str(min(arguments.nodes, 3))})
            seen = cells(done.stdout)
            seen["program"] = ("ok" if done.returncode == 0 else "FAIL", f"exit code {done.returncode}")
        except subprocess.TimeoutExpired as error:
            seen = cells(error.stdout or b"")
            seen["program"] = ("FAIL", f"not done within {ROW_SECONDS} s")
        except RuntimeError as error:
            seen["program"] = ("FAIL", " ".join(str(error).split()))
        codes = tested.stop() if arguments.nodes > 1 else [tested.stop()]
        clean = all(code == 0 or (arguments.kafka and code is not None) for code in codes)
        seen["stop"] = ("ok", "clean") if clean else ("FAIL", f"exit codes {codes}")
    if name not in SHIPPED:
        seen["dump-log"] = max((dump_log(node.data) for node in nodes), key=lambda cell: cell[0] == "FAIL")
    say(f"{name}: {time.monotonic() - begun:.0f} s, files in {directory}")
    return seen


def needs_kafka_3_9(name, operation):
    # librdkafka before 2.6.1 sends its SCRAM nonce twice. Kafka 4 refuses that; Kafka 3.9 and Ottla accept it.
    return name in OLD_FORMAT_ROWS or (name == "kcat" and operation.startswith("scram"))


def run_security(commands, arguments, binary):
    """Runs the security columns of these rows; returns {row: {operation: (status, detail)}}."""
    plans = {}
    for name in commands:
        for operation in security_columns.OPERATIONS:
            plans.setdefault(arguments.kafka and needs_kafka_3_9(name, operation), {}).setdefault(name, []).append(operation)
    seen = {name: dict.fromkeys(security_columns.OPERATIONS, ("FAIL", "not run")) for name in commands}
    for old, plan in plans.items():
        directory, begun = Path(tempfile.mkdtemp(prefix="ottla-security-")), time.monotonic()
        with security_columns.SecuredBroker(directory, arguments.kafka, binary, list(plan), settings_for(arguments)) as broker:
            if old:
                broker.coordinates = KAFKA_3_9
            try:
                broker.format().start().set_up()
            except (OSError, RuntimeError) as error:
                say(f"the secured broker in {directory} is not ready: {error}")
                continue
            # Much of their time is spent waiting for quotas and retries.
            with concurrent.futures.ThreadPoolExecutor(2 * arguments.jobs) as pool:
                futures = {name: pool.submit(security_columns.run_row, name, commands[name], broker, plan[name]) for name in plan}
            for name, future in futures.items():
                seen[name] |= future.result()
        say(f"security: {time.monotonic() - begun:.0f} s, files in {directory}")
    return seen


def run_groups(commands, arguments, binary):
    """Runs the group columns of these rows; returns {row: {operation: (status, detail)}}."""
    if not commands:
        return {}
    directory, begun = Path(tempfile.mkdtemp(prefix="ottla-group-columns-")), time.monotonic()
    with group_columns.GroupBroker(directory, arguments.kafka, binary, settings_for(arguments)) as broker:
        broker.format().start().set_up()
        # Much of their time is spent waiting for heartbeats.
        with concurrent.futures.ThreadPoolExecutor(2 * arguments.jobs) as pool:
            futures = {name: pool.submit(group_columns.run_row, name, commands[name], broker, GROUPS[name][1]) for name in commands}
    say(f"groups: {time.monotonic() - begun:.0f} s, files in {directory}")
    return {name: future.result() for name, future in futures.items()}


def dump_log(data):
    """Reads every file of a stopped broker with Kafka's tool: segments, indexes, snapshots, the metadata log."""
    done = subprocess.run([*map(str, software.java("DumpLog.java", *software.KAFKA_COORDINATES)()), str(data)],
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return ("ok" if done.returncode == 0 else "FAIL", done.stdout.strip().replace("\n", " | "))


def read_table(path):
    """{operation: (status, detail)} of a recorded row."""
    return {operation: (status, detail) for operation, status, detail in
            (line.split("\t", 2) for line in path.read_text().splitlines())} if path.exists() else {}


def read_known():
    """{(row, operation): reason}: the cells that are known to differ from Kafka's, with the reason."""
    lines = [line.split("\t", 2) for line in KNOWN.read_text().splitlines() if line and not line.startswith("#")] if KNOWN.exists() else []
    return {(row, operation): reason for row, operation, reason in lines}


def recorded():
    """The results with Kafka in the general, the security and the group columns, and the known differences of Ottla."""
    general, security = ({name: read_table(directory / f"{name}.tsv") for name in ROWS if name not in SHIPPED}
                         for directory in (EXPECTED, EXPECTED_SECURITY))
    return general, security, {name: read_table(EXPECTED_GROUPS / f"{name}.tsv") for name in GROUPS}, read_known()


def difference(expected, seen):
    """A short description of the words in which two cells differ."""
    lines = difflib.unified_diff(f"{expected[0]} {expected[1]}".split(), f"{seen[0]} {seen[1]}".split(), lineterm="", n=1)
    return "\n".join(f"      {line}" for line in list(lines)[2:40])


def judge(name, seen, nodes, directory, is_dev=False):
    """Compares a row with its expectation; returns how many cells passed, failed and were skipped. The expectation is that of one node: of
    several, only what works and what does not is compared, because details name replicas and leaders."""
    expected, known = read_table(directory / f"{name}.tsv"), read_known() | (DEV_DIFFERENCES if is_dev else {})
    passed = failed = skipped = 0
    for operation in dict.fromkeys([*expected, *seen]):
        cell, wanted = seen.get(operation, ("FAIL", "not run")), expected.get(operation, ("FAIL", "nothing recorded"))
        reason = known.get((name, operation))
        if cell == wanted or nodes > 1 and cell[0] == wanted[0]:
            skipped += cell[0] == "skip"
            passed += cell[0] != "skip"
            if reason and nodes == 1:
                say(f"  {name} {operation}: equals Kafka's now; take it out of {KNOWN.name}")
        # A client may be refused with another error than Kafka's, but it must be refused.
        elif reason and (directory == EXPECTED or cell[0] == wanted[0]):
            skipped += 1
            say(f"  {name} {operation}: known to differ: {reason}")
        else:
            failed += 1
            say(f"  {name} {operation}: not what Kafka gives\n{difference(wanted, cell)}")
    return passed, failed, skipped


def table(rows):
    """The results as a table of rows and operations."""
    operations = list(dict.fromkeys(operation for seen in rows.values() for operation in seen))
    width = max(map(len, operations))
    print(" " * width, *rows, sep="  ")
    for operation in operations:
        cells = (seen.get(operation, ("-",))[0].center(len(name)) for name, seen in rows.items())
        print(operation.ljust(width), *cells, sep="  ")


def options(parser):
    parser.add_argument("--row", action="append", choices=ROWS | GROUPS, help="only this row (may be given again)")
    parser.add_argument("--columns", choices=("general", "security", "groups"), help="only these columns; all but the general ones need one node")
    add_option.kafka(parser, "run the rows against Apache Kafka instead of Ottla")
    parser.add_argument("--dev", action="store_true", help="start Ottla with --dev")
    parser.add_argument("--record", action="store_true", help="write the expectation (only with --kafka)")
    add_option.release(parser)
    add_option.binary(parser)
    parser.add_argument("--jobs", type=int, default=2, help="rows at a time (default 2)")
    parser.add_argument("--nodes", type=int, default=1, help="size of the cluster; with three, topics have as many replicas (default 1)")
    parser.add_argument("--setup", action="store_true", help="only fetch and build what the rows need")
    parser.add_argument("--table", action="store_true", help="only update the table in compat-tests/client-results.md")


def prepare(arguments):
    software.java("DumpLog.java", *software.KAFKA_COORDINATES)()
    for name in arguments.row or []:
        for program in (ROWS.get(name), SECURED.get(name), name in GROUPS and GROUPS[name][0]):
            if program:
                program()
    certificates.directory()


def run(arguments):
    if arguments.table:
        matrix.write(*recorded())
        return 0, 0
    if arguments.record and (not arguments.kafka or arguments.nodes > 1):
        raise SystemExit("--record needs --kafka and one node: the expectation is what Kafka gives there")
    # The tests that come with clients are set up for one node.
    names = arguments.row or [name for name in ROWS | GROUPS if arguments.nodes == 1 or name not in SHIPPED]
    general, security, groups = (
        [name for name in names if name in rows and arguments.columns in (None, columns) and (arguments.nodes == 1 or columns == "general")]
        for columns, rows in {"general": ROWS, "security": SECURED, "groups": GROUPS}.items())
    if not (general or security or groups):
        raise SystemExit("these rows do not have these columns, or there are several nodes")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        build = None if arguments.kafka or arguments.setup or arguments.binary else pool.submit(software.ottla, arguments.release)
        commands, security_commands, group_commands, unavailable = {}, {}, {}, []
        preparing = [(commands, name, pool.submit(ROWS[name])) for name in general]
        preparing += [(security_commands, name, pool.submit(SECURED[name])) for name in security]
        preparing += [(group_commands, name, pool.submit(GROUPS[name][0])) for name in groups]
        reader = pool.submit(software.java("DumpLog.java", *software.KAFKA_COORDINATES))
        reader.result()
        for prepared, name, future in preparing:
            with isolated(name, unavailable):
                prepared[name] = future.result()
        binary = build.result() if build else arguments.binary
    if arguments.setup or not (commands or security_commands or group_commands):
        return total(unavailable)

    with concurrent.futures.ThreadPoolExecutor(arguments.jobs) as pool, concurrent.futures.ThreadPoolExecutor() as beside:
        security_future = beside.submit(run_security, security_commands, arguments, binary)
        groups_future = beside.submit(run_groups, group_commands, arguments, binary)
        futures = {name: pool.submit(run_row, name, commands[name], arguments, binary) for name in commands}

    counts, rows, security_rows, group_rows = unavailable, {}, {}, {}
    for name, future in futures.items():
        with isolated(name, counts):
            rows[name] = future.result()
    with isolated("the security columns", counts):
        security_rows = security_future.result()
    with isolated("the group columns", counts):
        group_rows = groups_future.result()
    for directory, results in ((EXPECTED, rows), (EXPECTED_SECURITY, security_rows), (EXPECTED_GROUPS, group_rows)):
        if results:
            table(results)
            if arguments.record:
                record(results, directory)
            counts += [judge(name, seen, arguments.nodes, directory, arguments.dev) for name, seen in results.items()]
    passed, failed, skipped = total(counts)
    if not (arguments.row or arguments.kafka or arguments.binary or arguments.nodes > 1 or matrix.is_current(*recorded())):
        say("The table in compat-tests/client-results.md is outdated: run compat-tests/run --table")
        failed += 1
    return passed, failed, skipped


def record(rows, directory):
    """Writes the expectations, and the table in compat-tests/client-results.md."""
    directory.mkdir(exist_ok=True)
    for name, seen in rows.items():
        failed = [operation for operation, cell in seen.items() if cell[0] == "FAIL"]
        if failed:
            say(f"{name} not recorded, for Kafka fails it: {' '.join(failed)}")
            continue
        lines = ("\t".join((operation, *cell)) + "\n" for operation, cell in seen.items())
        (directory / f"{name}.tsv").write_text("".join(lines))
    matrix.write(*recorded())
