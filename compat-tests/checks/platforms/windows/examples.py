"""Runs compat-tests/run-on-windows under Wine, as the workflow does on Windows."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from checks.platforms.windows import kit
from rig import software, wine

# Node 26 crashes at its start under Wine 8, so only the job on Windows runs its steps.
STEPS_UNDER_WINE = ["archive", "python", "java", "spring", "go"]


def run_kit(directory: Path, *options: str) -> None:
    python = wine.python()
    java = wine.java()
    with wine.running(), tempfile.TemporaryDirectory(dir=wine.drive_c()) as temporary:
        # On the drive Z:, Wine warns whenever a program asks for the volume.
        copy = shutil.copytree(directory, Path(temporary, "kit"))
        # conda-forge's Python has some of its DLLs in Library/bin.
        path = [python.parent, python.parent / "Library/bin", java.parent]
        environment = {**os.environ, "WINEPATH": ";".join(map(wine.windows_path, path)), "JAVA_HOME": wine.windows_path(java.parents[1])}
        # Under Wine 8, the JVM sometimes crashes in ntdll's heap. That has not been seen with this selector; the job on Windows keeps the default.
        environment["JAVA_TOOL_OPTIONS"] = "-Djava.nio.channels.spi.SelectorProvider=sun.nio.ch.WindowsSelectorProvider"
        script = wine.windows_path(software.HERE / "run-on-windows")
        command = ["wine", python, script, wine.windows_path(copy), *options]
        # Under Wine 8, Python does not start if its output is a file of Linux.
        with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace") as tests:
            for line in tests.stdout:
                print(f"      {line}", end="", flush=True)
    if tests.returncode != 0:
        raise RuntimeError(f"run-on-windows ended with {tests.returncode}")


def examples_and_libraries_pass_from_the_packages(binary: Path) -> None:
    wine.install()
    with tempfile.TemporaryDirectory(prefix="ottla-kit-") as directory:
        run_kit(kit.create(binary, Path(directory)), *(f"--step={name}" for name in STEPS_UNDER_WINE))


STEPS = [examples_and_libraries_pass_from_the_packages]
