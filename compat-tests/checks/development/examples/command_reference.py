"""Generates the two pages that list all commands and their options, from the help that the commands print."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from rig import software
from rig.terminal import Terminal

COMMANDS_PAGE = software.REPOSITORY / "docs/reference/commands.md"
TOOLS_PAGE = software.REPOSITORY / "docs/reference/kafka-tools.md"
GENERATED = "<!-- Generated from the commands' help by `compat-tests/run examples --page reference/commands --rewrite`. -->"
COMMANDS_INTRODUCTION = """# Commands

This page lists each command of `ottla` with its options. `ottla help COMMAND` prints the same text in your terminal.
Ottla also has Kafka's own scripts, such as `kafka-acls.sh`; they are listed in [Kafka's tools](kafka-tools.md)."""
TOOLS_INTRODUCTION = """# Kafka's tools

Ottla includes Kafka's command line tools and Confluent's console tools for schemas, with their usual options and output. Leave out `kafka-` and `.sh`
to get the command: `kafka-acls.sh --list` is `ottla acls --list`. The everyday commands, such as `ottla topics create`, are listed in
[Commands](commands.md)."""
# An entry of a list in a help text: its name, and its description on the same line or on the following ones.
ENTRY = re.compile(r"^ {2,6}(\S.*?)(?: {2,}(.*))?$((?:\n {8,}.*)*)", re.MULTILINE)
# Words that are typed, or that Markdown would take for markup.
CODE_WORD = re.compile(r"`[^`]*`|\{\"(?:[^{}]|\{[^{}]*\})*\}|(?<![\w-])--[a-z][\w=.-]*\w|\$\w+|[^\s(]*(?:[<*\\{]|://|__)[^\s,;)]*(?<!\.)")
Entries = tuple[tuple[str, str], ...]


@dataclass
class Help:
    """The parts of one command's help."""

    name: str
    summary: str = ""
    usage: str = ""
    lists: dict[str, Entries] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)


def read_help(binary: Path, name: str) -> Help:
    text = software.sh([binary, "help", *name.split()] if name else [binary, "--help"])
    summary, *paragraphs = text.strip().split("\n\n")
    found = Help(f"ottla {name}".strip(), summary)
    for paragraph in paragraphs:
        title, _, rest = paragraph.partition("\n")
        if paragraph.startswith("Usage: "):
            found.usage = "\n".join(line.strip() for line in paragraph.removeprefix("Usage: ").splitlines())
        elif title.endswith(":") and not title.startswith("Example") and rest.startswith("  "):
            entries = ((entry, " ".join(f"{first} {more}".split())) for entry, first, more in ENTRY.findall(rest))
            found.lists[title[:-1]] = tuple(entry for entry in entries if entry[0] not in ("-h, --help", "help"))
        else:
            found.notes.append(paragraph)
    return found


def with_subcommands(binary: Path, names: list[str]) -> Iterator[Help]:
    for name in names:
        found = read_help(binary, name)
        yield found
        yield from with_subcommands(binary, [f"{name} {verb}" for verb, _ in found.lists.get("Commands", ())])


def prose(text: str) -> str:
    text = re.sub(r"\[((?:default|possible values|alias\w*): [^\]]*)\]", r"(\1)", text)
    return CODE_WORD.sub(lambda word: f"`{word[0].strip('`')}`", text)


def sentence(text: str) -> str:
    return prose(text) + ("" if text.endswith(".") else ".")


def link(name: str) -> str:
    return f"[`{name}`](#{name.replace(' ', '-').lower()})"


def table(title: str, entries: Entries, command: str) -> str:
    is_of_commands = title.lower().endswith("commands")
    rows = [f"| {link(f'{command} {name}') if is_of_commands else f'`{name}`'} | {prose(text).replace('|', '&#124;')} |" for name, text in entries]
    return "\n".join([f"| {title} | Description |", "|---|---|", *rows])


def note(paragraph: str) -> str:
    title, _, rest = paragraph.partition("\n")
    if not (title.endswith(":") and rest.startswith("  ")):
        return prose(paragraph)
    return "\n".join([title, "", "```text", *(line[2:] for line in rest.splitlines()), "```"])


def page(introduction: str, helps: list[Help]) -> str:
    """A list of options that several commands have is shown with the first of them, and the others link to it."""
    uses = Counter(entries for found in helps for entries in found.lists.values())
    first_user: dict[Entries, str] = {}
    parts = [GENERATED, introduction]
    for found in helps:
        parts += [f"{'#' * max(2, len(found.name.split()))} {found.name}", sentence(found.summary), f"```text\n{found.usage}\n```"]
        for title, entries in found.lists.items():
            if len(entries) > 2 and uses[entries] > 1 and title != "Commands" and first_user.setdefault(entries, found.name) != found.name:
                parts.append(f"It also has the options that {link(first_user[entries])} lists under \"{title}\".")
            elif entries:
                parts.append(table(title, entries, found.name))
        parts += map(note, found.notes)
    return "\n\n".join(parts) + "\n"


def pages(binary: Path) -> dict[Path, str]:
    top = read_help(binary, "")
    commands = [name for title, entries in top.lists.items() if title.endswith("commands") for name, _ in entries]
    # Only a terminal gets the summaries.
    tools = tuple(re.findall(r"(?m)^(\S+) {2,}(.*)$", Terminal(binary, "tools").wait()))
    tools = tuple(tool for tool in tools if tool[0] not in commands)
    return {COMMANDS_PAGE: page(COMMANDS_INTRODUCTION, [top, *with_subcommands(binary, commands)]),
            TOOLS_PAGE: page(f"{TOOLS_INTRODUCTION}\n\n{table('Commands', tools, 'ottla')}", list(with_subcommands(binary, [name for name, _ in tools])))}


def check_pages(binary: Path, is_rewriting: bool) -> None:
    for path, text in pages(binary).items():
        if is_rewriting:
            path.write_text(text)
        elif path.read_text() != text:
            raise RuntimeError(f"{path.name} is out of date: run compat-tests/run examples --page reference/commands --rewrite")
