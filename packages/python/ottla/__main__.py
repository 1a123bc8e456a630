"""`python -m ottla` is the command `ottla`. On Windows, the folder into which pip installs commands is often not on the path."""

import os
import signal
import subprocess
import sys

from . import _binary


def _run(command: list[str]) -> None:
    if sys.platform == "win32":
        # Windows cannot replace a process. Its console sends these to the program too, whose end we wait for.
        for number in signal.SIGINT, signal.SIGBREAK:
            signal.signal(number, lambda *_: None)
        sys.exit(subprocess.call(command))
    else:
        os.execv(command[0], command)


if __name__ == "__main__":
    try:
        _run([_binary.find(), *sys.argv[1:]])
    except OSError as error:
        sys.exit(str(error))
