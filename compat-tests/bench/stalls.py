"""Notices when the machine itself stands still, as a virtual one does while its host is busy.

A thread with real-time priority sleeps on each core. No process can keep it waiting, so if it wakes late, the core was not running."""

import contextlib
import os
import threading
import time
from collections.abc import Iterator

PERIOD = 0.005
# A round with a longer stall says little about a broker's tail latency.
STALLED_MS = 10


class Probe:
    """`longest_ms` stays 0 without the right to real-time priority: the load would then look like a stall."""

    def __init__(self) -> None:
        self.longest_ms = 0.0

    def _watch(self, core: int, done: threading.Event) -> None:
        try:
            os.sched_setaffinity(0, [core])
            os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
        except PermissionError:
            return
        before = time.monotonic()
        while not done.is_set():
            time.sleep(PERIOD)
            now = time.monotonic()
            self.longest_ms, before = max(self.longest_ms, (now - before - PERIOD) * 1000), now

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        done = threading.Event()
        threads = [threading.Thread(target=self._watch, args=(core, done)) for core in os.sched_getaffinity(0)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            done.set()
            for thread in threads:
                thread.join()
