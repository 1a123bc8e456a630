"""The commands, flags, settings, HTTP routes and test libraries of earlier releases still exist, and their data directories and seeds open.

The files in baseline/ have one fact a line. New facts pass; one that is gone or changed fails. tests/public_api does the same for the Rust API.
The command lines in baseline/commands keep their exit codes, standard output and stored records."""

import argparse
import contextlib
import http.client
import json
import re
import subprocess
import tarfile
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from baseline import features, libraries, seeds, transcripts
from checks.clusters.operations import LAST_RELEASE, earlier_ottla
from rig import add_option, software, wine, wire
from rig.broker import Broker, free_ports
from rig.steps import run_steps, select_steps, total, until

BASELINE = software.HERE / "baseline"
# Their values come from /proc.
LINUX_METRICS = ("GET /metrics kafka_server_kafkaserver_linux_", "GET /metrics process_open_fds")
# Nothing expires, and the files stay small.
SETTINGS = ["log.retention.ms=-1", f"offsets.retention.minutes={2**31 - 1}", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2",
            "log.index.size.max.bytes=4096", "group.initial.rebalance.delay.ms=0", "ottla.http.view.write.enable=true"]
# The directory gets a compacted segment and a snapshot of the metadata.
WRITER_SETTINGS = ["log.cleaner.backoff.ms=100", "log.initial.task.delay.ms=0", "metadata.log.max.record.bytes.between.snapshots=1024"]
# In this order, on the recorded data. The query of a POST is sent as its form.
REQUESTS = """
GET /
GET /view.css
GET /view.js
GET /health
HEAD /health
GET /ready
GET /api/overview
GET /api/broker?id=1
GET /api/topics
GET /api/topics?filter=__&internal=true&skip=1
GET /api/topic?name=gzip
GET /api/groups?filter=read
GET /api/groups?filter=read&skip=1
GET /api/group?name=readers
GET /api/records?topic=gzip&from=oldest&text=77
GET /api/records?topic=gzip&from=newest&partition=1
GET /api/records?topic=gzip&from=end
GET /api/records?topic=gzip&from=offset&partition=0&at=98
GET /api/records?topic=gzip&from=time&at=1700000000097
GET /api/record?topic=gzip&partition=0&offset=3
GET /api/topic?name=missing
POST /api/create-topic?name=new&partitions=2
POST /api/produce?name=lz4&key=key&value=value
GET /metrics
POST /api/delete-topic?name=zstd
POST /api/delete-group?name=readers
"""
# The same on the data of features.py. Below /faults, the query of a POST is sent as JSON.
FEATURE_REQUESTS = """
GET /in-sync
GET /hints?since=99999999999999
GET /api/topic?name=tiered
GET /api/group?name=consumers
GET /api/group?name=queue
GET /api/group?name=streams
GET /api/consumers?name=orders
GET /api/subjects
GET /api/subject?name=AVRO&version=1
GET /api/sample?subject=PROTOBUF&version=1&message=Order
POST /api/sample?schema={"files":[{"name":"a.avsc","text":"[\\"int\\"]"}]}
GET /api/count?topic=orders&partition=0&start=0&end=5&text=1
GET /report?since=99999999999999
GET /wait/records?topic=orders&count=5
GET /wait/mark
GET /wait/mark?topic=orders&timeout_ms=20000
GET /wait/records?topic=orders&count=1&after=wrong
POST /api/schema-types?schema={"folder":true,"files":[{"name":"a.avsc","base64":"eyJ0eXBlIjoiZml4ZWQiLCJuYW1lIjoiQSIsInNpemUiOjF9"}]}
GET /api/acls
GET /api/users
GET /api/quotas
GET /api/reset-offsets?name=idle&to=earliest&topic=orders
POST /api/reset-offsets?name=idle&to=earliest&topic=orders
POST /api/reset-offsets?name=idle&to=latest&topic=orders
GET /wait/committed?group=idle&topic=orders&timeout_ms=20000&since=0
GET /wait/assigned?members=1
POST /api/check-schema?name=JSON&schema={"schemaType":"JSON","schema":"{}"}
POST /api/register-schema?name=new&schema={"schemaType":"JSON","schema":"{}"}
POST /api/check-schema?name=AVRO&files={"files":[{"name":"a.avsc","text":"[\\"int\\"]"}]}
POST /api/register-schema?name=files&files={"files":[{"name":"a.avsc","text":"[\\"int\\"]"}]}
POST /api/delete-schema?name=new&version=1
POST /api/create-acl?principal=User:eve&host=*&permission=ALLOW&operation=READ&resource=TOPIC&pattern=LITERAL&name=gap
POST /api/delete-acl?principal=User:bob&host=*&permission=ALLOW&operation=READ&resource=TOPIC&pattern=LITERAL&name=orders
POST /api/set-user?name=eve&mechanism=SCRAM-SHA-512&password=secret
POST /api/delete-user?name=eve&mechanism=SCRAM-SHA-512
POST /api/set-quota?user=bob&key=consumer_byte_rate&value=1000
POST /api/set-broker-setting?name=1&key=message.max.bytes&value=2000000
POST /api/set-topic-setting?name=gap&key=max.message.bytes&value=54321
POST /api/resend?name=gap&topic=orders&partition=0&start=0&end=1&repartition=true&original=true
POST /api/produce?name=gap&value={"item":"a"}&subject=PROTOBUF&version=1&message=Order&key="k"&key-subject=AVRO&headers=a=1&partition=0&lines=true
POST /api/produce?name=gap&value=1&schema={"files":[{"name":"a.avsc","text":"[\\"int\\"]"}]}
POST /api/produce?name=gap&record={"value":"a"}
POST /api/produce?name=gap&records={"value":"a"}%0A{"value":"b","partition":7}&first-line=3&repartition=true
POST /api/produce?name=gap&records={"value":"a"}&check=true
POST /api/produce?name=gap&records={"vaule":"a"}
POST /api/produce?name=gap&value="a"&subject=AVRO&avro-json=true&key={"item":"a"}&key-subject=PROTOBUF&key-message=Order
POST /api/upload?name=gap&data=eyJ2YWx1ZSI6MX0K&file=a.jsonl
POST /api/upload?name=gap&data=eyJ2YWx1ZSI6MX0K&format=records&repartition=true
POST /api/upload?name=gap&data=YQpi&format=lines&more=true&check=true
POST /api/empty-topic?name=gap&before=0:1
POST /api/add-partitions?name=gap&partitions=2
POST /faults/rules?{"api":"Produce","effect":"error","error":"NOT_ENOUGH_REPLICAS","topic":"gap","times":1}
GET /faults/rules
GET /faults/rules/1
GET /faults/requests
DELETE /faults/requests
GET /api/faults
DELETE /faults/rules/1
DELETE /faults/rules
POST /faults/actions/run-retention?{"topic":"orders"}
POST /faults/actions/reset?{"keep_topics":true}
"""


def command_facts(program, *words, asking=("--help",)):
    """What the help says about the syntax of a command and its subcommands."""
    name = " ".join([program.name, *words])
    # Like Kafka's, some tools exit with 1 after their help.
    text = subprocess.run([program, *words, *asking], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=30, check=False).stdout
    if not (usage := re.search(r"(?m)^Usage: .*", text)):
        return
    if words in (("topics",), ("groups",)) and asking == ("--help",):
        # The help of these commands lists their verbs. Kafka's options, which they take too, have a help of their own.
        yield from command_facts(program, *words, asking=("--list", "-h"))
    required = re.findall(r"--[\w.-]+|<", re.sub(r"(--[\w.-]+) <[^>]+>", r"\1", usage[0]))
    yield f"{name} requires {' '.join(sorted(required)).replace('<', 'ARGUMENT') or 'nothing'}"
    position = 0
    for syntax, description in re.findall(r"(?m)^ {2,6}([-<\[]\S*(?: \S+)*)(.*(?:\n {7,}.*|\n$)*)", text):
        syntax = re.sub(r"<[^>]+>|(?<=\[)[A-Z_]+", "VALUE", syntax)
        flags = re.findall(r"--?[\w.-]+", syntax)
        value = syntax.rpartition(flags[-1])[2] if flags else f" {syntax}"
        position += not flags
        default = "".join(f" {found}" for found in re.findall(r"\[default: .*?\]", description))
        for flag in flags or [f"argument {position}"]:
            yield f"{name} {flag}{value}{default}"
            for choices in re.findall(r"\[possible values: (.*?)\]", description):
                yield from (f"{name} {flag} accepts {choice}" for choice in choices.split(", "))
    for command in re.findall(r"(?m)^  (\w\S*)", "".join(re.findall(r"(?im)^[\w ]*commands:\n((?:.+\n)+)", text))):
        if command != "help":
            yield from command_facts(program, *words, command)


def flag_facts(binary):
    with tempfile.TemporaryDirectory() as directory:
        for name in ["ottla", "kafka-server-start", *(f"kafka-{tool}" for tool in software.sh([binary, "tools"]).split())]:
            link = Path(directory, name)
            link.symlink_to(binary)
            yield from command_facts(link)


def setting_facts(binary):
    def printed(*file):
        return re.findall(r"(?m)^(\w\S*=.*?) *#", software.sh([binary, "config", "--print", *file], env={}))

    # A start without a file has a web UI that can write, so those settings show their defaults only with one.
    with_file = printed(software.REPOSITORY / "config/server.properties")
    return printed() + [fact for fact in with_file if fact.startswith(("ottla.http.listener=", "ottla.http.view.write.enable="))]


def json_facts(value, path=""):
    """The fields with their types, and the lengths of the lists that queries select from."""
    if isinstance(value, dict):
        for key, field in value.items():
            yield from json_facts(field, f"{path}.{key}")
    elif isinstance(value, list):
        yield f"{path} list" + (f" of {len(value)}" if path in (".topics", ".groups", ".records") else "")
        for element in value:
            yield from json_facts(element, f"{path}[]")
    else:
        yield f"{path} {'null' if value is None else {bool: 'boolean', str: 'string'}.get(type(value), 'number')}"


def metric_facts(text):
    for name, labels in re.findall(r"(?m)^(\w+)(\{.*\})? ", text):
        yield " ".join([name, *sorted(re.findall(r'(\w+)="', labels))])


def send(port, request, login=None):
    """The status, content type and body of the response."""
    method, target = request.split()
    path, form = target.split("?") if method == "POST" else (target, None)
    headers = {"ottla-view": "1", **(login or {})}
    if path.startswith("/faults/"):
        headers["Content-Type"] = "application/json"
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request(method, path, form, headers)
        response = connection.getresponse()
        return response.status, response.headers.get_content_type(), response.read().decode()


def http_facts(port, requests=REQUESTS, login=None):
    until("the broker is ready", lambda: send(port, "GET /ready")[0] == 200)
    for request in requests.strip().splitlines():
        status, kind, body = send(port, request, login)
        facts = [f"{status} {kind}"]
        if kind == "application/json":
            facts += json_facts(json.loads(body))
        elif request == "GET /metrics":
            facts += metric_facts(body)
        yield from (f"{request} {fact}" for fact in facts)


def compare(name, facts, arguments):
    file, facts = BASELINE / name, dict.fromkeys(facts)
    if arguments.record:
        file.write_text("".join(f"{fact}\n" for fact in dict.fromkeys([*file.read_text().splitlines(), *facts])))
    unavailable = LINUX_METRICS if wine.is_launcher(arguments.binary) else ()
    if gone := [fact for fact in file.read_text().splitlines() if fact not in facts and not fact.startswith(unavailable)]:
        raise RuntimeError("\n      ".join([f"gone or changed since {LAST_RELEASE}:", *gone]))


def client(action, broker):
    software.sh([software.venv("confluent-kafka==2.16.1"), "-m", "baseline.data", action, broker.address], cwd=software.HERE, timeout=120)


def write_data(binary, directory):
    with Broker(directory, binary=binary, settings=SETTINGS + WRITER_SETTINGS) as broker:
        client("write", broker.format().start())
        broker.stop()
        client("write-more", broker.start())
        broker.kill()


def write_features(binary, directory):
    with features.FeatureBroker(directory, binary, SETTINGS + WRITER_SETTINGS) as broker:
        features.write(broker)


def record_archives(binary: Path) -> None:
    """An archive that exists is a promise, and is never replaced."""
    for kind, write, folders in ("data", write_data, ["data"]), ("features", write_features, ["data", "objects"]), ("seeds", seeds.write, seeds.FOLDERS):
        file = BASELINE / f"{kind}-{LAST_RELEASE}.tar.xz"
        if not file.exists():
            with tempfile.TemporaryDirectory() as directory:
                write(binary, Path(directory))
                with tarfile.open(file, "w:xz") as archive:
                    for folder in folders:
                        archive.add(Path(directory, folder), folder)


def unpack(data, directory):
    with tarfile.open(data) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(directory)


def flags_are_kept(arguments):
    compare("flags.txt", flag_facts(arguments.binary), arguments)


def settings_are_kept(arguments):
    compare("settings.txt", setting_facts(arguments.binary), arguments)


def data_and_http_routes_are_kept(arguments):
    for data in sorted(BASELINE.glob("data-*.tar.xz")):
        open_data(data, arguments)


def open_data(data, arguments):
    *ports, port = free_ports(3)
    settings = [*SETTINGS, f"ottla.http.listener=127.0.0.1:{port}"]
    with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=arguments.binary, ports=ports, settings=settings) as broker:
        unpack(data, directory)
        client("verify", broker.start())
        compare("http.txt", http_facts(port), arguments)
        if broker.stop() != 0:
            raise RuntimeError(broker.tail())


def groups_users_schemas_and_remote_segments_are_kept(arguments):
    for data in sorted(BASELINE.glob("features-*.tar.xz")):
        with tempfile.TemporaryDirectory() as directory, features.FeatureBroker(directory, arguments.binary, SETTINGS) as broker:
            unpack(data, directory)
            features.verify(broker)
            # So that one of the recent requests has an error, whatever the timing of the start.
            wire.Connection(broker.address).call(wire.fetch("missing", {0: 0}))
            compare("http-features.txt", http_facts(broker.http_port, FEATURE_REQUESTS, features.LOGIN), arguments)
            if broker.stop() != 0:
                raise RuntimeError(broker.tail())


def seeds_and_seeded_data_are_kept(arguments: argparse.Namespace) -> None:
    facts = []
    for archive in sorted(BASELINE.glob("seeds-*.tar.xz")):
        with tempfile.TemporaryDirectory() as directory:
            unpack(archive, directory)
            release = archive.name.removeprefix("seeds-").removesuffix(".tar.xz")
            facts += [f"{release} {fact}" for fact in seeds.facts(arguments.binary, Path(directory))]
    compare("seeds.txt", facts, arguments)


def names_in_test_libraries_are_kept(arguments: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as release:
        if arguments.record:
            software.sh(["git", "archive", "--output", f"{release}/all.tar", LAST_RELEASE, "packages"], cwd=software.REPOSITORY)
            software.sh(["tar", "xf", "all.tar"], cwd=release)
        compare("libraries.txt", libraries.facts(Path(release if arguments.record else software.REPOSITORY, "packages")), arguments)


def command_lines_keep_their_results(arguments: argparse.Namespace) -> None:
    files = sorted(transcripts.DIRECTORY.glob("*.txt"))
    if changed := [line for file in files for line in transcripts.differences(file, arguments.binary, arguments.record)]:
        raise RuntimeError("\n      ".join([f"changed since {LAST_RELEASE}:", *changed]))


def options(parser):
    add_option.step(parser)
    add_option.binary(parser)
    parser.add_argument("--record", action="store_true", help=f"add to the files in baseline/, with a build of {LAST_RELEASE}")


def run(arguments):
    arguments.binary = (arguments.binary or (earlier_ottla(LAST_RELEASE) if arguments.record else software.ottla())).resolve()
    if arguments.record and not arguments.step:
        record_archives(arguments.binary)
    steps = [flags_are_kept, settings_are_kept, data_and_http_routes_are_kept, groups_users_schemas_and_remote_segments_are_kept,
             seeds_and_seeded_data_are_kept, names_in_test_libraries_are_kept, command_lines_keep_their_results]
    selected = select_steps(steps, arguments.step)
    # The command lines take as long as the rest, so they run beside it.
    with ThreadPoolExecutor() as pool:
        return total(pool.map(lambda lane: run_steps([step for step in lane if step in selected], arguments), [steps[:-1], steps[-1:]]))
