"""Real clients make the usual mistakes: each message in docs/troubleshooting.md is printed for the cause above it, and the remedy helps.

The page is the expectation. Under a mistake's heading, a line such as "- Java, KafkaJS: `message`, `message`" says what these clients print, and
"kafka-python" means both of its versions. To add a mistake, write it in cases.py, and copy the messages from the output of --show."""

import argparse
import contextlib
import re
import tempfile
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from checks.development.mistakes.cases import JAVA_REGISTRY, MISTAKES, PYTHON_REGISTRY, WITH_CODECS, Mistake
from checks.development.mistakes.trial import Trial
from checks.protocol.clients import KAFKA_PYTHON
from checks.schemas import registry_clients
from rig import add_option, first_applications, network, software
from rig.first_applications import GO, JAVA
from rig.steps import PASSED, Counts, isolated, require, run_steps, select_names, total

PAGE = software.REPOSITORY / "docs/troubleshooting.md"
CLIENTS = sorted({client for it in MISTAKES for client in it.clients})
PROGRAMS = {
    **first_applications.PROGRAMS,
    JAVA_REGISTRY: registry_clients.ROWS["java"][0],
    WITH_CODECS: first_applications.kafka_python(*KAFKA_PYTHON),
    PYTHON_REGISTRY: software.with_arguments(software.python("mistakes.py", *registry_clients.PYTHON), "registry"),
}


def messages_of(heading: str, client: str) -> list[str]:
    section = re.search(rf"^### {re.escape(heading)}\n(.*?)(?=^#|\Z)", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    lines = re.findall(r"^- ([^:`\n]+): (`.*(?:\n  .*)*)", section[1] if section else "", re.MULTILINE)
    names = {client, client.rstrip(" 23")}
    return [message for clients, text in lines if names & set(clients.split(", ")) for message in re.findall("`([^`]+)`", text)]


def shortened(output: str) -> str:
    """Without stack frames, and without lines that differ from an earlier one only in their numbers."""
    lines: dict[str, str] = {}
    for line in output.splitlines():
        if line and not re.match(r'\s+(at |File "|\.\.\. )|    ', line):
            lines.setdefault(re.sub(r"\d+", "", line), line[:500])
    return "\n".join(lines.values())


def try_out(mistake: Mistake, client: str, binary: Path, programs: Mapping[str, Sequence[object]], arguments: argparse.Namespace) -> tuple[int, ...]:
    name = f"{mistake.make.__name__}, {client}"
    counts: list[Counts] = []
    with isolated(name, counts), network.loopback_only(), tempfile.TemporaryDirectory(prefix="ottla-mistakes-") as directory, contextlib.ExitStack() as stack:
        trial = Trial(stack, Path(directory), binary, client, programs, messages_of(mistake.heading, client), arguments.seconds)
        try:
            mistake.make(trial)
        finally:
            output = "\n--\n".join(shortened(process.output()) for process in trial.failures)
            if arguments.show:
                print(f"---- {name}\n{output}\n", end="", flush=True)
        require(trial.messages, f'the page has no message of this client under "{mistake.heading}"')
        require(not trial.missing(), f"the client has not printed {trial.missing()}, but\n{output[-3000:]}")
        counts.append(PASSED)
        print(f"ok    {name}\n", end="", flush=True)
    return total(counts)


def each_message_of_these_clients_is_tried() -> None:
    tried = {(it.heading, client) for it in MISTAKES for client in it.clients}
    headings = re.findall("^### (.*)", PAGE.read_text(), re.MULTILINE)
    claimed = {(heading, client) for heading in headings for client in CLIENTS if messages_of(heading, client)}
    require(claimed <= tried, f"no mistake for {sorted(claimed - tried)}")


def options(parser: argparse.ArgumentParser) -> None:
    add_option.binary(parser)
    add_option.step(parser, of=[mistake.make for mistake in MISTAKES])
    parser.add_argument("--client", action="append", choices=CLIENTS, help="only these")
    parser.add_argument("--show", action="store_true", help="print the output of the clients")
    parser.add_argument("--seconds", type=float, default=150, help="how long a client has for its messages, from its first line (default %(default)s)")
    parser.add_argument("--jobs", type=int, default=12, help="clients at a time; most of them only wait (default %(default)s)")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    software.need_linux("network namespaces")
    software.need("ip")
    if reason := network.missing():
        raise software.Missing(reason)
    binary = arguments.binary or software.ottla()
    names = select_names([mistake.make.__name__ for mistake in MISTAKES], arguments.step)
    trials = [(it, client) for it in MISTAKES if it.make.__name__ in names for client in it.clients if client in (arguments.client or [client])]
    # The namespaces reach no registry of packages. Some mistakes use a second client, but none that has to be compiled.
    unused = {JAVA, JAVA_REGISTRY, GO} - {client for _, client in trials}
    programs = {name: ready() for name, ready in PROGRAMS.items() if name not in unused}
    with ThreadPoolExecutor(arguments.jobs) as pool:
        counts = list(pool.map(lambda trial: try_out(*trial, binary, programs, arguments), trials))
    return total([*counts, run_steps([each_message_of_these_clients_is_tried])])
