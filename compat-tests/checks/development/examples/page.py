"""Reads the examples of a Markdown page: its `console` blocks, and the HTML comments that say how to run them."""

import re
import textwrap
from dataclasses import dataclass, field
from pathlib import Path

COMMENT_OR_BLOCK = re.compile(
    r"^[ ]*<!-- example: (?P<word>[\w-]+)(?P<argument>.*?)-->|^(?P<indent>[ ]*)(?P<fence>```+)(?P<language>[^\n]*)\n(?P<body>.*?)^(?P=indent)(?P=fence)$",
    re.MULTILINE | re.DOTALL)
# What was probably meant for this check, but would be ignored: a comment that is nearly right, or a block that is not closed or is in a quotation.
NEAR_MISS = re.compile(r"(?im)<!--\s*(?:ex\w*\s*:|examples?\b)|^[> ]*(?:```|~~~)")
HERE_DOCUMENT = re.compile(r"(?<!<)<<-? *['\"]?(\w+)")
# These comments are steps of their own.
ACTIONS = ("broker", "run", "stop", "kill", "vary")
# These comments say how to treat the next block.
MARKS = ("file", "keeps-running", "fails", "retry", "any-order", "needs", "checked-by")
WITHOUT_ARGUMENT = ("stop", "kill", "keeps-running", "fails", "retry", "any-order")
LANGUAGES = ("python", "node", "java", "postgres")
# The pages from which other checks take their `checked-by` blocks. On any other page, nothing would run such a block.
CHECKED_PAGES = {
    "compose": ("develop/docker.md", "migrate/from-an-image.md"),
    "kubernetes": ("reference/helm-chart.md",),
    "operations": ("operate/clusters.md", "operate/change-a-cluster.md"),
}
DOCS = Path(__file__).parents[4] / "docs"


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
    if terminator or is_continued:
        raise RuntimeError(f"line {commands[-1].output_line}: the block ends in the middle of a command")
    return commands


def check_comment(word: str, argument: str, line: int) -> None:
    if word not in ACTIONS + MARKS:
        raise RuntimeError(f"line {line + 1}: `{word}` is not one of {', '.join(ACTIONS + MARKS)}")
    if "<!--" in argument or "\n```" in argument:
        raise RuntimeError(f"line {line + 1}: the comment does not end with `-->`")
    if word != "broker" and bool(argument) == (word in WITHOUT_ARGUMENT):
        raise RuntimeError(f"line {line + 1}: `{word}` {'takes no' if argument else 'needs an'} argument")
    if word == "needs" and argument not in LANGUAGES:
        raise RuntimeError(f"line {line + 1}: `needs` takes {' or '.join(LANGUAGES)}. For anything else, name a check with `checked-by`")
    if word == "checked-by" and argument not in CHECKED_PAGES:
        raise RuntimeError(f"line {line + 1}: `checked-by` takes {' or '.join(CHECKED_PAGES)}")


def check_prose(text: str, start: int, end: int, marks: dict[str, str]) -> None:
    """Checks the text between two comments or blocks. `marks` are the comments that still wait for their block."""
    if found := NEAR_MISS.search(text, start, end):
        line = text.count("\n", 0, found.start())
        raise RuntimeError(f"line {line + 1}: this is neither a complete block nor a comment of the form `<!-- example: WORD -->` on a line of its own")
    if marks and re.sub(r"(?s)<!--.*?-->", "", text[start:end]).strip():
        line = text.count("\n", 0, start)
        raise RuntimeError(f"line {line + 1}: `{', '.join(marks)}` must be directly above its block")


def parse(text: str) -> list[Action | Block]:
    """Returns the steps of a page in their order."""
    steps: list[Action | Block] = []
    marks: dict[str, str] = {}
    position = 0
    for found in COMMENT_OR_BLOCK.finditer(text):
        check_prose(text, position, found.start(), marks)
        position = found.end()
        line = text.count("\n", 0, found.start())
        if word := found["word"]:
            argument = textwrap.dedent(found["argument"]).strip()
            check_comment(word, argument, line)
            if word in ACTIONS:
                steps.append(Action(word, argument, line))
            else:
                marks[word] = argument
            continue
        body = re.sub(f"(?m)^{found['indent']}", "", found["body"])
        if found["language"] == "console":
            steps.append(Block(marks, body, found["indent"], commands_of(body, line + 1)))
        elif "file" in marks or "checked-by" in marks:
            steps.append(Block(marks, body, found["indent"]))
        elif body.startswith("$ "):
            raise RuntimeError(f"line {line + 1}: a block with a prompt must be a console block, so that it is run")
        elif marks:
            raise RuntimeError(f"line {line + 1}: `{', '.join(marks)}` needs a console block")
        marks = {}
    check_prose(text, position, len(text), marks)
    if marks:
        raise RuntimeError(f"no block follows the last `{', '.join(marks)}`")
    return steps


def languages(steps: list[Action | Block]) -> set[str]:
    """Returns the languages that the blocks of a page need."""
    return {step.marks["needs"] for step in steps if isinstance(step, Block) and "needs" in step.marks}


def blocks_checked_by(check: str) -> dict[str, list[Block]]:
    """Returns the blocks that each page leaves to another check, which has Docker or another tool that they need."""
    return {name: [step for step in parse((DOCS / name).read_text()) if isinstance(step, Block) and step.marks.get("checked-by") == check]
            for name in CHECKED_PAGES[check]}


def check_that_blocks_are_read(name: str, steps: list[Action | Block]) -> None:
    """`name` is the page's path in the repository."""
    for step in steps:
        if isinstance(step, Block) and (check := step.marks.get("checked-by")) and name.removeprefix("docs/") not in CHECKED_PAGES[check]:
            raise RuntimeError(f"the check `{check}` does not read this page: add the page to CHECKED_PAGES in {Path(__file__).name}")


def with_outputs(text: str, outputs: list[tuple[Block, Command, list[str]]]) -> str:
    """Returns the page with the outputs of these commands replaced."""
    lines = text.split("\n")
    for block, command, output in sorted(outputs, key=lambda change: -change[1].output_line):
        check_output(output)
        lines[command.output_line:command.output_line + len(command.output)] = [(block.indent + line).rstrip() for line in output]
    return "\n".join(lines)


def check_output(output: list[str]) -> None:
    """Refuses an output that would be read back as something else."""
    if line := next((line for line in output if line.startswith(("$ ", "```"))), None):
        raise RuntimeError(f"a console block cannot show the output `{line}`; write `...` in its place")
