"""Uses Ottla in a terminal: the help, the banner and the short log, exit codes, and names with control characters.

Pipes, properties files and Kafka's spelling of a command must keep what scripts rely on."""

import argparse
import json
import re
import socket
import subprocess
import tempfile
import urllib.request
from contextlib import closing
from pathlib import Path

from rig import add_option, software, wire
from rig.broker import Broker, free_ports
from rig.steps import expect, refute, run_steps, select_steps
from rig.terminal import TIMEOUT, Terminal, local_broker
from rig.values import same

KAFKAS_LINE = "Kafka Server started"
SASL_HANDSHAKE = 17


def the_help_begins_with_daily_commands_and_lacks_none(binary: Path) -> None:
    text = Terminal(binary, "--help").wait()
    expect(r"Examples:\n(  .*ottla.*\n){3}\nEveryday commands:\n  produce .*\n  consume .*\n  copy .*\n  topics ", text)
    refute(r".{101}|\x1b", text)
    expect(r"\x1b\[", Terminal(binary, "--help", TERM="xterm").wait())
    refute(r"\x1b", Terminal(binary, "--help", TERM="xterm", NO_COLOR="1").wait() + software.sh([binary, "--help"], env={"TERM": "xterm"}))
    commands = re.findall(r'needs_command".* -a "([\w-]+)"', software.sh([binary, "completions", "fish"]))
    listed = re.findall(r"(?m)^  (\w\S*)", text.partition("Everyday")[2]) + software.sh([binary, "help"]).partition("Kafka's tools:")[2].split()
    same(sorted(listed), sorted(commands))


def each_verb_has_a_short_help_of_its_own(binary: Path) -> None:
    text = software.sh([binary, "topics", "create", "--help"])
    expect(r"(?s)-p, --partitions.*-r, --replication-factor.*Examples:\n  ottla topics create ", text)
    refute("--delete|--describe", text)
    for tool in "topics", "groups", "consumer-groups", "share-groups", "streams-groups":
        text = software.sh([binary, tool, "-h"])
        expect(r"Commands:\n  list ", text)
        for verb in re.findall(r"(?m)^  (\w\S*)", text.partition("Commands:")[2].partition("  help")[0]):
            refute(r".{111}", software.sh([binary, tool, verb, "--help"]))
        done = subprocess.run([f"kafka-{tool}.sh", "--help"], executable=binary, capture_output=True, text=True, check=False)
        same([done.returncode, done.stdout], [1, ""])
        expect(r"\A.+\nUsage: kafka-", done.stderr)


def records_are_decoded_and_poison_records_marked(binary: Path) -> None:
    (port,) = free_ports(1)
    with local_broker(binary, f"ottla.schema.registry.listener=127.0.0.1:{port}") as broker:
        broker.run("schemas register avro-value - --type avro", '{"type":"record","name":"P","fields":[{"name":"name","type":"string"}]}')
        broker.run("produce avro --json --raw value", '{"value": {"base64": "AAAAAAEGQm9i"}}\n{"value": {"base64": "AAAAAGMGQm9i"}}\n{"value": "text"}\n')
        for options in "", "--decode":
            expect(r'\A{"name":"Bob"}\n\[not decoded\] \\x00\S+Bob\n\[not decoded\] text\n2 records could not be decoded[^\n]* offset 1 of avro-0 [^\n]*\n\Z',
                   broker.show(f"consume avro -e {options}"))
        for options in "--json", "--format %s":
            refute("name|not decoded", broker.show(f"consume avro -e {options}"))
        piped = broker.run("consume avro -n 1")
        same([piped.stdout, piped.stderr], ["\0\0\0\0\1\6Bob\n", ""])
        broker.run("produce plain", "text")
        same(broker.show("consume plain -e"), "text\n")
    with local_broker(binary) as broker:
        broker.run("produce avro --json", '{"value": {"base64": "AAAAAAEGQm9i"}}\n')
        expect(r"\A\[not decoded\] \\x00\S+Bob\n1 record could not be decoded[^\n]*has no schema registry", broker.show("consume avro -e"))


def a_cluster_has_the_banner(binary: Path) -> None:
    with closing(Terminal(binary, "cluster", "--temporary", "--port=0", "--nodes=2")) as terminal:
        found = terminal.see(r"\A(?:node .*\n){2}Press Ctrl-C.*\nAll nodes are ready.\n\nOttla \S+ is ready\n\n"
                             r"  Kafka +\S+,\S+\n  Web UI +(.*)\n  Data +(.*)\n  Try +(.*)\n")
        software.sh(["sh", "-c", found[3]])
        expect(KAFKAS_LINE, Path(found[2], "node-1.log").read_text())
        with urllib.request.urlopen(found[1], timeout=TIMEOUT) as page:
            same(page.status, 200)


def a_banner_and_then_only_news(binary: Path) -> None:
    with local_broker(binary) as broker:
        terminal = broker.terminal
        command = terminal.see(r"\AOttla \S+ is ready\n\n  Kafka .*\n  Web UI .*\n  Data +/.*\n  Try +(.*)\n\nPress Ctrl-C.*\n\Z")[1]
        software.sh(["sh", "-c", command])
        news = [("topics alter greetings -p 3", "now has 3 partitions"), ("consume greetings -e -g readers", "is empty"),
                ("consume greetings -e -g modern -X group.protocol=consumer", "has left"), ("topics delete greetings", "Deleted")]
        for command, line in news:
            broker.run(command)
            terminal.see(line)
        expect(r'full log.\n\S+ Created topic "greetings" with 1 partition\n.*now has.*\n.*Stabilized group "readers".*\n.*is empty.*\n'
               r'.*assignment; partitions: 3,.*\n.*has left\n.*Deleted topic "greetings"\n\Z', terminal.text())
        broker.run("topics create prices -c cleanup.policy=compact")
        broker.run("verifiable-producer --topic prices --max-messages 1")
        terminal.see("Refused: Produce")
        with closing(wire.Connection(broker.address)) as connection:
            connection.call(wire.frame(SASL_HANDSHAKE, 1, wire.text("PLAIN")))
        terminal.see("Hint: .*tries to log in with SASL")


def warnings_and_errors_are_shown(binary: Path) -> None:
    client, controller = free_ports(2)
    start = [binary, "--temporary", f"--override=listeners=PLAINTEXT://:{client},CONTROLLER://127.0.0.1:{controller}", "--override=ottla.http.listener="]
    with closing(Terminal("env", "KAFKA_NO_SUCH\x1b[2J_KEY=1", *start)) as terminal:
        terminal.see(r"(?s)Warning: .*no\.such.*is ready.*\nWarning: Other hosts can connect[^\n]{,48}\n +Run with --verbose")
        refute(r"\x1b", terminal.text())
        same(terminal.text().count("Other hosts"), 1)
        expect("Error: The broker failed to start", Terminal(*start).wait())


def scripts_get_the_whole_log(binary: Path) -> None:
    start = [binary, "--temporary", "--port=0"]
    with tempfile.TemporaryDirectory() as directory:
        file = Broker(directory, binary=binary).format().properties
        for command, variables in [([*start, "--verbose"], {}), ([*start, "--json"], {}), ([binary, file], {}), (start, {"RUST_LOG": "info"}),
                                   (start, {"OTTLA_LOG_FORMAT": "json"})]:
            with closing(Terminal(*command, **variables)) as terminal:
                terminal.see(KAFKAS_LINE)
    with subprocess.Popen(start, stdout=subprocess.PIPE, text=True, env={}) as process:
        line = next(line for line in process.stdout if KAFKAS_LINE in line or "is ready" in line)
        process.terminate()
    expect(KAFKAS_LINE, line)


def commands_that_succeed_are_not_accused(binary: Path) -> None:
    with local_broker(binary, "ottla.faults.enable=true", "share.coordinator.state.topic.num.partitions=1") as broker:
        for command in ["produce t", "faults lose-response Produce --times 1", "produce t", "consume t -e", "consume t -e -g g", "groups describe g",
                        "groups list", "groups reset-offsets new --create --topic t --to-earliest --execute", "groups delete g",
                        "share-groups reset-offsets queue --create --topic t --to-earliest --execute", "topics create other", "topics describe other",
                        "topics create other --if-not-exists", "topics delete other", "topics delete other --if-exists", "console-producer --topic lines",
                        "configs --alter --topic t --add-config retention.ms=9000000", "get-offsets --topic t", "report", "wait records t 2"]:
            broker.run(command, "record")
        same(broker.run("hints").stdout, "There are no hints and no refused requests.\n")


def the_control_address_outlives_the_first_node(binary: Path) -> None:
    with closing(Terminal(binary, "cluster", "--temporary", "--port=0", "--json", "--override=ottla.faults.enable=true")) as terminal:
        cluster = json.loads(terminal.see(r"\{.*\n")[0])
        control = f"http://{cluster['control']}"
        for node in cluster["nodes"]:
            with closing(wire.Connection(node["address"])) as connection:
                connection.call(wire.produce(f"missing-{node['id']}", {0: wire.batch([b"record"])}))
        software.sh([binary, "faults", "kill-node", "1", "--url", control])
        expect(r"missing-2.*\n.*missing-3", software.sh([binary, "hints", "--url", control]))
        with urllib.request.urlopen(control, timeout=TIMEOUT) as page:
            same(page.url, f"http://{cluster['nodes'][1]['http']}/")


def errors_fail_except_in_kafkas_spelling(binary: Path) -> None:
    with local_broker(binary) as broker, tempfile.NamedTemporaryFile("w") as file:
        print("not an offset", file=file, flush=True)
        broker.run("produce t", "record")
        for tool in "consumer-groups", "share-groups":
            for action, more in [("describe", ""), ("delete", ""), ("reset-offsets", f"--from-file {file.name} --execute"),
                                 ("reset-offsets", "--topic none --to-earliest --execute")]:
                done = broker.run(f"{tool} {action} missing {more}", code=1)
                same(done.stdout, "")
                expect("^Error: ", done.stderr)
                expect("Error: ", broker.run(f"{tool} --{action} --group missing {more}").stdout)
        for command in "groups describe missing", "streams-groups describe missing", "streams-groups delete missing", "topics describe missing":
            expect("missing", broker.run(command, code=1).stderr)
        expect("has no offsets", broker.run("groups reset-offsets g --create --all-topics --to-latest --execute", code=1).stderr)
        broker.run("groups reset-offsets g --create --topic t --to-latest --execute")
        broker.run("groups delete-offsets g --topic none", code=1)
        broker.run("groups delete-offsets g --topic t")


def short_options_work_and_errors_name_the_mistake(binary: Path) -> None:
    with local_broker(binary) as broker:
        for name, flags in [("a", "-p 3 -r 1 -c retention.ms=5"), ("b", "-p3 -r=1 --config retention.ms=5")]:
            broker.run(f"topics create {name} {flags}")
            expect("PartitionCount: 3.*retention.ms=5", broker.run(f"topics describe {name}").stdout)
        for more, error in [("-x 3", "argument '-x'"), ("--replicas 3", "argument '--replicas'"), ("3", "argument '3'"), ("-p x", "partitions")]:
            expect(error, broker.run(f"topics create t {more}", code=2).stderr)
        expect("(?s)<GROUP>.*--help", broker.run("groups describe", code=2).stderr)
        same(broker.run("topics list").stdout, "a\nb\n")


def lists_are_tables_on_a_terminal(binary: Path) -> None:
    with local_broker(binary, "share.coordinator.state.topic.num.partitions=1") as broker:
        expect("No topics", broker.show("topics list"))
        expect("No groups", broker.show("groups list"))
        broker.run("topics create orders -p 2 -c retention.ms=9000000")
        broker.run("produce orders -p 0", "a\nb\nc\n")
        broker.run("produce orders -p 1", "d\ne\n")
        broker.run("delete-records --offset-json-file /dev/stdin", '{"partitions": [{"topic": "orders", "partition": 0, "offset": 1}]}')
        broker.run("groups reset-offsets billing --create --topic orders --to-offset 1 --execute")
        broker.run("share-groups reset-offsets workers --create --topic orders --to-earliest --execute")
        directories = json.loads(broker.run("log-dirs --describe --topic-list orders").stdout.splitlines()[-1])
        size = sum(replica["size"] for replica in directories["brokers"][0]["logDirs"][0]["partitions"])
        same(broker.show("topics list"), f"TOPIC   PARTITIONS  REPLICAS  OFFSETS  SIZE\norders  2           1         4        {size} B\n")
        for command in "topics list --include-internal", "topics list --topic __.* --include-internal", "topics describe __consumer_offsets", "topics --list":
            expect("__consumer_offsets", broker.show(command))
        expect("__consumer_offsets", broker.show("topics describe --at-min-isr-partitions"))
        expect(r"\A__consumer_offsets\n(.*\n)?orders\n\Z", broker.run("topics list").stdout)
        expect(r"(?s)\ATopic +orders\n.*\nOffsets +4\n.* retention.ms=9000000\n.*\nPARTITION +LEADER +REPLICAS +ISR +START-OFFSET +END-OFFSET +OFFSETS +SIZE\n"
               r"0 +1 +1 +1 +1 +3 +2 +\d+ B\n1 +1 +1 +1 +0 +2 +2 +\d+ B\n\Z", broker.show("topics describe"))
        same(broker.show("groups list"), "GROUP    TYPE     STATE  LAG\nbilling  Classic  Empty  3\nworkers  Share    Empty  4\n")
        same(broker.show("groups list --state stable"), "No groups found.\n")
        same(broker.show("topics --describe --topic orders"), broker.run("topics describe orders").stdout)
        same(broker.show("topics delete orders"), "Deleted topic orders.\n")


def lists_do_without_leaders_that_cannot_be_reached(binary: Path) -> None:
    with local_broker(binary) as broker, socket.socket() as closed:
        broker.run("produce orders", "record")
        closed.bind(("127.0.0.1", 0))
        port = broker.address.rpartition(":")[2]
        # Only the bootstrap address works, as through a tunnel.
        tunnel = f"-b tunnel:1 --map-address tunnel:1=127.0.0.1:{port} --map-address {broker.address}=127.0.0.1:{closed.getsockname()[1]}"
        expect(r"(?s)Error: The offsets and sizes are unknown.*\norders +1 +1 +- +-\n\Z", broker.show(f"topics list {tunnel}"))


def each_tool_has_a_description_on_a_terminal(binary: Path) -> None:
    text = Terminal(binary, "tools").wait()
    same(re.findall(r"(?m)^(\S+)  +\w+,? .+$", text), software.sh([binary, "tools"]).split())
    refute(r".{81}", text)


def emptying_keeps_the_topic_and_names_what_refuses(binary: Path) -> None:
    keyed = "".join(f"{number}:old\n" for number in range(30))
    with local_broker(binary) as broker:
        for name, flags in [("a.b", "-p 3 -c retention.ms=9000000"), ("a-b", "-p 2"), ("a-compact", "-c cleanup.policy=compact")]:
            broker.run(f"topics create {name} {flags}")
            broker.run(f"produce {name} -K :", keyed)
        broker.run("consume a-b -e -g readers")
        same(broker.run("topics empty a.b").stdout, "Emptied topic a.b.\n")
        broker.run("produce a.b", "new")
        same(broker.run("consume a.b -e").stdout, "new\n")
        same(broker.run("consume a-b -e").stdout, "old\n" * 30)
        expect("PartitionCount: 3.*retention.ms=9000000", broker.run("topics describe a.b").stdout)
        expect("cleanup.policy does not include delete", broker.run("topics empty a-compact", code=1).stderr)
        expect("'missing' does not exist", broker.run("topics empty missing", code=1).stderr)
        same(broker.run("topics empty missing --if-exists").stdout, "")
        expect("<TOPIC>", broker.run("topics empty", code=2).stderr)
        done = broker.run("topics empty --topic .*", code=1)
        same(done.stdout, "Emptied topic a-b.\nEmptied topic a.b.\n")
        expect("a-compact-0 was not emptied", done.stderr)
        refute("__consumer_offsets", done.stderr)
        expect("__consumer_offsets-0 .*internal topic", broker.run("topics empty __consumer_offsets", code=1).stderr)
        same(broker.run("consume a.b a-b a-compact -e").stdout, "old\n" * 30)


def a_word_acts_only_on_the_topic_that_it_names(binary: Path) -> None:
    with local_broker(binary) as broker:
        broker.run("produce ab", "kept")
        for action in "empty", "delete", "describe", "alter -p 2":
            for name in "a b", r"ab\E|c\Q", "", "a.":
                error = broker.run(f"topics {action} '{name}'", code=1).stderr
                expect(re.escape(f"Topic '{name}' does not exist"), error)
        # These read like a filter for empty topics.
        for words, code in ("list", 2), ("describe", 2), ("", 1):
            expect("empty", broker.run(f"topics {words} --empty --topic ab", code=code).stderr)
        same(broker.run("consume ab -e").stdout, "kept\n")


def a_copy_fits_its_new_topic_and_says_how(binary: Path) -> None:
    old = '{"key": "k", "value": "v", "partition": 4, "timestamp": 1600000000000}\n' * 2
    with local_broker(binary) as broker:
        told = broker.run("produce copy --json", old).stderr
        expect(r"\AWriting to copy at .*\nCreated.*\nGave copy 5 partitions .*\nSet retention.ms=-1 .*\n\Z", told)
        expect("PartitionCount: 5.*retention.ms=-1", broker.run("topics describe copy").stdout)
        same(broker.run("consume copy -e").stdout, "v\nv\n")
        broker.run("topics create existing")
        for problem in "is older than", "has no partition 4":
            refusal = broker.run("produce existing --json", old, code=1).stderr
            expect(problem, refusal)
            broker.run(refusal.split("`")[1].removeprefix("ottla "))
        expect(r"\AWriting to .*\n\Z", broker.run("produce existing --json", old).stderr)


def names_cannot_control_the_terminal(binary: Path) -> None:
    name = "odd\x1b[2J\x9b\u202e\u2028\nforged"
    unsafe = "[\x1b\x9b\u202e\u2028]"
    with local_broker(binary, "ottla.faults.enable=true") as broker:
        broker.run("produce t", "record")
        with closing(Terminal(binary, "consume", "t", "-g", name, "-X", f"client.id={name}", **broker.variables)) as consumer:
            consumer.see("record")
            for command in ["groups list", "groups --list", "consumer-groups --list --state", "groups describe --all-groups", "groups list --json",
                            "consumer-groups --describe --all-groups --members", "faults requests", "report"]:
                text = broker.show(command)
                expect("odd", text)
                refute(f"{unsafe}|\nforged", text)
        broker.run(f"configs --alter --client '{name}' --add-config producer_byte_rate=5000")
        for text in broker.show("configs --describe --entity-type clients"), broker.run("groups list").stdout, broker.terminal.text():
            expect("odd", text)
            refute(unsafe, text)
        same(broker.run("consumer-groups --list").stdout, f"{name}\n")


STEPS = [the_help_begins_with_daily_commands_and_lacks_none, a_banner_and_then_only_news, warnings_and_errors_are_shown, scripts_get_the_whole_log,
         commands_that_succeed_are_not_accused, errors_fail_except_in_kafkas_spelling, short_options_work_and_errors_name_the_mistake,
         names_cannot_control_the_terminal, the_control_address_outlives_the_first_node, a_copy_fits_its_new_topic_and_says_how,
         each_verb_has_a_short_help_of_its_own, a_cluster_has_the_banner, emptying_keeps_the_topic_and_names_what_refuses,
         a_word_acts_only_on_the_topic_that_it_names, lists_are_tables_on_a_terminal, lists_do_without_leaders_that_cannot_be_reached,
         each_tool_has_a_description_on_a_terminal, records_are_decoded_and_poison_records_marked]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser, "--scenario")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    return run_steps(select_steps(STEPS, arguments.step), software.ottla())
