"""Runs the commands of the README and the tutorial, and compares their output with what the text promises.

A surprise fails, too: a question, a warning, a hint, a refused request, or a web UI that has gone."""

import contextlib
import os
import pty
import re
import signal

from checks.platforms.computers.computer import TIMEOUT, Computer
from rig import software
from rig.steps import expect, until

STARTS_A_BROKER = re.compile(r"ottla( cluster)?( --.*)?")
ALL_IN_SYNC = r"(?s)(Isr: \d,\d,\d.*){3}"
SURPRISE = re.compile(r"(?i)warn|error|\? ")
# The tutorial provokes this warning on purpose, with a producer that is not idempotent.
DUPLICATES = re.compile(r"Warning: up to 1 records? may be duplicated in payments-0")
CTRL_D = b"\x04"
# For each section of the tutorial, patterns in the output of the second terminal.
PROMISES = {
    "Start a broker": [],
    "Write and read records": [r"(?s)alice.*book.*alice.*lamp", "carol.*pen"],
    "Read in a group": ["book", "pen", "lamp", r"billing +orders +\d +\d +\d +1 "],
    "Crash the broker": [r"\Amug\n\Z"],
    "Lose a response": [DUPLICATES.pattern, r"(?m)^first\nfirst\nsecond\n\Z"],
    "Move to a cluster": ["Leader: 1", "Leader: 2", "Leader: 3", ALL_IN_SYNC],
    "Kill a node": ["book", "pen", "lamp", "mug", "chair", r"Isr: [13],[13]\s"],
    "Clean up": [],
}


def commands_by_section(page: str) -> dict[str, list[str]]:
    sections = {}
    for section in re.split(r"(?m)^## (?:\d+\. )?", (software.REPOSITORY / page).read_text())[1:]:
        blocks = re.findall(r"(?s)```sh\n(.*?)```", section)
        sections[section.splitlines()[0]] = [re.sub(r" +# .*", "", line) for line in "".join(blocks).splitlines()]
    return sections


def fetch_web_ui(computer: Computer, url: str) -> None:
    # Browsers use no proxy for their own computer.
    expect("<title>Ottla", computer.run(f"curl --silent --show-error --fail --location --noproxy '*' {url}"))


def enter(computer: Computer, command: str) -> str:
    """The output of a command that reads from a terminal, since programs ask questions only there."""
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, CTRL_D * 20)
        output = computer.start(command, terminal).wait()
    finally:
        os.close(keyboard)
        os.close(terminal)
    if SURPRISE.search(DUPLICATES.sub("", output) if "enable.idempotence=false" in command else output):
        raise RuntimeError(f"`{command}` has printed {output}")
    return output


def look_around(computer: Computer) -> None:
    """What a reader may try after any step."""
    fetch_web_ui(computer, "http://localhost:9404")
    expect(r"\AThere are no hints and no refused requests.\n\Z", enter(computer, "ottla hints"))
    enter(computer, "ottla topics list; ottla groups list")


def follow_readme(computer: Computer) -> None:
    lines = [line for line in commands_by_section("README.md")["Run"] if "docker" not in line]
    # A published README begins with ways to install a package.
    lines = lines[lines.index("cargo run --release") + 1:]
    with computer.serving("ottla"):
        expect(r"(?m)^1\n2\n3\n4\n5\n\Z", enter(computer, "\n".join(lines).replace("target/release/", "")))
        look_around(computer)


def follow_tutorial(computer: Computer) -> None:
    sections = commands_by_section("docs/tutorial.md")
    if sections.keys() != PROMISES.keys():
        raise RuntimeError(f"PROMISES needs the sections of the tutorial: {list(sections)}")
    with contextlib.ExitStack() as first_terminal:
        for title, commands in sections.items():
            if title == "Clean up":
                until("node 2 is in sync again", lambda: re.search(ALL_IN_SYNC, computer.run(sections["Kill a node"][-1])), TIMEOUT)
                first_terminal.close()
            output = ""
            for command in commands:
                if STARTS_A_BROKER.fullmatch(command):
                    first_terminal.close()
                    broker = first_terminal.enter_context(computer.serving(command)).process
                elif "%%" in command:
                    # The shell's name for the job that Ctrl-Z has stopped.
                    broker.send_signal(signal.SIGSTOP)
                    computer.run(command.replace("%%", str(broker.pid)))
                    broker.wait(TIMEOUT)
                else:
                    output += enter(computer, command)
            for pattern in PROMISES[title]:
                expect(pattern, output)
            if title != "Clean up":
                look_around(computer)
    if left := os.listdir(computer.directory) + os.listdir(computer.environment["TMPDIR"]):
        raise RuntimeError(f"the tutorial has left {left}")
