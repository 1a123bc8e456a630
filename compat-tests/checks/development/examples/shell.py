"""A shell on a terminal, which runs one command after the other and keeps its variables, as a reader's shell does."""

import contextlib
import fcntl
import os
import pty
import re
import shlex
import signal
import subprocess
import termios
import threading
from collections.abc import Sequence
from pathlib import Path

from checks.development.examples.matching import screen_lines

END = re.compile("\x1e(\\d+)\x1e")
ROWS_AND_COLUMNS = (50, 160)
CTRL_C = b"\x03"


class Shell:
    """Bash reads the commands from a pipe, so that the terminal shows only their output."""

    def __init__(self, directory: Path, environment: dict[str, str], user: int | None = None, profile: Sequence[str] = ()) -> None:
        self._terminal, device = pty.openpty()
        termios.tcsetwinsize(device, ROWS_AND_COLUMNS)
        modes = termios.tcgetattr(device)
        modes[3] &= ~termios.ECHO
        termios.tcsetattr(device, termios.TCSANOW, modes)
        script, self._script = os.pipe()
        if user:
            # Only their owner may open them again by name.
            os.fchown(script, user, user)
            os.fchown(device, user, user)
        self._process = subprocess.Popen(["bash", f"/dev/fd/{script}"], cwd=directory, env=environment, stdin=device, stdout=device, stderr=device,
                                         pass_fds=[script], start_new_session=True, user=user, group=user, extra_groups=[] if user else None,
                                         preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0))  # noqa: PLW1509
        os.close(device)
        os.close(script)
        self._written = b""
        threading.Thread(target=self._read, daemon=True).start()
        # With job control, Ctrl-C reaches only the command in the foreground.
        os.write(self._script, f"exec {script}<&-; set -m -o pipefail; trap : INT\n".encode())
        os.write(self._script, "".join(f"{line}\n" for line in profile).encode())

    def _read(self) -> None:
        # Linux reports the end of a terminal as an error.
        with contextlib.suppress(OSError):
            while data := os.read(self._terminal, 65536):
                self._written += data

    def start(self, command: str) -> None:
        """Begins a command. What background jobs have written since the last command is dropped."""
        self._written = b""
        os.write(self._script, f"eval {shlex.quote(command)}\nprintf '\\36%d\\36' $?\n".encode())

    def exit_code(self) -> int | None:
        """Returns the exit code of the last command, or None while it runs."""
        ended = END.search(self._written.decode(errors="replace"))
        return int(ended[1]) if ended else self._process.poll()

    def output(self) -> list[str]:
        """Returns the lines that the last command has shown so far."""
        return screen_lines(END.split(self._written.decode(errors="replace"))[0])

    def press_ctrl_c(self) -> None:
        os.write(self._terminal, CTRL_C)

    def kill_command(self) -> None:
        """Ends the command in the foreground as `kill -9` does."""
        os.killpg(os.tcgetpgrp(self._terminal), signal.SIGKILL)
