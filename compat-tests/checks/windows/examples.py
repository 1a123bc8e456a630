"""Runs compat-tests/run-on-windows under Wine, as the workflow does on Windows."""

import os
import tempfile
from pathlib import Path

from checks.windows import kit
from rig import software, wine


def run_kit(directory: Path, *options: str) -> None:
    python = wine.python()
    java = wine.java()
    node = wine.node()
    with wine.running():
        # conda-forge's Python has some of its DLLs in Library/bin.
        path = [python.parent, python.parent / "Library/bin", java.parent, node.parent]
        environment = {**os.environ, "WINEPATH": ";".join(map(wine.windows_path, path)), "JAVA_HOME": wine.windows_path(java.parents[1])}
        script = wine.windows_path(software.HERE / "run-on-windows")
        software.sh(["wine", python, script, wine.windows_path(directory), *options], env=environment, quiet=False)


def examples_and_libraries_pass_from_the_packages(binary: Path) -> None:
    wine.install()
    with tempfile.TemporaryDirectory(prefix="ottla-kit-") as directory:
        run_kit(kit.create(binary, Path(directory)))


STEPS = [examples_and_libraries_pass_from_the_packages]
