"""Notices other work on the machine during a measurement."""

import contextlib
import ctypes
import os
import time
from pathlib import Path

# A measurement does not count if other processes used more than this part of a core.
DISTURBED = 0.05
# Of the flags in /proc/PID/stat.
KERNEL_THREAD = 0x00200000
PR_SET_CHILD_SUBREAPER = 36


def adopt_orphans() -> None:
    """Daemons that this process starts stay its descendants, and so do not count as others."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def processes() -> dict[str, list[str]]:
    """The fields of /proc/PID/stat after the name."""
    found = {}
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            found[path.name] = (path / "stat").read_text().rpartition(")")[2].split()
    return found


def ours(found: dict[str, list[str]]) -> set[str]:
    """This process and its descendants."""
    family = {str(os.getpid())}
    while children := {process for process, fields in found.items() if fields[1] in family} - family:
        family |= children
    return family


def others() -> dict[str, float]:
    """The processor seconds of each process that is not ours, with those of its children that have ended.
    The kernel's own threads are not in it: what they write back is what the broker has written."""
    found = processes()
    family = ours(found)
    ticks = {process: sum(map(int, fields[11:15])) for process, fields in found.items() if process not in family and not int(fields[6]) & KERNEL_THREAD}
    return {process: used / os.sysconf("SC_CLK_TCK") for process, used in ticks.items()}


def stolen_seconds() -> float:
    """For how long a virtual machine's host has kept an average core waiting."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK") / os.sysconf("SC_NPROCESSORS_ONLN")


class Neighbours:
    def __init__(self) -> None:
        self.begun = time.monotonic()
        self.before = others()
        self.stolen_before = stolen_seconds()

    def used(self) -> dict[str, float]:
        return {process: max(0, seconds - self.before.get(process, 0)) for process, seconds in others().items()}

    def advice(self) -> str:
        """What to do about a disturbed measurement."""
        used = self.used()
        largest = max(used, key=used.__getitem__)
        return f"process {largest} or its children used the most: try again when they are idle"

    def share(self) -> float:
        """The part of a core that others have used since the beginning."""
        return sum(self.used().values()) / (time.monotonic() - self.begun)

    def steal(self) -> float:
        """The part of the time since the beginning that the host took. Nobody here can prevent that, so it is not in `share`."""
        return (stolen_seconds() - self.stolen_before) / (time.monotonic() - self.begun)
