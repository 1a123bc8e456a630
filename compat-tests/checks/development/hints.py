"""Real clients make the mistakes that hints explain, and do similar things that are none: each gets exactly the hints that are true.

docs/develop/debug-a-client.md lists the mistakes. The route of the hints must obey rights."""

import argparse
import base64
import contextlib
import json
import re
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from rig import add_option, certificates, software
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.steps import expect, isolated, run_steps, total, until

CLIENTS = {"librdkafka": software.python("scenarios.py", "confluent-kafka==2.16.2"),
           "java": software.java("Scenarios.java", *software.KAFKA_COORDINATES)}
TIMEOUT = 120
# Longer than any rule waits for its evidence.
QUIET_SECONDS = 4
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"

class Scenario(NamedTuple):
    """It has a group and a topic T of its own name, and the topic U. With a `protocol`, it also has a listener."""

    name: str
    hint: str | None
    steps: str
    protocol: str | None = None
    # A host and, unless it is the listener's, a port.
    advertised: str = "127.0.0.1"
    text: str = ""

FILL = "producer p; send p T 1; send p T 1; "
EARLIEST = "auto.offset.reset=earliest"
QUICK = "session.timeout.ms=2000 heartbeat.interval.ms=200 max.poll.interval.ms=2000"
MANUAL = "enable.auto.commit=false"
MODERN = "group.protocol=consumer"
COMMITTED = f"{FILL}consumer a T {EARLIEST} enable.auto.commit=false; read a 2; commit a; close a; "
OPEN = "producer p transactional.id=T; init p; begin p; send p T 1; "
SCENARIOS = [
    Scenario("late", "began-at-end", f"{FILL}consumer a T; assigned a", text="end of late-0 .offset 2. .*auto.offset.reset=earliest"),
    Scenario("late-modern", "began-at-end", f"{FILL}consumer a T {MODERN}; assigned a"),
    Scenario("early", None, "consumer a T; assigned a"),
    Scenario("curious", None, f"{FILL}consumer a T {EARLIEST} enable.auto.commit=false; read a 2; ask a"),
    Scenario("committed", "already-committed", f"{COMMITTED}consumer b T {EARLIEST}; assigned b", text="committed offset 2"),
    Scenario("behind", None, f"{COMMITTED}send p T 1; consumer b T; read b 1"),
    # On a busy machine, about one librdkafka client in 30 never returns to its bootstrap server, and so gives the broker no evidence.
    Scenario("lost", "advertised-address", "; ".join(f"producer {it}; try {it} T 1" for it in "pqr"), "PLAINTEXT", "127.0.0.1:CLOSED",
             text="advertised.listeners"),
    Scenario("lost-consumer", "advertised-address", "consumer a T; consumer b T; consumer c T", "PLAINTEXT", "127.0.0.1:CLOSED"),
    Scenario("mapped", None, "producer p metadata.max.age.ms=200 topic.metadata.refresh.interval.ms=200; send p T 1", "PLAINTEXT", "LOCALHOST"),
    Scenario("with-tls", "tls", "consumer a T security.protocol=SSL TRUST", "PLAINTEXT", text="uses TLS.*security.protocol to PLAINTEXT"),
    Scenario("without-tls", "tls", "consumer a T", "SSL", text="does not use TLS.*security.protocol to SSL"),
    Scenario("with-sasl", "sasl", "consumer a T security.protocol=SASL_PLAINTEXT LOGIN", "PLAINTEXT", text="tries to log in"),
    Scenario("without-sasl", "sasl", "consumer a T", "SASL_PLAINTEXT", text="does not log in.*to SASL_PLAINTEXT"),
    Scenario("secure", None, "consumer a T security.protocol=SASL_SSL TRUST LOGIN; assigned a", "SASL_SSL"),
    Scenario("misspelt", "similar-topic", "producer p; send p mispelt 1", text='"mispelt". Did you mean "misspelt"'),
    Scenario("series", None, "producer p; send p part-1 1; send p part-2 1"),
    Scenario("idle", "idle-member", f"consumer a T {QUICK}; consumer b T {QUICK}", text='"idle" has 1'),
    Scenario("idle-modern", "idle-member", f"consumer a T {MODERN}; consumer b T {MODERN}"),
    Scenario("busy", None, f"consumer a U {QUICK} COOPERATIVE; assigned a; consumer b U {QUICK} COOPERATIVE; assigned b"),
    Scenario("busy-modern", None, f"consumer a U {MODERN}; assigned a; consumer b U {MODERN}; assigned b"),
    Scenario("mixed", "different-subscriptions", f"consumer a T {QUICK}; consumer b U {QUICK}; assigned a; assigned b"),
    Scenario("mixed-modern", "different-subscriptions", f"consumer a T {MODERN}; consumer b U {MODERN}; assigned a; assigned b"),
    Scenario("slow", "rebalances", f"consumer a U {QUICK}; assigned a; consumer b U {QUICK}" + "; assigned b; stall b 3" * 3,
             text='"slow/b".*max.poll.interval.ms'),
    Scenario("in-turn", None, "; ".join(["consumer a T; assigned a; close a"] * 4)),
    Scenario("crashing", "crash-loop", f"{COMMITTED}send p T 1" + "".join(f"; consumer {it} T {MANUAL}; read {it} 1; close {it}" for it in "bcd"),
             text="offset 2 of crashing-0.*--topic crashing:0 --to-offset 3"),
    Scenario("restarted", None, COMMITTED[:-2] + "".join(f"; send p T 1; consumer {it} T {MANUAL}; read {it} 1; commit {it}; close {it}" for it in "bcd")),
    Scenario("open", "open-transaction", f"{OPEN}consumer a T {EARLIEST} isolation.level=read_committed; assigned a", text='offset 0 .*id "open"'),
    Scenario("open-later", "open-transaction", f"consumer a T isolation.level=read_committed {EARLIEST}; assigned a; {OPEN[:-2]}"),
    Scenario("uncommitted", None, f"{OPEN}consumer a T {EARLIEST} isolation.level=read_uncommitted; read a 1"),
    Scenario("closed", None, f"{OPEN}commit p; consumer a T {EARLIEST} isolation.level=read_committed; read a 1"),
    Scenario("twins", "fenced-producer", f"{OPEN}producer q transactional.id=T; init q; commit p", text='"twins/p" is fenced.*"twins/q"'),
    Scenario("twins-send", "fenced-producer", f"{OPEN}producer q transactional.id=T; init q; send p T 1"),
    Scenario("timed-out", None, f"{OPEN}commit p; producer q transactional.id=T transaction.timeout.ms=1000; init q; begin q; send q T 1; wait q 3; commit q"),
    Scenario("large", "too-large", "producer p; send p T 30000", text="the broker's message.max.bytes is 20000"),
    Scenario("huge", "too-large", "producer p; try p T 300000", "PLAINTEXT", text="socket.request.max.bytes is 200000"),
    Scenario("small", None, "producer p; send p T 10000"),
    Scenario("three", "replication-factor", "create a more 3", text="with 3 replicas: the number of brokers is 1"),
    Scenario("one", None, "create a enough 1"),
]

def shorthands(client: str) -> dict[str, list[str]]:
    if client == "java":
        return {"TRUST": certificates.settings(None),
                "LOGIN": ["sasl.mechanism=PLAIN", f'sasl.jaas.config={PLAIN_MODULE} username="admin" password="secret";'],
                "COOPERATIVE": ["partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor"]}
    return {"TRUST": [f"ssl.ca.location={certificates.directory() / 'ca.pem'}"],
            "LOGIN": ["sasl.mechanism=PLAIN", "sasl.username=admin", "sasl.password=secret"],
            "COOPERATIVE": ["partition.assignment.strategy=cooperative-sticky"]}

def listener_of(scenario: Scenario) -> str:
    return scenario.name.upper().replace("-", "_")

class Site:
    """A broker with a listener for each scenario that needs one."""

    def __init__(self, directory: Path, binary: str | None) -> None:
        own = [it for it in SCENARIOS if it.protocol]
        main, controller, self.http, closed, *ports = free_ports(4 + len(own))
        self.ports = {it.name: port for it, port in zip(own, ports, strict=True)}
        base = f"PLAINTEXT://127.0.0.1:{main},CONTROLLER://127.0.0.1:{controller}"
        advertised = {it: it.advertised.replace("CLOSED", str(closed)) if ":" in it.advertised else f"{it.advertised}:{self.ports[it.name]}" for it in own}
        login = f'{PLAIN_MODULE} user_admin="secret" user_stranger="secret";'
        self.broker = Broker(directory, binary=binary, ports=[main, controller], settings=[
            f"listeners={base}" + "".join(f",{listener_of(it)}://127.0.0.1:{self.ports[it.name]}" for it in own),
            f"advertised.listeners={base}" + "".join(f",{listener_of(it)}://{advertised[it]}" for it in own),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT" + "".join(f",{listener_of(it)}:{it.protocol}" for it in own),
            *certificates.settings("broker"), "sasl.enabled.mechanisms=PLAIN",
            *(f"listener.name.{listener_of(it).lower()}.plain.sasl.jaas.config={login}" for it in own if "SASL" in str(it.protocol)),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:ANONYMOUS",
            "ottla.create.topics=" + ",".join(f"{it.name}:1,{it.name}.2:2" for it in SCENARIOS),
            "ottla.hints.enable=true", f"ottla.http.listener=127.0.0.1:{self.http}", "message.max.bytes=20000", "socket.request.max.bytes=200000",
            "group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000", "group.consumer.min.heartbeat.interval.ms=500",
            "group.consumer.heartbeat.interval.ms=500", "transaction.abort.timed.out.transaction.cleanup.interval.ms=500"])

    def get(self, user: str | None = "admin", query: str = "") -> dict[str, Any]:
        headers = {"Authorization": "Basic " + base64.b64encode(f"{user}:secret".encode()).decode()} if user else {}
        request = urllib.request.Request(f"http://127.0.0.1:{self.http}/hints{query}", headers=headers)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
            return dict(json.load(response))

    def hints(self) -> dict[str, list[dict[str, Any]]]:
        """By scenario."""
        found: dict[str, list[dict[str, Any]]] = {}
        for hint in self.get()["hints"]:
            listener = re.search(r"listener (\w+) has", hint["text"])
            name = hint["client_id"] or (listener[1].lower().replace("_", "-") if listener else "huge")
            found.setdefault(name.split("/")[0], []).append(hint)
        return found

    def lines(self, scenario: Scenario, client: str) -> Iterator[str]:
        names = {"T": [scenario.name], "U": [f"{scenario.name}.2"], "transactional.id=T": [f"transactional.id={scenario.name}"], **shorthands(client)}
        for step in scenario.steps.split("; "):
            command, name, *words = step.split()
            words = [full for word in words for full in names.get(word, [word])]
            if command in ("consumer", "producer", "create"):
                words += [f"bootstrap.servers=127.0.0.1:{self.ports.get(scenario.name, self.broker.ports[0])}", f"client.id={scenario.name}/{name}"]
            yield "\t".join([scenario.name, command, name, *words, *([f"group.id={scenario.name}"] * (command == "consumer"))])

def play(site: Site, client: str) -> tuple[int, ...]:
    script = site.broker.directory / "steps"
    script.write_text("".join(f"{line}\n" for scenario in SCENARIOS for line in site.lines(scenario, client)))
    done = site.broker.directory / "done"
    with done.open("w") as out, subprocess.Popen([*CLIENTS[client](), script], stdin=subprocess.PIPE, stdout=out) as process:
        def is_complete() -> bool:
            has_hints = {it.name for it in SCENARIOS if it.hint} <= site.hints().keys()
            return process.poll() is not None or (has_hints and len(done.read_text().split()) == len(SCENARIOS))
        with contextlib.suppress(RuntimeError):
            until("all scenarios have their hints", is_complete, TIMEOUT, pause=0.5)
        time.sleep(QUIET_SECONDS)
        found = site.hints()
    failed = 0
    for scenario in SCENARIOS:
        hints = found.get(scenario.name, [])
        is_right = {it["kind"] for it in hints} == {scenario.hint} - {None} and all(re.search(scenario.text, it["text"]) for it in hints)
        has_ended = scenario.name in done.read_text().split()
        failed += not (is_right and has_ended)
        verdict = "ok  " if is_right and has_ended else "FAIL"
        print(f"{verdict}  {client} {scenario.name}{'' if has_ended else ' has not ended'}:", *[it["text"] for it in hints] or ["no hint"], flush=True)
    return len(SCENARIOS) - failed, failed, 0

def refusals_are_listed_and_logged_with_their_reasons(site: Site) -> None:
    line = r'Produce of client "large/p", topic "large", partition 0: MESSAGE_TOO_LARGE: a batch of 300\d\d bytes exceeds the limit of 20000'
    expect(line, "\n".join(it["text"] for it in site.get()["refusals"]))
    command = [site.broker.binary, "hints", "--url", f"127.0.0.1:{site.http}", "--user", "admin"]
    expect(f"(?s)Refused: {line}.*Hint: ", software.sh(command, env={"OTTLA_FAULTS_PASSWORD": "secret"}))
    expect(r"INFO Refused: .* \(refusals\)", site.broker.log.read_text())
    expect(r"INFO Hint: .* \(hints\)", site.broker.log.read_text())
    expect(r"^\[\]$", str(site.get(query=f"?since={int(time.time() * 1000) + 60_000}")["refusals"]))

def hints_that_healthy_applications_give_are_not_logged(site: Site) -> None:
    logged = re.findall(r'Hint: Client "(?:committed|misspelt|idle|mixed|mixed-modern)/.*', site.broker.log.read_text())
    expect(r"^\[\]$", str(logged))

def a_restarted_consumer_is_told_for_whom_it_waits(site: Site) -> None:
    script = site.broker.directory / "restart"
    scenarios = [Scenario("small", None, "consumer a T; assigned a"), Scenario("one", None, f"consumer a T {MODERN}; assigned a")]
    script.write_text("".join(f"{line}\n" for scenario in scenarios for line in site.lines(scenario, "librdkafka")))
    command = [*CLIENTS["librdkafka"](), script]
    # It ends with its standard input, without closing its consumers.
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL):
        for scenario in scenarios:
            wait = [site.broker.binary, "wait", "assigned", scenario.name, "--url", f"127.0.0.1:{site.http}", "--user", "admin"]
            software.sh(wait, env={"OTTLA_FAULTS_PASSWORD": "secret"})

    def logged() -> list[str]:
        return sorted(re.findall(r'Hint: (Group "(?:small|one)" waits .*)', site.broker.log.read_text()))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL):
        until("both groups have their hints", lambda: len(logged()) == 2, 30)
    modern, classic = logged()
    expect(r'up to \d+ s more for member "small/a-.*connection closed \d+ s ago.* lower session.timeout.ms', classic)
    expect(r'up to \d+ s more .*client "one/a".*group.consumer.session.timeout.ms', modern)

def a_user_sees_only_what_it_may_describe(site: Site) -> None:
    try:
        site.get(None)
        raise RuntimeError("the route needs no login")
    except urllib.error.HTTPError as error:
        expect("401", str(error.code))

    def seen() -> list[str]:
        response = site.get("stranger")
        return [it["kind"] for it in response["hints"] + response["refusals"]]
    expect(r"^\[\]$", str(seen()))
    software.sh([site.broker.binary, "acls", "--bootstrap-server", site.broker.address, "--add", "--allow-principal", "User:stranger",
                 "--operation", "Describe", "--topic", "large", "--topic", "late"])
    until("the user sees the hint about its topic, and not the one that names a group", lambda: seen() == ["too-large"], 10)

def too_few_replicas_in_sync_are_explained(site: Site) -> None:
    with Cluster(site.broker.directory / "cluster", site.broker.binary, settings=["ottla.hints.enable=true"]) as cluster:
        leader, *_, other = cluster.start().nodes
        tool = [site.broker.binary, "topics", "--bootstrap-server", leader.address, "--create", "--replica-assignment", "1:2:3"]
        for name, least in (("strict", 3), ("tolerant", 2)):
            software.sh([*tool, "--topic", name, "--config", f"min.insync.replicas={least}"])
        other.stop()
        for name in ("tolerant", "strict"):
            subprocess.run(["kcat", "-b", leader.address, "-P", "-t", name, "-X", "retries=0"], input=b"a\n", capture_output=True, timeout=TIMEOUT, check=False)
        until("the hint is logged", lambda: "Hint:" in leader.log.read_text(), 10)
        hints = re.findall("Hint: .*", leader.log.read_text())
        expect(r"^\[[^\n]*cannot write to strict-0 with acks=all: that needs 3 replicas in sync, and it has 2[^,]*, or lower [^,]*"
               r"ottla configs --alter --topic strict --add-config min.insync.replicas=2 [^,]*\]$", str(hints))

def options(parser: argparse.ArgumentParser) -> None:
    add_option.binary(parser)
    parser.add_argument("--client", choices=CLIENTS, help="only this one")

def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    software.need("kcat")
    counts = []
    for client in [arguments.client] if arguments.client else CLIENTS:
        with isolated(client, counts), tempfile.TemporaryDirectory(prefix="ottla-hints-") as directory:
            site = Site(Path(directory), arguments.binary)
            with site.broker.format().start():
                with isolated(f"the scenarios of {client}", counts):
                    counts.append(play(site, client))
                if client == "librdkafka":
                    counts.append(run_steps([refusals_are_listed_and_logged_with_their_reasons, a_user_sees_only_what_it_may_describe,
                                             hints_that_healthy_applications_give_are_not_logged, a_restarted_consumer_is_told_for_whom_it_waits,
                                             too_few_replicas_in_sync_are_explained], site))
    return tuple(total(counts))
