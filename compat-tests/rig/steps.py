"""Checks that consist of steps: functions that raise an error if they fail."""

import contextlib
import re
import subprocess
import time


def run_steps(steps, *arguments):
    """Calls each step with the arguments; returns how many passed and failed."""
    failed = 0
    for step in steps:
        name = step.__name__.replace("_", " ")
        try:
            step(*arguments)
            print(f"ok    {name}", flush=True)
        except (OSError, RuntimeError, subprocess.TimeoutExpired) as error:
            failed += 1
            print(f"FAIL  {name}: {error}", flush=True)
    return len(steps) - failed, failed


def expect(pattern, text):
    if not re.search(pattern, text):
        raise RuntimeError(f"{pattern!r} is not in\n{text[-2000:]}")


def until(what, holds, seconds=60):
    """Waits until a function returns something true. It may fail to connect before."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if holds():
                return
        time.sleep(0.2)
    raise RuntimeError(f"not within {seconds} s: {what}")
