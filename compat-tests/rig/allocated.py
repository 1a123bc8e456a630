"""The bytes that a process has allocated, as allocated.c reports them. Needs glibc and a C compiler."""

import time
from pathlib import Path

from rig import software

PERIOD_SECONDS = 0.1


def build(directory: Path) -> Path:
    library = directory / "allocated.so"
    software.sh(["cc", "-shared", "-fPIC", "-pthread", "-o", library, Path(__file__).with_suffix(".c")])
    return library


def prefix(library: Path, report: Path) -> list[str]:
    """What to put before a command, so that the process writes `report`."""
    # Freed memory in the caches of threads would count as allocated, and they fill up for an hour.
    return ["env", "GLIBC_TUNABLES=glibc.malloc.tcache_count=0", f"LD_PRELOAD={library}", f"ALLOCATED_FILE={report}"]


def at_rest(report: Path) -> int:
    """The least of the next few reports, which leaves out buffers that are in use for a moment."""
    samples = []
    for _ in range(5):
        before = report.stat().st_mtime_ns
        deadline = time.monotonic() + 30
        while report.stat().st_mtime_ns == before:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{report} is no longer written")
            time.sleep(PERIOD_SECONDS / 10)
        samples.append(int(report.read_text()))
    return min(samples)
