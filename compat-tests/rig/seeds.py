"""Seed folders, and nodes that start with them."""

import contextlib
import json
import subprocess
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


@contextlib.contextmanager
def serving(command: Sequence[object], log: Path) -> Iterator[dict[str, Any]]:
    """Runs a node or cluster on free ports; gives its line of JSON."""
    words = [*map(str, command), "--port=0", "--json", "--stop-with-stdin", "--override=ottla.faults.enable=true"]
    with log.open("w") as errors, subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors) as process:
        assert process.stdout
        line = process.stdout.readline()
        require(line, f"it has not started: {log.read_text()[-2000:]}")
        yield json.loads(line)
