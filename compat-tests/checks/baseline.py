"""The commands, flags, settings and HTTP routes of earlier releases still exist, and data directories that they wrote open.

The files in baseline/ have one fact a line. New facts pass; one that is gone or changed fails. tests/public_api does the same for the Rust API."""

import contextlib
import http.client
import json
import re
import subprocess
import tarfile
import tempfile
from pathlib import Path

from checks.operations import earlier_ottla
from rig import software
from rig.broker import Broker, free_ports
from rig.steps import run_steps, until

BASELINE = software.HERE / "baseline"
LAST_RELEASE = "614b012"
DATA = BASELINE / f"data-{LAST_RELEASE}.tar.xz"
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


def command_facts(program, *words):
    """What the help says about the syntax of a command and its subcommands."""
    name = " ".join([program.name, *words])
    # Like Kafka's, some tools exit with 1 after their help.
    text = subprocess.run([program, *words, "--help"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=30, check=False).stdout
    if not (usage := re.search(r"(?m)^Usage: .*", text)):
        return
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
    for command in re.findall(r"(?m)^  (\w\S*)", text.partition("\nCommands:\n")[2].partition("\n\n")[0]):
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


def send(port, request):
    """The status, content type and body of the response."""
    method, target = request.split()
    path, form = target.split("?") if method == "POST" else (target, None)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request(method, path, form, {"ottla-view": "1"})
        response = connection.getresponse()
        return response.status, response.headers.get_content_type(), response.read().decode()


def http_facts(port):
    until("the broker is ready", lambda: send(port, "GET /ready")[0] == 200)
    for request in REQUESTS.strip().splitlines():
        status, kind, body = send(port, request)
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
    if gone := [fact for fact in file.read_text().splitlines() if fact not in facts]:
        raise RuntimeError("\n      ".join([f"gone or changed since {LAST_RELEASE}:", *gone]))


def client(action, broker):
    software.sh([software.venv("confluent-kafka==2.16.1"), BASELINE / "data.py", action, broker.address], timeout=120)


def record_data(binary):
    with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=binary, settings=SETTINGS + WRITER_SETTINGS) as broker:
        client("write", broker.format().start())
        broker.stop()
        client("write-more", broker.start())
        broker.kill()
        with tarfile.open(DATA, "w:xz") as archive:
            archive.add(broker.data, "data")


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
        with tarfile.open(data) as archive:
            archive.extraction_filter = getattr(tarfile, "data_filter", None)
            archive.extractall(directory)
        client("verify", broker.start())
        compare("http.txt", http_facts(port), arguments)
        if broker.stop() != 0:
            raise RuntimeError(broker.tail())


def options(parser):
    parser.add_argument("--binary", type=Path, help="this program instead of building one")
    parser.add_argument("--record", action="store_true", help=f"add to the files in baseline/, with a build of {LAST_RELEASE}")


def run(arguments):
    arguments.binary = (arguments.binary or (earlier_ottla(LAST_RELEASE) if arguments.record else software.ottla())).resolve()
    if arguments.record:
        record_data(arguments.binary)
    return run_steps([flags_are_kept, settings_are_kept, data_and_http_routes_are_kept], arguments)
