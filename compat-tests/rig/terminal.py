"""A command whose input and output are a terminal, and a broker as a developer starts it there."""

import contextlib
import os
import pty
import re
import shlex
import signal
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

from rig.steps import until

TIMEOUT = 60


class Terminal:
    """It has colours only if `variables` have TERM."""

    def __init__(self, *command: str | Path, **variables: str) -> None:
        screen, device = pty.openpty()
        self.process = subprocess.Popen(command, stdin=device, stdout=device, stderr=device, env={"PATH": os.environ["PATH"], **variables})
        os.close(device)
        self._shown = b""
        self._reader = threading.Thread(target=self._read, args=[screen], daemon=True)
        self._reader.start()

    def _read(self, screen: int) -> None:
        # Linux reports the end as an error.
        with contextlib.suppress(OSError):
            while data := os.read(screen, 65536):
                self._shown += data
        os.close(screen)

    def text(self) -> str:
        return self._shown.decode(errors="replace").replace("\r\n", "\n")

    def see(self, pattern: str) -> re.Match:
        with contextlib.suppress(RuntimeError):
            until(pattern, lambda: re.search(pattern, self.text()) or not self._reader.is_alive(), TIMEOUT, pause=0.02)
        if found := re.search(pattern, self.text()):
            return found
        raise RuntimeError(f"{pattern!r} is not in\n{self.text()[-2000:]}")

    def wait(self) -> str:
        self.process.wait(TIMEOUT)
        self._reader.join(TIMEOUT)
        return self.text()

    def close(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        self.wait()


class LocalBroker:
    def __init__(self, binary: Path, terminal: Terminal) -> None:
        self.binary = binary
        self.terminal = terminal
        self.url = terminal.see(r"Web UI +(?:at )?(http\S+)\s")[1]
        self.address = terminal.see(r"(?:Kafka|Connect to) +([\w.]+:\d+)")[1]
        self.variables = {"OTTLA_BOOTSTRAP_SERVER": self.address, "OTTLA_FAULTS_URL": self.url}

    def run(self, command: str, text: str = "", code: int = 0) -> subprocess.CompletedProcess:
        """Runs one of Ottla's commands with pipes."""
        done = subprocess.run([self.binary, *shlex.split(command)], input=text, env=self.variables, capture_output=True, text=True, timeout=TIMEOUT,
                              check=False)
        if done.returncode != code:
            raise RuntimeError(f"{command!r} has ended with {done.returncode}: {done.stdout}{done.stderr}")
        return done

    def show(self, command: str) -> str:
        """What it prints on a terminal."""
        return Terminal(self.binary, *shlex.split(command), **self.variables).wait()


@contextlib.contextmanager
def local_broker(binary: Path, *settings: str) -> Iterator[LocalBroker]:
    overrides = [f"--override={setting}" for setting in ("offsets.topic.num.partitions=1", "ottla.http.listener=127.0.0.1:0", *settings)]
    with contextlib.closing(Terminal(binary, "--temporary", "--port=0", *overrides)) as terminal:
        yield LocalBroker(binary, terminal)
