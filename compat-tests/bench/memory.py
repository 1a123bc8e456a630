"""Prepares the machine's memory for a measurement."""

import mmap


def warm_memory(megabytes):
    """Uses memory before a load does. On a virtual machine, the first use of a page that was free for some seconds costs more than
    writing it, which would be counted as the broker's work."""
    with open("/proc/meminfo") as file:
        available = next(int(line.split()[1]) for line in file if line.startswith("MemAvailable:"))
    mmap.mmap(-1, min(megabytes << 20, available << 9), flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE).close()


def megabytes_for(size: float) -> int:
    """What to touch for a load that writes so many bytes. More would only cost time: up to 2 s for each gigabyte."""
    return int(size * 1.25 / 2**20) + 128
