"""Ottla's console producer and consumers lose nothing and do not hang.

They meet records that are refused, partitions that have no leader, and a cooperative group with Kafka's consumer. The share consumer acknowledges
only what it has printed. The check also covers the settings of `ottla cluster`, and the lag in the web UI while a partition is offline."""

import contextlib
import json
import os
import pty
import re
import select
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from rig import add_option, software
from rig.broker import free_ports
from rig.cluster import Cluster
from rig.steps import expect, isolated, run_steps, total, until
from rig.values import same

SETTINGS = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3", "broker.session.timeout.ms=6000",
            "share.coordinator.state.topic.num.partitions=3"]
ROUND_ROBIN = "--command-property partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"
COOPERATIVE = "--command-property partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor"
AS_FIRST_PROCESS = ["unshare", "--map-root-user", "--pid", "--kill-child"]
# Far above what the steps need, and below the timeouts that they must not wait for.
PROMPT_SECONDS = 25


def numbers(start, end):
    return [str(number) for number in range(start, end)]


class Tools:
    """Ottla's tools on three nodes."""

    def __init__(self, cluster, binary, http):
        self.cluster, self.binary, self.http, self.directory = cluster, binary, http, cluster.nodes[0].directory

    def command(self, line):
        tool, *arguments = line.split()
        # The node that the steps stop comes first.
        return [self.binary, tool, "--bootstrap-server", ",".join(node.address for node in reversed(self.cluster.nodes)), *arguments]

    def run(self, line, lines=(), code=0):
        done = subprocess.run(self.command(line), input="".join(f"{each}\n" for each in lines), capture_output=True, text=True,
                              timeout=PROMPT_SECONDS, check=False)
        same(done.returncode, code, f"exit code of {line} ({done.stderr[-500:]})")
        return done

    def read(self, topic, count, flags=""):
        return self.run(f"console-consumer --topic {topic} --from-beginning --max-messages {count} {flags}").stdout.split()

    def count(self, topic):
        return sum(int(line.split(":")[2]) for line in self.run(f"get-offsets --topic {topic}").stdout.split())

    @contextlib.contextmanager
    def started(self, command, name):
        """A process, and a function that returns what it has printed."""
        with open(self.directory / name, "wb") as out:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=subprocess.DEVNULL, text=True)
        try:
            yield process, lambda: (self.directory / name).read_text().split()
        finally:
            process.kill()
            process.wait()

    @contextlib.contextmanager
    def piped(self, command):
        """A process that waits while its output is not read."""
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    @contextlib.contextmanager
    def third_node_down(self, topic):
        self.cluster.nodes[2].kill()
        try:
            until("a partition without a leader", lambda: "Leader: none" in self.run(f"topics --describe --topic {topic}").stdout)
            yield
        finally:
            self.cluster.nodes[2].start()


def batches_are_split_to_fit_the_topic(tools):
    for limit in (20000, 1000):
        tools.run(f"topics --create --topic small-{limit} --config max.message.bytes={limit}")
        same(tools.run(f"console-producer --topic small-{limit}", numbers(1, 20001)).stderr, "", "errors")
        same(tools.count(f"small-{limit}"), 20000, "records")
        same(tools.read(f"small-{limit}", 20000), numbers(1, 20001), "lines")


def a_refused_line_leaves_its_neighbours(tools):
    tools.run("topics --create --topic refusing --config max.message.bytes=1000 --config cleanup.policy=compact")
    lines = ["k\t1", "k\t" + "x" * 2000, "k\t2", "no key", "k\t3", "k\t" + "x" * 3_000_000, "k\t4"]
    errors = tools.run("console-producer --topic refusing --reader-property parse.key=true --reader-property ignore.error=true", lines).stderr
    same(sorted(re.findall(r"message of line (\d+)", errors)), ["2", "4", "6"], "lines with errors")
    same(tools.read("refusing", 4), numbers(1, 5), "lines")


def idle_leaders_do_not_hold_up_a_busy_one(tools):
    tools.run("topics --create --topic skewed --replica-assignment 1,2,3")
    tools.run("console-producer --topic skewed --reader-property parse.key=true", ["k\t" + "x" * 10_000] * 500)
    same(len(tools.read("skewed", 500, "--command-property fetch.max.wait.ms=100000")), 500, "lines")


def slow_lines_are_spread_over_the_partitions(tools):
    tools.run("topics --create --topic spread --partitions 3")
    tools.run("console-producer --topic spread --sync --batch-size 1000", ["x" * 100] * 60)
    same(re.findall(r"(?m)^.*:0$", tools.run("get-offsets --topic spread").stdout), [], "empty partitions")


def a_slow_reader_gets_each_line_once(tools):
    lines = [number.zfill(99) for number in numbers(0, 9000)]
    tools.run("topics --create --topic slow")
    tools.run("console-producer --topic slow", lines)
    tools.read("slow", 1, "--group slow")
    # The lines of one response take longer than the session.
    command = tools.command("console-consumer --topic slow --group slow --max-messages 9000 --command-property session.timeout.ms=6000")
    with tools.piped(command) as consumer:
        for line in lines[1:]:
            same(consumer.stdout.readline().strip(), line, "line")
            time.sleep(0.001)
        tools.run("console-producer --topic slow", ["last"])
        same(consumer.stdout.read().split(), ["last"], "the rest")


def a_signal_does_not_wait_for_a_whole_response_or_input(tools):
    tools.run("topics --create --topic stopping")
    tools.run("console-producer --topic stopping", ["x" * 99] * 9000)
    with tools.piped(tools.command("console-consumer --topic stopping --group stopping --from-beginning")) as consumer:
        consumer.stdout.readline()
        consumer.terminate()
        printed = 1 + len(consumer.stdout.readlines())
        same((consumer.wait(PROMPT_SECONDS), printed < 4000), (0, True), "exit code, and whether it stopped early")
    expect(rf"stopping +0 +{printed} ", tools.run("consumer-groups --describe --group stopping").stdout)
    with tools.piped(tools.command("console-producer --topic stopping --sync")) as producer:
        print("\n" * 60_000, file=producer.stdin, flush=True)
        until("the first lines", lambda: tools.count("stopping") > 9000)
        producer.terminate()
        same((producer.wait(PROMPT_SECONDS), tools.count("stopping") < 60_000), (-signal.SIGTERM, True), "exit code, and whether it stopped early")


def the_first_process_of_a_container_ends_without_a_crash(tools):
    tools.run("topics --create --topic first")
    with tools.piped([*AS_FIRST_PROCESS, *tools.command("console-producer --topic first")]) as parent:
        print("line", file=parent.stdin, flush=True)
        until("the line", lambda: tools.count("first") == 1)
        os.kill(int(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text()), signal.SIGINT)
        same(parent.wait(PROMPT_SECONDS), 128 + signal.SIGINT, "exit code")


def a_partition_without_a_leader_holds_up_nothing(tools):
    tools.run("topics --create --topic offline --replica-assignment 1,2,3")
    tools.run(f"console-producer --topic offline {ROUND_ROBIN}", numbers(0, 6))
    tools.read("offline", 6, "--group lagging")
    tools.run(f"console-producer --topic offline {ROUND_ROBIN}", numbers(6, 9))
    with tools.third_node_down("offline"):
        expect(r"offline +2 +2 +- +- ", tools.run("consumer-groups --describe --group lagging").stdout)
        request = urllib.request.Request(f"http://127.0.0.1:{tools.http}/api/groups?filter=lagging", headers={"ottla-view": "1"})
        with urllib.request.urlopen(request, timeout=PROMPT_SECONDS) as response:
            same([(group["lag"], group["unknown"]) for group in json.load(response)["groups"]], [(2, 1)], "lag and unknown partitions")
        expect("Skip getting offsets for topic-partition offline-2", tools.run("get-offsets --topic offline").stderr)
        tools.run("console-producer --topic offline", numbers(9, 5000))
        same(len(tools.read("offline", -1, "--timeout-ms 4000")), 4997, "lines")
        keyed = "console-producer --topic offline --reader-property parse.key=true"
        lines = [f"{key}\tkeyed" for key in range(30)]
        expect("were not acknowledged", tools.run(f"{keyed} --command-property delivery.timeout.ms=3000", lines, code=1).stderr)
        with (tools.started(tools.command("console-consumer --topic offline --group stopped --from-beginning"), "stopped") as (consumer, printed),
              tools.started(tools.command(keyed), "producer") as (producer, _)):
            producer.stdin.write("".join(f"{key}\tlast\n" for key in range(30)))
            producer.stdin.close()
            until("the last lines", lambda: "last" in printed())
            for process, code in ((consumer, 0), (producer, -signal.SIGTERM)):
                process.terminate()
                same(process.wait(PROMPT_SECONDS), code, "exit code")


def a_leader_that_returns_gets_and_gives_all_records(tools):
    tools.run("topics --create --topic returning --replica-assignment 1,3")
    tools.run("topics --create --topic measured --replica-assignment 3")
    measure = tools.command("producer-perf-test --topic measured --num-records 500 --record-size 10 --throughput 100")
    with (tools.started(tools.command("console-consumer --topic returning --from-beginning"), "returning") as (_, printed),
          tools.started(tools.command("console-producer --topic returning --reader-property parse.key=true"), "producer") as (producer, _),
          tools.started(measure, "measured") as (measuring, _)):
        def write(start, end):
            print(*(f"{number}\t{number}" for number in numbers(start, end)), sep="\n", file=producer.stdin, flush=True)

        write(0, 100)
        until("the first lines", lambda: len(printed()) == 100)
        with tools.third_node_down("returning"):
            write(100, 200)
            until("the lines of the other partition", lambda: len(printed()) > 100)
        producer.stdin.close()
        same((producer.wait(60), measuring.wait(60)), (0, 0), "exit codes")
        until("all lines", lambda: len(printed()) >= 200)
        same(sorted(printed(), key=int), numbers(0, 200), "lines")
        same(tools.count("measured"), 500, "records")


def a_cooperative_group_is_shared_with_kafkas_consumer(tools):
    for first in ("ottla", "kafka"):
        topic = f"led-by-{first}"
        tools.run(f"topics --create --topic {topic} --partitions 4")
        ours = tools.command(f"console-consumer --topic {topic} --group {topic} --from-beginning --command-property heartbeat.interval.ms=300")
        commands = {"ottla": ours, "kafka": software.kafka_command("org.apache.kafka.tools.consumer.ConsoleConsumer", *ours[2:], *COOPERATIVE.split())}

        def has(shares, topic=topic):
            return re.findall(r"(?m) (\d+) *$", tools.run(f"consumer-groups --describe --members --group {topic}").stdout) == shares

        with tools.started(commands.pop(first), "first") as (_, one):
            until("one member", lambda: has(["4"]), 120)
            with tools.started(*commands.values(), "second") as (_, other):
                until("two members", lambda: has(["2", "2"]), 120)
                tools.run(f"console-producer --topic {topic} {ROUND_ROBIN}", numbers(0, 100))
                until("all lines", lambda one=one, other=other: (len(one()), len(other())) == (50, 50))
                same(sorted(one() + other(), key=int), numbers(0, 100), "lines")


def a_share_consumer_acknowledges_only_what_it_has_printed(tools):
    """The first is stopped by a signal, the second by its reader. The partitions have three leaders."""
    lines = [f"{number:099}" for number in range(9000)]
    read = "console-share-consumer --topic jobs --group workers"
    tools.run("topics --create --topic jobs --partitions 3")
    tools.run("share-groups --reset-offsets --group workers --topic jobs --to-earliest --execute")
    tools.run(f"console-producer --topic jobs {ROUND_ROBIN}", lines)
    with tools.piped(tools.command(read)) as consumer:
        printed = [consumer.stdout.readline().strip()]
        consumer.send_signal(signal.SIGINT)
        printed += consumer.stdout.read().split()
        same((consumer.wait(PROMPT_SECONDS), len(printed) < 4000), (0, True), "exit code, and whether it stopped early")
    expect("workers +Empty", tools.run("share-groups --list --state").stdout)
    with tools.piped(tools.command(read)) as consumer:
        consumer.stdout.close()
        same(consumer.wait(PROMPT_SECONDS), 0, "exit code without a reader")
    printed += tools.run(f"{read} --max-messages {len(lines) - len(printed)}").stdout.split()
    same(sorted(printed), lines, "lines")
    same(re.findall(r"(?m)^workers .* (\S+)$", tools.run("share-groups --describe --group workers").stdout), ["0"] * 3, "lags")


def a_consumer_group_is_shared_with_kafkas_consumer(tools):
    tools.run("topics --create --topic newer --partitions 4")
    ours = tools.command("console-consumer --topic newer --group newer --from-beginning --command-property group.protocol=consumer")

    def has(shares):
        return re.findall(r"(?m) (\d+) *$", tools.run("consumer-groups --describe --members --group newer").stdout) == shares

    with tools.started(ours, "first") as (_, one):
        tools.run(f"console-producer --topic newer {ROUND_ROBIN}", numbers(0, 100))
        until("the first lines", lambda: len(one()) == 100)
        with tools.started(software.kafka_command("org.apache.kafka.tools.consumer.ConsoleConsumer", *ours[2:]), "second") as (_, other):
            until("two members", lambda: has(["2", "2"]), 120)
            tools.run(f"console-producer --topic newer {ROUND_ROBIN}", numbers(100, 200))
            until("all lines", lambda: (len(one()), len(other())) == (150, 50))
            same(sorted(one() + other(), key=int), numbers(0, 200), "lines")


def a_terminal_gets_progress_and_no_control_characters(tools: Tools) -> None:
    def shown(line: str, wanted: bytes, with_output: bool = False) -> bytes:
        """What a tool writes to a terminal if it is interrupted after `wanted`."""
        screen, terminal = pty.openpty()
        stdout = terminal if with_output else subprocess.DEVNULL
        text = b""
        with subprocess.Popen(tools.command(line), stdin=subprocess.PIPE, stdout=stdout, stderr=terminal, env={"TERM": "xterm"}) as process:
            deadline = time.monotonic() + PROMPT_SECONDS
            while wanted not in text and time.monotonic() < deadline:
                if select.select([screen], [], [], 1)[0]:
                    text += os.read(screen, 4096)
            process.terminate()
        while select.select([screen], [], [], 0.2)[0]:
            text += os.read(screen, 4096)
        os.close(screen)
        os.close(terminal)
        return text

    tools.run("topics --create --topic screen")
    expect(r"\AWriting to screen at .*\n\Z", tools.run("produce screen", ["\x1b[2J", "end"]).stderr)
    same(shown("consume screen", b"end", with_output=True), b"\\x1b[2J\r\nend\r\n", "records")
    for line, progress in [("consume screen", b"2 records ("), ("produce screen", b"0 records written (")]:
        text = shown(line, progress)
        same((progress in text, text.endswith(b"\r\x1b[K")), (True, True), f"progress is shown and erased in {text!r}")


def a_local_cluster_takes_settings_and_names_ports_in_use(binary):
    port, http = free_ports(2)
    with tempfile.TemporaryDirectory() as directory:
        command = [binary, "cluster", "--nodes", "1", "--port", str(port), "--http-port", str(http), "--override", "num.partitions=7"]
        with subprocess.Popen([*command, "--directory", f"{directory}/first"], stdout=subprocess.DEVNULL) as first:
            try:
                until("metrics", lambda: b"kafka_" in urllib.request.urlopen(f"http://localhost:{http}/metrics", timeout=10).read())
                expect("PartitionCount: 7", "".join(software.sh([binary, "topics", "--bootstrap-server", f"localhost:{port}", action, "--topic", "t"])
                                                    for action in ("--create", "--describe")))
                second = subprocess.run([*command, "--directory", f"{directory}/second"], capture_output=True, text=True, timeout=60, check=False)
                expect(f"Already in use: localhost:{port}", second.stderr)
            finally:
                first.terminate()


def options(parser):
    add_option.binary(parser)


def run(arguments):
    binary = arguments.binary or software.ottla()
    http = free_ports(1)[0]
    counts = []
    with isolated("the cluster", counts), tempfile.TemporaryDirectory() as directory, Cluster(directory, binary, settings=SETTINGS) as cluster:
        cluster.nodes[0].configure(f"ottla.http.listener=127.0.0.1:{http}")
        steps = [batches_are_split_to_fit_the_topic, a_refused_line_leaves_its_neighbours, idle_leaders_do_not_hold_up_a_busy_one,
                 slow_lines_are_spread_over_the_partitions, a_slow_reader_gets_each_line_once,
                 a_signal_does_not_wait_for_a_whole_response_or_input, a_terminal_gets_progress_and_no_control_characters,
                 a_share_consumer_acknowledges_only_what_it_has_printed,
                 a_consumer_group_is_shared_with_kafkas_consumer, a_cooperative_group_is_shared_with_kafkas_consumer, a_partition_without_a_leader_holds_up_nothing,
                 a_leader_that_returns_gets_and_gives_all_records]
        if shutil.which("unshare") and subprocess.run([*AS_FIRST_PROCESS, "true"], capture_output=True, check=False).returncode == 0:
            steps.append(the_first_process_of_a_container_ends_without_a_crash)
        else:
            print("skipped: the first process of a container: PID namespaces are not permitted", flush=True)
        counts.append(run_steps(steps, Tools(cluster.start(), binary, http)))
    return total([*counts, run_steps([a_local_cluster_takes_settings_and_names_ports_in_use], binary)])
