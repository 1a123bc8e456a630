"""Runs ruff on Python files, and mypy on those that are no tests, except for the files in `unlinted.txt`."""

import subprocess
from pathlib import Path

from rig import software

RUFF = "ruff==0.17.8"
MYPY = "mypy==2.5.0"


def is_python(name):
    path = software.REPOSITORY / name
    return path.is_file() and (path.suffix == ".py" or path.read_bytes().startswith(b"#!/usr/bin/env python"))


def is_test(name):
    return name.startswith("compat-tests/") or Path(name).name.startswith("test_")


def passes(package, *arguments):
    command = [software.venv(package), "-m", *arguments]
    return subprocess.run(command, cwd=software.REPOSITORY, check=False).returncode == 0


def run(_arguments):
    older = (software.HERE / "unlinted.txt").read_text().splitlines()
    listed = software.sh(["git", "ls-files", "--cached", "--others", "--exclude-standard"], cwd=software.REPOSITORY)
    files = [name for name in listed.splitlines() if name not in older and is_python(name)]
    results = [passes(RUFF, "ruff", "check", "--no-cache", "--line-length=160", "--config", "src = ['compat-tests']", *files)]
    if source := [name for name in files if not is_test(name)]:
        flags = ["--strict", "--follow-imports=silent", "--scripts-are-modules", "--cache-dir", software.WORK / "mypy"]
        results.append(passes(MYPY, "mypy", *flags, *source))
    return results.count(True), results.count(False)
