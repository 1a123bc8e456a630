"""One client makes one mistake, on a computer of its own: a network namespace with only loopback, where the broker has its usual ports."""

import contextlib
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from rig.broker import STARTED
from rig.first_applications import JAVA, KCAT, Process, translated
from rig.steps import require, until

ADDRESS = "localhost:9092"
# How long a program may take to start on a busy machine.
START_SECONDS = 300
Settings = Mapping[str, object]
CONSUMER = {"group.id": "billing", "auto.offset.reset": "earliest"}
# A busy machine must not be the cause of a timeout. The mistakes whose message is a timeout set their own.
PRODUCERS: dict[str, Settings] = {JAVA: {"max.block.ms": START_SECONDS * 1000}}


def is_in(message: str, output: str) -> bool:
    """An ellipsis stands for a part of the line that varies."""
    return bool(re.search(".*".join(map(re.escape, message.split("…"))), output))


class Trial:
    """`messages` are those that the page gives for this client and this mistake."""

    def __init__(self, stack: contextlib.ExitStack, directory: Path, binary: Path, client: str, programs: Mapping[str, Sequence[object]],
                 messages: Sequence[str], seconds: float) -> None:
        self.stack, self.directory, self.binary, self.client = stack, directory, binary, client
        self.programs, self.messages, self.seconds = programs, messages, seconds
        self.broker: Process | None = None
        self.failures: list[Process] = []
        # The beginning of each client's command.
        self.prefix: Sequence[str] = ()

    def spawn(self, *command: object, **variables: object) -> Process:
        return self.stack.enter_context(Process(command, self.directory, variables))

    def replace_in_etc(self, name: str, text: str) -> None:
        """Only the clients that start from now on see this file."""
        (self.directory / name).write_text(text)
        self.prefix = ["unshare", "--mount", "sh", "-c", f'mount --bind {name} /etc/{name} && exec "$@"', "sh"]

    def start(self, *words: str, topics: str = "orders") -> None:
        """Starts the broker, or restarts it. Words with an equals sign are settings."""
        if self.broker:
            self.broker.process.terminate()
            self.broker.process.wait()
        flags = [f"--override={word}" if "=" in word else word for word in words]
        broker = self.broker = self.spawn(self.binary, *flags, **({"KAFKA_CREATE_TOPICS": topics} if topics else {}))
        until("the broker starts", lambda: STARTED.decode() in broker.output() or broker.has_ended(), START_SECONDS)
        require(not broker.has_ended(), f"the broker has ended:\n{broker.output()}")

    def ottla(self, command: str, text: str = "") -> str:
        done = subprocess.run([self.binary, *command.split()], input=text, capture_output=True, text=True, cwd=self.directory, timeout=START_SECONDS, check=False)
        require(done.returncode == 0, f"ottla {command}: {done.stderr}")
        return done.stdout

    def fill(self, flags: str = "") -> None:
        self.ottla(f"produce orders {flags}", "book" * 100 + "\n")

    def launch(self, action: str, settings: Settings | None = None, address: str = ADDRESS, topic: str = "orders", program: str = "",
               **variables: object) -> Process:
        """A consumer or transaction waits in its handler until its input is ended."""
        defaults = {"consume": CONSUMER, "produce": PRODUCERS.get(self.client, {})}.get(action, {})
        words = translated(program or self.client, {**defaults, **(settings or {})})
        return self.spawn(*self.prefix, *self.programs[program or self.client], action, address, topic, *words, **variables)

    def fails(self, actions: str, settings: Settings | None = None, hint: str = "", **more: object) -> None:
        """Runs the actions side by side. Only kcat has `list`."""
        self.watch(*(self.launch(action, settings, **more) for action in actions.split() if action != "list" or self.client == KCAT), hint=hint)

    def watch(self, *processes: Process, hint: str = "") -> None:
        """Lets the processes run until they have printed the page's messages, and the broker has the hint. Many would retry without end."""
        self.failures += [process.end_input() for process in processes]
        with contextlib.suppress(RuntimeError):
            until("one has started", lambda: any(it.output() or it.has_ended() for it in processes), START_SECONDS, pause=0.5)
            until("they fail", lambda: (self.messages and not self.missing()) or all(map(Process.has_ended, processes)), self.seconds, pause=0.5)
        if hint:
            until(f"the broker has the hint {hint!r}", lambda: re.search(hint, self.ottla("hints")), self.seconds, pause=1)
        for process in processes:
            process.kill()

    def missing(self) -> list[str]:
        output = "\n".join(map(Process.output, self.failures))
        return [message for message in self.messages if not is_in(message, output)]

    def works(self, action: str, settings: Settings | None = None, **more: object) -> None:
        self.succeeds(self.launch(action, settings, **more))

    def succeeds(self, process: Process) -> None:
        with contextlib.suppress(RuntimeError):
            until("it ends", process.end_input().has_ended, START_SECONDS)
        require(process.has_printed("done"), f"the remedy does not help:\n{process.output()[-1500:]}")
        process.kill()

    def in_handler(self, action: str, settings: Settings | None = None, **more: object) -> Process:
        process = self.launch(action, settings, **more)
        until("the handler runs", lambda: process.has_printed("record") or process.has_ended(), START_SECONDS)
        require(not process.has_ended(), f"the handler has not run:\n{process.output()[-1500:]}")
        return process
