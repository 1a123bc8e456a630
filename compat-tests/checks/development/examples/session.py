"""Follows one page as a reader does, on a computer of its own."""

import difflib
import os
import re
import shlex
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from checks.development.examples import page
from checks.development.examples.matching import ELLIPSIS, matches
from checks.development.examples.page import Action, Block, Command
from checks.development.examples.shell import Shell
from checks.platforms.computers.computer import FILES, Computer
from rig import software

# Only a hang takes this long, even on a busy machine.
# A crash test with all faults takes about a minute on an idle one.
TIMEOUT = 360
# With --rewrite, the output of a command that does not end is taken once it has not changed for this long.
QUIET_SECONDS = 4
# A command that keeps running without output gets this long to fail.
SILENT_SECONDS = 0.5
CTRL_C = "^C"
# The exit code of a command that Ctrl-C has ended.
INTERRUPTED = 130
# The shell's exit codes for a command that it cannot run. That is never the failure which a page wants to show.
NOT_STARTED = (126, 127)
READY = r"Ottla \S+ is ready|Kafka Server started"
# The paths of the test's computer, and how the manual shows them.
SHOWN_PATHS = {f"{FILES}/home": "/home/you", f"{FILES}/tmp": "/tmp", f"{FILES}/bin": "/usr/local/bin"}
SHOWN_DIRECTORY = "/home/you/project"


def wait(holds: Callable[[], object]) -> bool:
    deadline = time.monotonic() + TIMEOUT
    while not holds():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.01)
    return True


class Session:
    """The reader's terminals: one for the commands, and one for each program that keeps running."""

    def __init__(self, computer: Computer, is_rewriting: bool) -> None:
        self.computer = computer
        self.state = Path(tempfile.mkdtemp(dir=FILES), "shell-state")
        os.chown(self.state.parent, computer.user, computer.user)
        self.environment = {**computer.environment, "TERM": "xterm", "TZ": "UTC", "PAGER": "cat", "REPOSITORY": str(software.REPOSITORY)}
        self.is_rewriting = is_rewriting
        self.shell = self.new_shell()
        self.running: list[Shell] = []
        self.varying: list[str] = []
        self.differences: list[tuple[Block, Command, list[str]]] = []

    def new_shell(self) -> Shell:
        return Shell(self.computer.directory, self.environment, self.computer.user, self.computer.profile)

    def shown_output(self, shell: Shell) -> list[str]:
        lines = shell.output()
        for real, shown in {str(self.computer.directory): SHOWN_DIRECTORY, **SHOWN_PATHS}.items():
            lines = [line.replace(real, shown) for line in lines]
        return lines

    def run_hidden(self, script: str) -> str:
        self.shell.start(script)
        if not wait(lambda: self.shell.exit_code() is not None) or self.shell.exit_code():
            raise RuntimeError("\n".join([f"`{script}` has failed:", *self.shell.output()]))
        return "\n".join(self.shell.output())

    def start_in_new_terminal(self, command: str) -> Shell:
        self.run_hidden(f"{{ export -p; printf 'cd %q\\n' \"$PWD\"; }} > {self.state}")
        shell = self.new_shell()
        shell.start(f"{self.state.read_text()}{command}")
        self.running.append(shell)
        return shell

    def end_running(self, end: Callable[[Shell], None]) -> None:
        while self.running:
            shell = self.running.pop()
            if shell.exit_code() is None:
                end(shell)
            if not wait(lambda shell=shell: shell.exit_code() is not None):
                raise RuntimeError("\n".join(["a program does not stop:", *shell.output()]))

    def start_broker(self, arguments: str) -> None:
        self.end_running(Shell.press_ctrl_c)
        broker = self.start_in_new_terminal(f"ottla {arguments}")
        wait(lambda: broker.exit_code() is not None or re.search(READY, "\n".join(broker.output())))
        if broker.exit_code() is not None or not re.search(READY, "\n".join(broker.output())):
            raise RuntimeError("\n".join(["the broker has not started:", *broker.output()]))

    def act(self, action: Action) -> None:
        match action.word:
            case "broker":
                self.start_broker(action.argument)
            case "run":
                # Each line must succeed, and the variables that it sets must stay.
                self.run_hidden(" &&\n".join(f"{{ {line}\n}}" for line in action.argument.splitlines()))
            case "stop":
                self.end_running(Shell.press_ctrl_c)
            case "kill":
                self.end_running(Shell.kill_command)
            case "vary":
                self.varying.append(action.argument)

    def is_shown(self, block: Block, shown: list[str], real: list[str]) -> bool:
        return matches(shown, real, self.varying, "any-order" in block.marks)

    def wait_for_output(self, shell: Shell, block: Block, shown: list[str]) -> list[str]:
        """Waits until a command that does not end by itself has printed the lines of the page. Returns what it has printed."""
        last_output: list[str] = []
        last_change = time.monotonic()

        def is_done() -> bool:
            nonlocal last_output, last_change
            has_ended = shell.exit_code() is not None
            if (output := self.shown_output(shell)) != last_output:
                last_output, last_change = output, time.monotonic()
            is_quiet = self.is_rewriting and time.monotonic() - last_change > QUIET_SECONDS
            return has_ended or is_quiet or (bool(shown) and self.is_shown(block, [*shown, ELLIPSIS], output))

        if shown or self.is_rewriting:
            wait(is_done)
        else:
            time.sleep(SILENT_SECONDS)
        return last_output

    def run_until_ctrl_c(self, block: Block, command: Command) -> tuple[list[str], int]:
        self.shell.start(command.text)
        before = self.wait_for_output(self.shell, block, command.output[:command.output.index(CTRL_C)])
        if self.shell.exit_code() is not None:
            raise RuntimeError("\n".join(["it has ended before Ctrl-C", *before]))
        self.shell.press_ctrl_c()
        if not wait(lambda: self.shell.exit_code() is not None):
            raise RuntimeError("it does not end after Ctrl-C")
        code = self.shell.exit_code() or 0
        return [*before, CTRL_C, *self.shown_output(self.shell)[len(before):]], 0 if code == INTERRUPTED else code

    def run_to_its_end(self, block: Block, command: Command) -> tuple[list[str], int]:
        deadline = time.monotonic() + (3 * QUIET_SECONDS if self.is_rewriting else TIMEOUT)
        while True:
            self.shell.start(command.text)
            if not wait(lambda: self.shell.exit_code() is not None):
                raise RuntimeError("\n".join([f"it has not ended after {TIMEOUT} s", *self.shell.output()]))
            output, code = self.shown_output(self.shell), self.shell.exit_code() or 0
            is_right = self.is_shown(block, command.output, output) and (code == 0 or "fails" in block.marks)
            if is_right or "retry" not in block.marks or time.monotonic() > deadline:
                return output, code
            time.sleep(0.2)

    def run_command(self, block: Block, command: Command) -> int:
        """Runs a command and notes if its output differs from the page. Returns its exit code."""
        shown = command.output
        if "keeps-running" in block.marks and command is block.commands[-1]:
            shell = self.start_in_new_terminal(command.text)
            output, code = self.wait_for_output(shell, block, shown), 0
            if shell.exit_code() is not None:
                raise RuntimeError("\n".join(["it has ended, but should keep running", *output]))
            shown = [*shown, ELLIPSIS] if shown else shown
        elif CTRL_C in shown:
            output, code = self.run_until_ctrl_c(block, command)
        else:
            output, code = self.run_to_its_end(block, command)
        if code in NOT_STARTED or (code and "fails" not in block.marks):
            raise RuntimeError("\n".join([f"its exit code is {code}", *output]))
        if not self.is_shown(block, shown, output):
            self.differences.append((block, command, output))
        return code

    def run_block(self, block: Block) -> None:
        if path := block.marks.get("file"):
            self.run_hidden(f"mkdir -p \"$(dirname {path})\" && printf %s {shlex.quote(block.body)} > {path}")
            return
        codes = []
        for command in block.commands:
            try:
                codes.append(self.run_command(block, command))
            except RuntimeError as error:
                raise RuntimeError(f"line {command.output_line}: $ {command.text}\n{error}") from None
        if "fails" in block.marks and not any(codes):
            raise RuntimeError(f"line {block.commands[0].output_line}: the block is marked `fails`, but each of its commands has succeeded")

    def report(self) -> list[str]:
        lines = []
        for _, command, output in self.differences:
            difference = difflib.unified_diff(command.output, output, "the page", "the real output", lineterm="")
            lines += [f"line {command.output_line}: $ {command.text}", *difference]
        return lines


def follow_page(path: Path, setups: dict[str, str], is_rewriting: bool, computer: Computer) -> None:
    """Runs the steps of a page. `setups` has the shell commands that install each language whose blocks are to run."""
    text = path.read_text()
    session = Session(computer, is_rewriting)
    errors = []
    try:
        for setup in setups.values():
            session.run_hidden(setup)
        for step in page.parse(text):
            if isinstance(step, Action):
                session.act(step)
            elif "checked-by" not in step.marks and ("needs" not in step.marks or step.marks["needs"] in setups):
                session.run_block(step)
        session.end_running(Shell.press_ctrl_c)
    except RuntimeError as error:
        errors.append(str(error))
    if is_rewriting and session.differences:
        if path.read_text() != text:
            raise RuntimeError("the page was edited while its examples ran, so it is not rewritten")
        path.write_text(page.with_outputs(text, session.differences))
        print(f"{path.name}: {len(session.differences)} outputs are rewritten", flush=True)
    else:
        errors[:0] = session.report()
    if errors:
        raise RuntimeError("\n".join(errors))
