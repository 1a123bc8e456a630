"""Measures the time and the memory of processes."""

import os
import subprocess
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rig.broker import Broker


@dataclass
class Result:
    seconds: float
    cpu_seconds: float
    megabytes: float


def measure(command: list[Any], source: Path, target: Path, is_quiet: bool = False) -> Result:
    """Peak memory is at least that of this script, which a child has until it starts the program."""
    with open(source, "rb") as stdin, open(target, "wb") as stdout:
        begun = time.monotonic()
        process = subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=subprocess.DEVNULL if is_quiet else None)
        _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        raise RuntimeError(f"{command} ended with {process.returncode}")
    return Result(time.monotonic() - begun, usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024 / 1e6)


def cpu_seconds(pid: int) -> float:
    """From the clock of clock_getcpuclockid(3), since /proc/PID/stat counts in steps of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def seed_cpu_seconds(binary: Path, seed: Path) -> float:
    """Of a broker that starts with the seed, and stops."""
    with tempfile.TemporaryDirectory() as directory, Broker(directory, binary=binary, settings=[f"ottla.seed.dir={seed}"]).format() as broker:
        before = os.times()
        broker.start().stop()
        after = os.times()
    return after.children_user + after.children_system - before.children_user - before.children_system
