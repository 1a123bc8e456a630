"""Seed folders, and nodes that start with them."""

import contextlib
import json
import re
import subprocess
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from rig.steps import require


def write_folder(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def contents(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in sorted(folder.rglob("*")) if path.is_file()}


def tool(*command: object, code: int = 0) -> subprocess.CompletedProcess[str]:
    done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
    require(done.returncode == code, f"{command[1:]} ended with {done.returncode}: {done.stdout[-1000:]}{done.stderr[-2000:]}")
    return done


def peak_megabytes(pid: int) -> float:
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) * 1024 / 1e6 if found else 0


def run_with_peak(command: list[str | Path]) -> tuple[float, float]:
    """Returns seconds and megabytes. The figure of wait4 would include this process's memory."""
    begun = time.monotonic()
    peak = 0.0
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        while process.poll() is None:
            peak = max(peak, peak_megabytes(process.pid))
            time.sleep(0.005)
    require(process.returncode == 0, f"{command} has failed")
    return time.monotonic() - begun, peak


@contextlib.contextmanager
def serving(command: Sequence[object], log: Path) -> Iterator[dict[str, Any]]:
    """Runs a node or cluster on free ports; gives its line of JSON."""
    words = [*map(str, command), "--port=0", "--json", "--stop-with-stdin", "--override=ottla.faults.enable=true"]
    with log.open("w") as errors, subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors) as process:
        assert process.stdout
        line = process.stdout.readline()
        require(line, f"it has not started: {log.read_text()[-2000:]}")
        yield json.loads(line)


def write_topics(folder: Path, topics: dict[str, int], records: int, size: int = 20, keys: int = 0) -> Path:
    """Topics with these numbers of partitions, so many records in each partition, and a group for each topic.
    With `keys`, the topics are compacted, and each partition has so many keys."""
    policy = ":1:compact" if keys else ""
    write_folder(folder, {"topics.txt": "".join(f"{name}:{count}{policy}\n" for name, count in topics.items()),
                          "offsets.csv": "".join(f"of-{name},{name},0,1\n" for name in topics)})
    for name, count in topics.items():
        starts = [f'"partition": {it % count}' + (f', "key": "k{it}"' if keys else "") for it in range(count * max(keys, 1))]
        lines = (f'{{{starts[it % len(starts)]}, "value": "{it:0{size}}"}}\n' for it in range(count * records))
        write_folder(folder, {f"records/{name}.jsonl": "".join(lines)})
    return folder
