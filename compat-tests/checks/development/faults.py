"""Tests the libraries for Python, Java, Go and Node and `ottla faults`, and runs the projects in examples/ with correct and naive applications.

A naive application has to fail for the reason that its example is about.
The guides in docs/test must show the code that runs, and each framework must show the reports of failing tests.
`ottla faults` is refused by default, for other sites and without a super user."""

import http.client
import json
import os
import re
import ssl
import subprocess
import sys
import tempfile
import textwrap
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from unittest.mock import patch
from xml.etree import ElementTree

from rig import add_option, certificates, libraries, software, wire
from rig.broker import Broker, free_ports
from rig.security import Security
from rig.steps import expect, run_steps, select_steps, total
from rig.values import same

PACKAGE = software.REPOSITORY / "packages/python"
sys.path.insert(0, str(PACKAGE))

import ottla

EXAMPLES = software.REPOSITORY / "examples"
# For each guide, the language of its code and the files in examples/ that have this code. The check `examples` runs the guides for Python and Node.
SOURCES = {"java.md": ("java", "junit/src/**/*.java"), "spring.md": ("java", "spring-*/src/**/*.java"), "go.md": ("go", "go/*.go"),
           "rust.md": ("rust", "rust/tests/*.rs")}
PYTHON = ("confluent-kafka==2.16.2", "pytest==9.2.0")
NODE_FRAMEWORKS = ("vitest@5.1.2", "jest@30.5.2")
SUITE_SECONDS = 400
# For each example, without case and underscores, how the naive application fails.
FAILURES = {
    "lostresponse": r"\['?pen'?, '?book'?, '?book",
    "rebalancebeforecommit": r"\['?first'?, '?first",
    "outputisblocked": "a payment is committed without its invoice",
    "transactiontimesout": r"\[\] == \['100 EUR'\]|but was: <\[\]>",
    "retentionovertakesconsumer": "records were skipped silently",
    "leaderdies": "acknowledged records are lost",
}


def run_suite(command, report, **variables):
    """Runs tests that write a report in JUnit's format. Exactly the naive applications must fail."""
    with libraries.misleading_environment() as environment:
        done = subprocess.run(command, env={**environment, "NAIVE": "1", **variables}, cwd=report.parent, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=SUITE_SECONDS, check=False)
    if not report.exists():
        raise RuntimeError(done.stdout[-4000:])
    wrong, missing = [], {(example, naive) for example in FAILURES for naive in (False, True)}
    for case in ElementTree.parse(report).iter("testcase"):
        name = case.get("name")
        example = re.match(r"(?:test)?([a-zA-Z]*)", name.replace("_", ""))[1].lower()
        naive = example in FAILURES and name.endswith(("[True]", "[2]"))
        missing.discard((example, naive))
        problem = "".join(f"{each.tag}: {each.get('message')}\n{each.text}" for each in case if each.tag in ("failure", "error", "skipped"))
        messages = "".join(each.get("message", "") for each in case.findall("failure"))
        if not (re.search(FAILURES[example], messages) if naive else not problem):
            wrong.append(f"{name}: {problem[:3000] or 'the naive application has passed'}")
    if wrong or missing:
        raise RuntimeError("\n".join([*wrong, *(f"not run: {each}" for each in missing), done.stdout[-2000:]]))


def examples_and_fixtures_with_pytest(directory):
    report = Path(tempfile.mkdtemp(dir=directory), "report.xml")
    run_suite([software.venv(*PYTHON), "-m", "pytest", "-q", "-p", "ottla.fixture", "-p", "no:cacheprovider", f"--junitxml={report}",
               "-o", "verbosity_assertions=2", "--tb=short", "-k", "not paused_node", EXAMPLES / "pytest", *PACKAGE.glob("test_*.py")],
              report, PYTHONPATH=str(PACKAGE))


def junit(*arguments):
    class_path = f"{libraries.java_class_path()}:{EXAMPLES}/junit/src/test/resources"
    return [*software.JVM, "-cp", class_path, "org.junit.platform.console.ConsoleLauncher", "execute", "--details=none",
            "--fail-if-no-tests", *arguments]


def examples_and_extension_with_junit(directory):
    reports = Path(tempfile.mkdtemp(dir=directory))
    examples = [f"--select-class={file.stem}" for file in sorted(EXAMPLES.glob("junit/src/test/java/*Test.java"))]
    run_suite(junit(f"--reports-dir={reports}", *examples, "--select-package=ottla"), reports / "TEST-junit-jupiter.xml")


def go_library(directory):
    with libraries.misleading_environment() as environment:
        # Here the library finds the binary on the path; in the check `packages`, through the variable.
        software.sh([libraries.go_test_binary(), f"-test.timeout={SUITE_SECONDS}s"], cwd=directory,
                    env={**environment, "OTTLA_BINARY": "", "CERTIFICATES": str(certificates.directory())})


def go_library_has_only_portable_files_for_other_systems(_directory):
    """`GOOS=js go vet` would first compile the standard library again, which takes over a minute."""
    listing = [software.go_compiler(), "list", "-f", '{{join .GoFiles " "}}']
    files = software.sh(listing, cwd=libraries.GO, env={**os.environ, "GOOS": "js", "GOARCH": "wasm"}).split()
    libraries.go("test", "-vet=off", *files, "process_other_test.go")
    # All systems have both of these.
    same(set(re.findall(r"syscall\.(\w+)", "".join((libraries.GO / name).read_text() for name in files))), {"SIGTERM", "ForkLock"}, "names of syscall")


def node_library(_directory):
    with libraries.misleading_environment() as environment:
        node = software.node_program()
        environment.update(FRAMEWORKS=str(software.node_modules(*NODE_FRAMEWORKS)), CERTIFICATES=str(certificates.directory()))
        for file in "test/ottla.test.mjs", "test/reports.test.mjs":
            software.sh([node, file], cwd=libraries.node_package(), env=environment, timeout=SUITE_SECONDS)


def page_shows_the_code_that_runs(_directory):
    for page, (language, pattern) in SOURCES.items():
        blocks = re.findall(r"```(\w+)\n(.*?)```", (software.REPOSITORY / "docs/test" / page).read_text(), re.DOTALL)
        sources = "".join(each.read_text() for each in EXAMPLES.glob(pattern))
        shown = [code for kind, code in blocks if kind == language]
        same(bool(shown), True, f"{page} has code in {language}")
        for code in shown:
            if not any(textwrap.indent(code, indent) in sources for indent in ("", " " * 4, " " * 8)):
                raise RuntimeError(f"{page} has code that is not in examples/{pattern}:\n{code}")


def faults(url, *arguments, code=0, **variables):
    """Runs `ottla faults`, which must end with `code`; returns its output, or after a failure its error."""
    done = subprocess.run(["ottla", "faults", *map(str, arguments)], env={**os.environ, "OTTLA_FAULTS_URL": url, **variables},
                          stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=90, check=False)
    if done.returncode != code or (done.stdout if code else done.stderr):
        raise RuntimeError(f"{arguments} ended with {done.returncode}, expected {code}\n{done.stdout}{done.stderr}")
    return (done.stderr if code else done.stdout).strip()


def produce(address, topic="orders"):
    """The error code, or None if the connection is closed."""
    with closing(wire.Connection(address)) as connection:
        try:
            return wire.produced(topic, connection.call(wire.produce(topic, {0: wire.batch([b"book"], key=b"same")})))[0]
        except ConnectionError:
            return None


def offset(address, which):
    """Of the topic `orders`: the earliest or the latest."""
    return int(software.sh(["ottla", "get-offsets", "--bootstrap-server", address, "--topic", "orders", "--time", which]).rpartition(":")[2])


def command_line_adds_rules(_directory):
    with ottla.broker_with_faults(ottla_create_topics="orders:1:1") as broker:
        url, address = broker.url, broker.bootstrap_servers
        scope = ["--topic", "orders", "--partition", 0, "--client-id", "raw", "--times", 1, "--probability", 1, "--seed", 2**64 - 1]
        effects = [["disconnect", "Produce"], ["lose-response", "Produce"], ["fail", "Produce", "NOT_ENOUGH_REPLICAS"], ["delay", "Produce", 20]]
        ids = [faults(url, *effect, *scope) for effect in effects]
        same([produce(address) for _ in range(5)], [None, None, 19, 0, 0], "errors")
        same(offset(address, "latest"), 3, "records")
        expect(rf"(?m)^{ids[2]} +1 +Produce +fail NOT_ENOUGH_REPLICAS +topic=orders partition=0 client_id=raw times=1", faults(url, "rules"))
        expect(rf"raw +Produce v7 +[\d.]+ +{ids[2]} +NOT_ENOUGH_REPLICAS +- +orders", faults(url, "requests"))
        listed = faults(url, "requests", "--api", "Produce", "--topic", "orders", "--client-id", "raw", "--json").splitlines()
        same([json.loads(line)["rule"] for line in listed], [*map(int, ids), None], "rules of the requests")
        same([faults(url, "hits", ids[0]), faults(url, "remove", ids[0])], ["1", "1"], "hits")
        faults(url, "hits", ids[0], code=1)
        faults(url, "clear-rules")
        faults(url, "clear-requests")
        same((faults(url, "rules", "--json"), faults(url, "requests", "--json", "--api", "Produce")), ('{"rules":[]}', ""), "what is left")
        follows(url, address)


def follows(url, address):
    """`--follow` prints each new request once, and ends when its output is closed."""
    with subprocess.Popen(["ottla", "faults", "requests", "--follow", "--api", "Produce", "--url", url], stdout=subprocess.PIPE, text=True) as process:
        deadline = threading.Timer(60, process.kill)
        deadline.start()
        try:
            expect("^TIME", process.stdout.readline())
            for topic in ("first", "second"):
                produce(address, topic)
                expect(f"{topic}$", process.stdout.readline())
            process.stdout.close()
            produce(address)
            same(process.wait(), 0, "exit code")
        finally:
            deadline.cancel()
            process.kill()


def command_line_runs_actions(_directory):
    with ottla.broker_with_faults(ottla_create_topics="orders:1:1,keyed:1:1:compact", log_retention_bytes=0) as broker:
        url, address = broker.url, broker.bootstrap_servers
        same([produce(address, topic) for topic in ("orders", "keyed", "keyed")], [0, 0, 0], "errors")
        faults(url, "run-retention", "orders")
        same(offset(address, "earliest"), 1, "start after retention")
        faults(url, "run-compaction")
        read = ["ottla", "console-consumer", "--bootstrap-server", address, "--topic", "keyed", "--from-beginning", "--max-messages", "1"]
        expect("Offset:1", software.sh([*read, "--formatter-property", "print.offset=true"], timeout=60))
        faults(url, "reset")
        same(offset(address, "latest"), 0, "end after a reset")
        for action in ["rebalance"], ["expire-member"], ["expire-member", "absent"], ["time-out-transaction"]:
            expect("absent", faults(url, *action, "absent", code=1))


def command_line_controls_nodes(_directory):
    with ottla.cluster() as cluster:
        url = cluster.url
        software.sh(["ottla", "topics", "--bootstrap-server", cluster.bootstrap_servers, "--create", "--topic", "orders"])
        same(faults(url, "move-leader", "orders", 0, 2), "2", "leader")
        for action, state in ("pause-node", "paused"), ("resume-node", "running"), ("kill-node", "stopped"), ("restart-node", "running"):
            faults(url, action, 3)
            expect(rf"(?m)^3 +{state} ", faults(url, "nodes"))
        expect(r"1\b.*3", faults(url, "kill-node", 4, code=1))
        follows(url, cluster.nodes()[1].address)


def mistakes_are_refused_with_the_choices(_directory):
    with ottla.broker_with_faults() as broker:
        for arguments, choice in [(["disconnect", "Prodcue"], "OffsetCommit"), (["fail", "Produce", "OOPS"], "NOT_LEADER_OR_FOLLOWER"),
                                  (["requests", "--api", "Prodcue"], "OffsetCommit"), (["disconnect", "Produce", "--group", "a"], "group"),
                                  (["disconnect", "Produce", "--probability", "NaN"], "at most 1"), (["delay", "Produce", 0], "600000"),
                                  (["rebalanse", "a"], "rebalance"), (["rules", "--url", ""], "HOST:PORT")]:
            expect(choice, faults(broker.url, *arguments, code=2))
        expect("ottla cluster", faults(broker.url, "kill-node", 1, code=1))
        expect("ottla.http.listener", faults(broker.bootstrap_servers, "rules", code=1))
        same(broker.rules(), [], "rules")


def other_sites_are_refused(_directory):
    """What a browser sends for a page of another site: with its origin, as a form, or with a host name that it has rebound."""
    with ottla.broker_with_faults() as broker, ottla.cluster(nodes=1) as cluster:
        for target in broker, cluster:
            for status, headers in [(403, {"Origin": "https://example.com"}), (415, {"Content-Type": "text/plain"}), (421, {"Host": "example.com"}), (200, {})]:
                with closing(http.client.HTTPConnection(target.url.removeprefix("http://"), timeout=60)) as connection:
                    connection.request("POST", "/faults/rules", '{"api":"Fetch","effect":"disconnect"}', {"Content-Type": "application/json", **headers})
                    same(connection.getresponse().status, status, f"status with {headers}")
            same(len(target.rules()), 1, "rules")


def off_by_default(directory):
    port, *ports = free_ports(3)
    settings = [f"ottla.http.listener=127.0.0.1:{port}"]
    with Broker(directory / "off", binary=directory / "ottla", ports=ports, settings=settings).format().start():
        for arguments in ["disconnect", "Produce"], ["requests"], ["reset"]:
            expect("ottla.faults.enable", faults(f"127.0.0.1:{port}", *arguments, code=1))


def secured_broker_needs_a_super_user(directory):
    security, (port, *ports) = Security(), free_ports(3)
    settings = [f"ottla.http.listener=127.0.0.1:{port}", "ottla.faults.enable=true", "ottla.http.ssl.enable=true"]
    with Broker(directory / "secured", binary=directory / "ottla", ports=ports, settings=settings, security=security).format().start():
        url, trust = f"https://127.0.0.1:{port}", ["--command-config", security.admin.file(directory)]
        expect("Log in", faults(url, "reset", *trust, code=1))
        expect("not valid", faults(url, "reset", *trust, "--user", "admin", code=1, OTTLA_FAULTS_PASSWORD="wrong"))
        expect("super", faults(url, "reset", *trust, "--user", "stranger", code=1, OTTLA_FAULTS_PASSWORD=security.stranger.password))
        expect("certificate", faults(url, "rules", code=1))
        rule = faults(url, "disconnect", "Fetch", *trust, "--user", "admin", OTTLA_FAULTS_PASSWORD=security.admin.password)
        client = ottla.Faults(url, login=("admin", security.admin.password), tls=ssl.create_default_context(cafile=security.admin.authority))
        same([each.id for each in client.rules()], [int(rule)], "rules")


STEPS = [page_shows_the_code_that_runs, command_line_adds_rules, command_line_runs_actions, command_line_controls_nodes,
         mistakes_are_refused_with_the_choices, other_sites_are_refused, off_by_default, secured_broker_needs_a_super_user,
         go_library, go_library_has_only_portable_files_for_other_systems, node_library]
SUITES = [examples_and_fixtures_with_pytest, examples_and_extension_with_junit]


def options(parser):
    add_option.binary(parser)
    add_option.step(parser, of=STEPS + SUITES)
    parser.add_argument("--repeat", type=int, default=1, help="run the steps so many times")


def prepare(_arguments):
    software.venv(*PYTHON)
    libraries.java_class_path()
    libraries.node_package()
    software.node_modules(*NODE_FRAMEWORKS)
    certificates.directory()


def run(arguments):
    binary, path, counts = (arguments.binary or software.ottla()).resolve(), os.environ["PATH"], []
    selected = select_steps(STEPS + SUITES, arguments.step)
    # The suites mostly wait for their clients, so they run beside the other steps.
    lanes = [[step for step in lane if step in selected] for lane in (STEPS, *([suite] for suite in SUITES))]
    for _ in range(arguments.repeat):
        with tempfile.TemporaryDirectory(prefix="ottla-faults-") as directory, ThreadPoolExecutor() as pool:
            Path(directory, "ottla").symlink_to(binary)
            with patch.dict(os.environ, PATH=f"{directory}:{path}", OTTLA_BINARY=f"{directory}/ottla"):
                counts += pool.map(run_steps, lanes, [Path(directory)] * len(lanes))
    return total(counts)
