"""Runs the `console` blocks of the manual against real brokers, and compares their output with the page.

Each page gets a new computer, with its own network and an empty project directory. The commands run one after the other in one shell, on a
terminal. "Write the manual" in CONTRIBUTING.md explains the comments with which a page starts a broker or expects a failure.
The check also compares the command reference with the commands' own help.

    compat-tests/run examples --page topics             run the pages with this text in their paths
    compat-tests/run examples --page topics --rewrite   replace each output that differs with the real one"""

import argparse
import functools
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from checks.development.examples import command_reference, page
from checks.development.examples.session import follow_page
from checks.platforms.computers.computer import run_on_new_computer
from rig import add_option, libraries, network, postgres, software
from rig.steps import PASSED, Counts, isolated, select_names, total

PYTHON_PACKAGES = ("confluent-kafka[avro,schemaregistry]==2.16.2", "pytest==9.2.0")
NODE_PACKAGES = ("kafkajs@2.2.4", "vitest@5.1.2", "jest@30.5.2")
JAVA_PACKAGES = ("org.apache.kafka:kafka-streams:4.4.0", software.NO_LOGGING)
# The pages mostly wait for brokers, so more of them can run than there are cores.
PAGES_AT_ONCE = 3
SIGN_OF_EXAMPLES = re.compile(r"```console|<!-- example|^ *\$ ", re.MULTILINE)
COMMANDS_PAGE = str(command_reference.COMMANDS_PAGE.relative_to(software.REPOSITORY))


def options(parser: argparse.ArgumentParser) -> None:
    add_option.binary(parser)
    add_option.quick(parser, "leave out the blocks that need Python, Node, Java or PostgreSQL")
    parser.add_argument("--page", action="append", metavar="TEXT", help="only the pages with this text in their paths; can be repeated")
    parser.add_argument("--rewrite", action="store_true", help="replace each output that differs with the real one")


def pages_with_examples() -> dict[str, Path]:
    files = [software.REPOSITORY / "README.md", *sorted((software.REPOSITORY / "docs").rglob("*.md"))]
    return {str(file.relative_to(software.REPOSITORY)): file for file in files if SIGN_OF_EXAMPLES.search(file.read_text())}


def setup_for(language: str) -> str:
    """Returns the shell commands that give a page's shell this language, a Kafka client and, except for Java, Ottla's test library."""
    if language == "java":
        software.need("javac")
        return f"export CLASSPATH='{software.jars(*JAVA_PACKAGES)}/*'"
    if language == "postgres":
        programs = software.venv(*PYTHON_PACKAGES, postgres.PSYCOPG).parent
        return f"export PATH={programs}:{postgres.programs()}:$PATH; {postgres.ON_DEFAULT_PORT}"
    if language == "python":
        programs = software.venv(*PYTHON_PACKAGES).parent
        return f"export PATH={programs}:$PATH PYTHONPATH={software.REPOSITORY}/packages/python PYTEST_PLUGINS=ottla.fixture PYTHONDONTWRITEBYTECODE=1"
    modules = software.node_modules(*NODE_PACKAGES)
    # This copy of the library has no binary. With CI, the test runners print their results once instead of redrawing the terminal.
    # The warning is one that KafkaJS causes with any broker.
    return (f"export PATH={software.node_directory()}:$PATH OTTLA_BINARY=$(command -v ottla) CI=true npm_config_update_notifier=false "
            "NODE_OPTIONS=--disable-warning=TimeoutNegativeWarning; "
            f"mkdir node_modules; ln -s {modules}/* {modules}/.bin node_modules/; cp -r {libraries.node_package()} node_modules/ottla")


def run(arguments: argparse.Namespace) -> Counts:
    pages = pages_with_examples()
    names = select_names([*pages, COMMANDS_PAGE], arguments.page)
    # The command reference needs only the binary, so anybody can regenerate it.
    if names != [COMMANDS_PAGE]:
        software.need_linux("network namespaces")
        software.need("ip", "kcat", "curl", "jq", "make", "openssl", "ps")
        if reason := network.missing():
            raise software.Missing(reason)
    binary = (arguments.binary or software.ottla()).resolve()

    def follow(name: str) -> None:
        path = pages[name]
        steps = page.parse(path.read_text())
        page.check_that_blocks_are_read(name, steps)
        languages = set() if arguments.quick else page.languages(steps)
        # The Python for PostgreSQL has more packages, so it must come first on the PATH of a page that needs both.
        setups = {language: setup_for(language) for language in sorted(languages, key=page.LANGUAGES.index)}
        run_on_new_computer(functools.partial(follow_page, path, setups, arguments.rewrite), binary)

    def check(name: str) -> Counts:
        counts: list[Counts] = []
        with isolated(name, counts):
            if name == COMMANDS_PAGE:
                command_reference.check_pages(binary, arguments.rewrite)
            else:
                follow(name)
            counts.append(PASSED)
            print(f"ok    {name}", flush=True)
        return total(counts)

    with ThreadPoolExecutor(min(PAGES_AT_ONCE, (os.cpu_count() or 1) + 1)) as pool:
        return total(list(pool.map(check, names)))
