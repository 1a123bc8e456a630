"""Reads the examples of a Markdown page: its `console` blocks, and the HTML comments that say how to run them."""

import re
import textwrap
from dataclasses import dataclass, field
from pathlib import Path

COMMENT_OR_BLOCK = re.compile(
    r"^[ ]*<!-- example: (?P<word>[\w-]+)(?P<argument>.*?)-->|^(?P<indent>[ ]*)(?P<fence>```+)(?P<language>[^\n]*)\n(?P<body>.*?)^(?P=indent)(?P=fence)$",
    re.MULTILINE | re.DOTALL)
HERE_DOCUMENT = re.compile(r"(?<!<)<<-? *['\"]?(\w+)")
# These comments are steps of their own.
ACTIONS = ("broker", "run", "stop", "kill", "vary")
# These comments say how to treat the next block.
MARKS = ("file", "keeps-running", "fails", "retry", "any-order", "needs", "checked-by")
LANGUAGES = ("python", "node", "java")
CHECKS = Path(__file__).parents[2]


@dataclass
class Command:
    """A command of a `console` block, and the output that the page shows for it."""

    text: str
    output: list[str]
    # The index in the page's lines at which the output begins.
    output_line: int


@dataclass
class Block:
    """A fenced block that is run, or that is written to a file."""

    marks: dict[str, str]
    body: str
    indent: str
    commands: list[Command] = field(default_factory=list)


@dataclass
class Action:
    """A comment that does something which the reader is told in words, such as starting a broker."""

    word: str
    argument: str
    line: int


def commands_of(body: str, first_line: int = 0) -> list[Command]:
    """Splits a `console` block. A command begins with `$ `, and goes on after a backslash or through a here-document."""
    commands: list[Command] = []
    terminator = None
    is_continued = False
    for number, line in enumerate(body.splitlines(), first_line):
        if terminator or is_continued:
            commands[-1].text += f"\n{line}"
        elif line.startswith("$ "):
            commands.append(Command(line[2:], [], number))
        elif commands:
            commands[-1].output.append(line)
            continue
        else:
            raise RuntimeError(f"line {number + 1}: a console block must begin with `$ `")
        commands[-1].output_line = number + 1
        if terminator:
            terminator = None if line == terminator else terminator
        else:
            is_continued = line.endswith("\\")
            opening = HERE_DOCUMENT.search(commands[-1].text)
            terminator = opening[1] if opening and not is_continued else None
    return commands


def check_mark(word: str, argument: str, line: int) -> None:
    if word not in MARKS:
        raise RuntimeError(f"line {line + 1}: `{word}` is not one of {', '.join(ACTIONS + MARKS)}")
    if word == "needs" and argument not in LANGUAGES:
        raise RuntimeError(f"line {line + 1}: `needs` takes {' or '.join(LANGUAGES)}. For anything else, name a check with `checked-by`")
    if word == "checked-by" and not any(path.stem == argument.replace("-", "_") for path in CHECKS.glob("*/*")):
        raise RuntimeError(f"line {line + 1}: there is no check named `{argument}`")


def parse(text: str) -> list[Action | Block]:
    """Returns the steps of a page in their order."""
    steps: list[Action | Block] = []
    marks: dict[str, str] = {}
    for found in COMMENT_OR_BLOCK.finditer(text):
        line = text.count("\n", 0, found.start())
        if word := found["word"]:
            argument = textwrap.dedent(found["argument"]).strip()
            if word in ACTIONS:
                steps.append(Action(word, argument, line))
            else:
                check_mark(word, argument, line)
                marks[word] = argument
            continue
        body = re.sub(f"(?m)^{found['indent']}", "", found["body"])
        if found["language"] == "console":
            steps.append(Block(marks, body, found["indent"], commands_of(body, line + 1)))
        elif "file" in marks or "checked-by" in marks:
            steps.append(Block(marks, body, found["indent"]))
        elif marks:
            raise RuntimeError(f"line {line + 1}: `{', '.join(marks)}` needs a console block")
        marks = {}
    if marks:
        raise RuntimeError(f"no block follows the last `{', '.join(marks)}`")
    return steps


def languages(steps: list[Action | Block]) -> set[str]:
    """Returns the languages that the blocks of a page need."""
    return {step.marks["needs"] for step in steps if isinstance(step, Block) and "needs" in step.marks}


def blocks_checked_by(check: str, page: Path) -> list[Block]:
    """Returns the blocks that a page leaves to another check, which has Docker or another tool that they need."""
    return [step for step in parse(page.read_text()) if isinstance(step, Block) and step.marks.get("checked-by") == check]


def with_outputs(text: str, outputs: list[tuple[Block, Command, list[str]]]) -> str:
    """Returns the page with the outputs of these commands replaced."""
    lines = text.split("\n")
    for block, command, output in sorted(outputs, key=lambda change: -change[1].output_line):
        lines[command.output_line:command.output_line + len(command.output)] = [(block.indent + line).rstrip() for line in output]
    return "\n".join(lines)
