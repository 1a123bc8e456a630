"""Writes the files of Avro's libraries, kcat, jq, PowerShell and web UIs to topics, by command and by upload. Confluent's client must read the same records.

It also measures the memory that a large record takes before it is refused."""

import base64
import json
import os
import re
import subprocess
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from rig import add_option, software
from rig.broker import Broker, free_ports
from rig.steps import expect, require, run_steps, select_steps
from rig.view_records import post

PYTHON = ("confluent-kafka[avro,schemaregistry]==2.16.2", "cramjam==2.16.1")
JAVA = ("org.apache.avro:avro:1.12.2", "org.slf4j:slf4j-nop:2.0.20")
# Bytes of memory for each byte of input.
MAX_MEMORY_FACTOR = 10


class Desk:
    """A broker with a registry and a page, and a directory of files."""

    def __init__(self, directory):
        self.directory = Path(directory)
        self.page, self.registry = (f"http://127.0.0.1:{port}" for port in free_ports(2))
        settings = [f"ottla.http.listener={self.page[7:]}", f"ottla.schema.registry.listener={self.registry[7:]}", "ottla.http.view.write.enable=true"]
        self.broker = Broker(directory, settings=settings).format()
        self.environment = {**os.environ, "OTTLA_BOOTSTRAP_SERVER": self.broker.address, "OTTLA_SCHEMA_REGISTRY": self.registry}

    def run(self, *command, data=b"", code=0):
        done = subprocess.run(command, input=data, cwd=self.directory, env=self.environment, capture_output=True, timeout=120, check=False)
        done.stderr = done.stderr.decode()
        require(done.returncode == code, f"{command} ended with {done.returncode}: {done.stderr[-2000:]}")
        return done

    def ottla(self, line, data=b"", code=0):
        return self.run(self.broker.binary, *line.split(), data=data, code=code)

    def client(self, *arguments):
        return self.run(software.venv(*PYTHON), software.CLIENTS / "record_files.py", *arguments).stdout

    def read(self, name):
        return (self.directory / name).read_bytes()

    def upload(self, topic, data, expected_format, piece, partitions=1, **fields):
        """As the page does, in pieces of any size."""
        self.ottla(f"topics create {topic} --partitions {partitions}")
        suggested = post(self.page, "upload", name=topic, data=base64.b64encode(data))[1]
        require(suggested == {"format": expected_format}, f"{suggested} for {topic}")
        checked = {"check": "true"}
        for size in 100_000, piece:
            state, doubts = {}, []
            for start in range(0, len(data), size):
                more = json.dumps(start + size < len(data))
                status, step = post(self.page, "upload", name=topic, data=base64.b64encode(data[start:start + size]), more=more, **suggested, **fields,
                                    **state, **checked)
                require(status == 200 and not step["stopped"] and not step["failed"], f"{topic}: {status} {step}")
                state = {"state": step["state"]}
                doubts += step["doubts"]
            checked = {"survey": step["survey"], "anyway": json.dumps(bool(doubts))}

    def restores(self, source, topic, data, doubt=None, flags=""):
        """Both ways must give the records of the source. The command refuses at first if there is a doubt."""
        if doubt:
            expect(doubt, self.ottla(f"produce {topic} --json", data, code=1).stderr)
        self.ottla(f"produce {topic} --json {flags}" + " --allow inexact" * bool(doubt), data)
        self.client("are_equal", self.broker.address, source, topic)
        self.upload(f"{topic}-up", data, "records", 97, partitions=3)
        first, second = ([self.ottla(f"consume {name} -e -p {at} -f %K%k%S%s%h").stdout for at in range(3)] for name in (source, f"{topic}-up"))
        require(first == second, f"{second} in place of {first}")


def avros_json_keeps_its_prices(desk):
    messages = desk.ottla("produce json --subject sale --avro-json --input java.json").stderr
    require("Warning" not in messages, messages)
    desk.upload("json-up", desk.read("java.json"), "lines", 100_000, subject="sale", **{"avro-json": "true"})
    desk.client("has_sales", desk.broker.address, desk.registry, "json", "json-up")
    printed = desk.ottla("consume json -e --avro-json").stdout
    for ours, javas in zip(printed.splitlines(), desk.read("java.json").splitlines(), strict=True):
        require(json.loads(ours) == json.loads(javas), f"{ours} in place of {javas}")
    expect("Line 1: .*use --avro-json", desk.ottla("produce json --subject sale", desk.read("java.json"), code=1).stderr)


def containers_are_encoded_with_a_subject(desk):
    names = ["null", "deflate", "snappy", "zstandard", "java"]
    for name in names:
        desk.ottla(f"produce {name} --subject sale", desk.read(f"{name}.avro"))
    desk.upload("avro-up", desk.read("snappy.avro"), "avro", 10_000, subject="sale")
    desk.ottla("schemas register finer finer.avsc")
    desk.ottla("produce finer --subject finer --input null.avro")
    desk.client("has_sales", desk.broker.address, desk.registry, *names, "avro-up", "finer")


def a_container_has_its_own_schema(desk):
    desk.ottla("schemas register own java.avro")
    desk.ottla("produce own --subject own --input java.avro")
    desk.client("has_sales", desk.broker.address, desk.registry, "own")
    desk.ottla("produce plain --schema-file null.avro --input null.avro")
    require(desk.ottla("consume plain -n 50 -f %s").stdout in desk.read("null.avro"), "the records are not those of the file")


def a_container_is_never_cut_into_lines(desk):
    expect("Avro container.*--subject", desk.ottla("produce cut", desk.read("null.avro"), code=1).stderr)
    expect("codec xz", desk.ottla("produce cut --documents", desk.read("xz.avro"), code=1).stderr)
    (desk.directory / "text.avsc").write_bytes(desk.read("sale.avsc").replace(b'"string", "bytes"', b'"string"'))
    expect("note is bytes in the file, but string", desk.ottla("produce cut --schema-file text.avsc", desk.read("null.avro"), code=1).stderr)
    expect("does not exist", desk.ottla("consume cut -e", code=1).stderr)
    expect("ends too early", desk.ottla("produce cut --documents", desk.read("null.avro")[:-1], code=1).stderr)


def exports_of_kcat(desk):
    software.need("kcat", "jq")
    text, binary = (desk.run("kcat", "-b", desk.broker.address, "-C", "-e", "-J", "-t", topic).stdout for topic in ("text", "binary"))
    desk.restores("binary", "kcat", binary)
    desk.restores("text", "kcat-array", desk.run("jq", "--slurp", ".", data=text).stdout)
    expect("U\\+FFFD", desk.ottla("produce spoilt --json", desk.run("jq", ".", data=binary).stdout, code=1).stderr)
    expect("--json reads", desk.ottla("produce whole", text, code=1).stderr)


def exports_like_those_of_rpk(desk):
    program = software.go("go-export")()
    text, binary = (desk.run(*program, data=desk.client("print_in_base64", desk.broker.address, topic)).stdout for topic in ("text", "binary"))
    desk.restores("text", "rpk", text, "becomes a tombstone")
    expect("has the character U\\+FFFD", desk.ottla("produce lost --json", binary, code=1).stderr)
    # An rpk that was built with Go before 1.27 escapes the character where it replaces bytes, which makes the loss certain.
    escaped = binary.replace("\ufffd".encode(), rb"\ufffd")
    expect("rpk has replaced bytes", desk.ottla("produce lost --json", escaped, code=1).stderr)


def shown(data):
    return data and base64.b64decode(data).decode(errors="replace")


def console_payload(data, has_raw):
    text = shown(data) or ""
    encoding = "null" if data is None else "binary" if "\ufffd" in text else "text"
    raw = {"rawPayload": data or ""} if has_raw else {}
    return {"payload": text, **raw, "encoding": encoding, "isPayloadNull": data is None, "schemaId": 0, "size": len(base64.b64decode(data or ""))}


def saved_by_web_uis(record):
    """Each UI's form of a record that is given in base64."""
    key, value, partition, offset = shown(record["key"]), shown(record["value"]), record["partition"], record["offset"]
    headers = {it["key"]: shown(it["value"]) for it in record["headers"]}
    seconds = record["timestamp"] / 1000
    time = datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")
    quoted = [{**it, "value": {"payload": json.dumps(shown(it["value"]) or ""), "encoding": "text"}} for it in record["headers"]]
    console = {"partitionID": partition, "offset": offset, "timestamp": record["timestamp"], "compression": "uncompressed", "isTransactional": False, "headers": quoted}
    return {
        "kafka-ui": {"Value": value, "Offset": offset, "Key": key, "Partition": partition, "Headers": headers, "Timestamp": time},
        "akhq": {"partition": partition, "offset": offset, "timestamp": seconds, "keySchemaId": None, "valueSchemaId": None,
                 "headers": [{"key": name, "value": text} for name, text in headers.items()], "key": key, "value": value},
        "kafdrop": {"partition": partition, "offset": offset, "message": "empty" if value is None else value, "key": "empty" if key is None else key,
                    "headers": headers, "timestamp": time, "headersFormatted": "empty"},
        **{name: {**console, **{part: console_payload(record[part], name == "console-raw") for part in ("key", "value")}} for name in ("console", "console-raw")},
    }


def files_like_those_of_web_uis(desk):
    def saved(topic):
        records = [saved_by_web_uis(json.loads(line)) for line in desk.client("print_in_base64", desk.broker.address, topic).splitlines()]
        return {ui: json.dumps([it[ui] for it in records], indent=4, ensure_ascii=False).encode() for ui in records[0]}

    # Only headers that each UI can save.
    for topic in ("text", "binary"):
        records = [{**json.loads(line), "headers": {"a:b": '"ä"'}} for line in desk.ottla(f"consume {topic} -e --json").stdout.splitlines()]
        desk.ottla(f"produce {topic}-shown --json", json.dumps(records).encode())
    text, binary = saved("text-shown"), saved("binary-shown")
    for ui in ("kafka-ui", "akhq", "kafdrop"):
        desk.restores("text-shown", ui, text[ui], "only the text that it shows")
        expect("U\\+FFFD", str(post(desk.page, "upload", name=ui, data=base64.b64encode(binary[ui]), format="records", check="true")))
    desk.restores("text-shown", "console", text["console"])
    # Some of these bytes look like schema ids, and the file does not say which topic they are from.
    desk.restores("binary-shown", "console-raw", binary["console-raw"], flags="--raw key,value")
    expect("Include raw data", desk.ottla("produce console --json", binary["console"], code=1).stderr)
    newest_first = json.dumps(json.loads(text["console"])[::-1]).encode()
    expect("newest records first", desk.ottla("produce reversed --json", newest_first, code=1).stderr)
    desk.ottla("produce reversed --json --allow reversed", newest_first)
    expect("newest records first", str(post(desk.page, "upload", name="reversed", data=base64.b64encode(newest_first), format="records", check="true")))


def a_seed_encodes_what_a_web_ui_decoded(desk):
    records = [{"Value": '{"n": 1}', "Offset": 3, "Partition": 0},
               {"partitionID": 0, "offset": 4, "value": {"payload": {"n": 2}, "encoding": "avro", "schemaId": 7}}]
    schema = {"type": "record", "name": "N", "fields": [{"name": "n", "type": "int"}]}
    seed = desk.directory / "seed"
    for name, text in {"topics.txt": "saved", "records/saved.json": json.dumps(records), "schemas/saved-value.avsc": json.dumps(schema)}.items():
        (seed / name).parent.mkdir(parents=True, exist_ok=True)
        (seed / name).write_text(text)
    settings = [f"ottla.seed.dir={seed}", f"ottla.schema.registry.listener=127.0.0.1:{free_ports(1)[0]}"]
    with Broker(desk.directory / "seeded", settings=settings).format().start() as broker:
        stored = desk.client("print_in_base64", broker.address, "saved").splitlines()
        require([shown(json.loads(line)["value"]) for line in stored] == ["\0\0\0\0\1\2", "\0\0\0\0\1\4"], str(stored))
        expect("saved.json.*has decoded the record", broker.log.read_text())


def files_of_powershell(desk):
    desk.ottla("consume binary -e --json --output ours.jsonl")
    script = """Get-Content ours.jsonl | Out-File -Encoding bigendianunicode lines.jsonl
        $all = Get-Content ours.jsonl | ConvertFrom-Json
        $all | ForEach-Object { $_.timestamp = [DateTimeOffset]::FromUnixTimeMilliseconds($_.timestamp).ToOffset('02:00') }
        $all | ConvertTo-Json -Depth 9 | Out-File -Encoding unicode array.json"""
    programs = software.conda("powershell=7.6")
    variables = ["POWERSHELL_TELEMETRY_OPTOUT=1", "POWERSHELL_UPDATECHECK=Off", f"DOTNET_ROOT={programs.parent}/lib/dotnet"]
    desk.run("env", *variables, programs / "pwsh", "-NoProfile", "-Command", script)
    for name in ("ours.jsonl", "lines.jsonl", "array.json"):
        desk.restores("binary", name, desk.read(name))


def peak_bytes(pid):
    return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) << 10


def large_records_take_little_memory(desk):
    software.need_linux("/proc")
    desk.ottla("topics create large")
    schemas = {"avro": '{"type": "map", "values": {"type": "array", "items": {"type": "map", "values": "double"}}}', "json": "{}",
               "protobuf": 'syntax = "proto3"; message M { repeated M list = 1; double a = 2; }'}
    for kind, text in schemas.items():
        desk.ottla(f"schemas register {kind} - --type {kind}", text.encode())
    record = '{"value":{"list":[' + ",".join(['{"a":1}'] * 600_000) + "]}}"
    for subject in ["", *schemas]:
        # A used process would reuse what it has freed.
        desk.broker.stop()
        pid = desk.broker.start().process.pid
        desk.ottla("schemas list")
        before = peak_bytes(pid)
        # Without escapes, so that it fits into a form.
        form = f"name=large&record={record}" + f"&subject={subject}" * bool(subject)
        response = desk.run("curl", "-sS", "-H", "ottla-view: 1", "--data-binary", "@-", f"{desk.page}/api/produce", data=form.encode())
        expect("Nothing was written: the record takes", response.stdout.decode())
        by_page = peak_bytes(pid) - before
        command = [desk.broker.binary, "produce", "large", "--json", *["--subject", subject] * bool(subject)]
        with subprocess.Popen(command, env=desk.environment, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            expect("Writing to", process.stderr.readline())
            before = peak_bytes(process.pid)
            print(record, file=process.stdin, flush=True)
            expect("max.request.size", process.stderr.readline())
            by_command = peak_bytes(process.pid) - before
        factors = [round(one / len(record), 1) for one in (by_page, by_command)]
        print(f"      {subject or 'no schema'}: {factors[0]} times the input in the broker, {factors[1]} in the command")
        require(max(factors) <= MAX_MEMORY_FACTOR, f"more than {MAX_MEMORY_FACTOR} times")


STEPS = [large_records_take_little_memory, avros_json_keeps_its_prices, containers_are_encoded_with_a_subject, a_container_has_its_own_schema,
         a_container_is_never_cut_into_lines, exports_of_kcat, exports_like_those_of_rpk, files_like_those_of_web_uis, a_seed_encodes_what_a_web_ui_decoded,
         files_of_powershell]


def options(parser):
    add_option.step(parser)


def run(arguments):
    software.need("curl")
    with tempfile.TemporaryDirectory(prefix="ottla-record-files-") as directory:
        desk = Desk(directory)
        with desk.broker.start():
            desk.client("write_files")
            desk.run(*software.java("AvroFiles.java", *JAVA)(), "null.avro", "java.json", "java.avro")
            desk.ottla("schemas register sale sale.avsc")
            for topic in ("text", "binary"):
                desk.ottla(f"topics create {topic} --partitions 3")
            desk.client("write_samples", desk.broker.address)
            return run_steps(select_steps(STEPS, arguments.step), desk)
