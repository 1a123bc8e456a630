"""The machine under a benchmark: its description, cores, memory and page cache."""

import mmap
import os
import platform
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

from bench.memory import megabytes_for, warm_memory
from rig import software

# The exit code of a benchmark for which this machine lacks something.
SKIPPED = 77


def describe() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    gibibytes = os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE / 2**30
    return f"{model[1] if model else platform.machine()}, {os.cpu_count()} cores, {gibibytes:.0f} GiB, Linux {platform.release().split('-')[0]}"


def readahead(directory: Path) -> str:
    """Of the disk that has the directory. A partition has that of its disk."""
    device = directory.stat().st_dev
    block = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")
    for path in (block / "queue/read_ahead_kb", block / "../queue/read_ahead_kb"):
        if path.exists():
            return f"{path.read_text().strip()} KiB of readahead"
    return "unknown readahead"


def java() -> str:
    return " ".join(subprocess.run(["java", "--version"], capture_output=True, text=True, check=True).stdout.split()[:2])


def commit() -> str:
    command = ["git", "rev-parse", "--short", "HEAD"]
    return subprocess.run(command, cwd=software.REPOSITORY, capture_output=True, text=True, check=False).stdout.strip() or "unknown"


def setup(binary: Path | None = None) -> str:
    """Names the machine and the build. The commit of a binary that was built elsewhere is not known."""
    return f"{describe()}; {'a prebuilt binary' if binary else f'commit {commit()}'}."


def cores() -> list[int]:
    """Brokers get the first, and clients the last."""
    return sorted(os.sched_getaffinity(0))


def pinned(core: int) -> tuple[str, ...]:
    return ("taskset", "-c", str(core))


def warm_page_cache(size: int) -> None:
    """Touches the free memory that the next `size` bytes of files will get; memory.py says why.

    Small pages come from fragments first, while large writes take whole free blocks, which are what a host takes back. So both are touched."""
    megabytes = megabytes_for(size)
    with mmap.mmap(-1, megabytes << 20, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS) as blocks:
        if Path("/sys/kernel/mm/transparent_hugepage").exists():
            blocks.madvise(mmap.MADV_HUGEPAGE)
        blocks[::mmap.PAGESIZE] = bytes(len(blocks) // mmap.PAGESIZE)
        warm_memory(megabytes // 2)


def evict(files: Iterable[Path]) -> None:
    """Takes files out of the page cache."""
    for path in files:
        with path.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
