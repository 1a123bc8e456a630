"""Finds the program `ottla`."""

import os
import platform
import shutil
import sys
from importlib import metadata
from pathlib import Path


def find() -> str:
    """`OTTLA_BINARY`, or else the binary of this wheel. Only an installation without one uses the path."""
    if sys.platform in ("win32", "cygwin"):
        raise FileNotFoundError("Ottla does not run on Windows. Run these tests in WSL, use Ottla's image with Testcontainers, or skip them on Windows.")
    if named := os.environ.get("OTTLA_BINARY"):
        if not (found := shutil.which(named)):
            raise FileNotFoundError(f"OTTLA_BINARY is {named!r}, which is not an executable file")
        return found
    site = Path(__file__).parent.parent
    for wheel in metadata.distributions(name="ottla", path=[str(site)]):
        recorded = [site / file for file in wheel.files or [] if file.name == "ottla"]
        # `pip install --target` moves the binary to bin/ after it has recorded another path.
        for candidate in [site / "bin/ottla", *recorded]:
            if candidate.is_file():
                return str(candidate)
    if not (found := shutil.which("ottla")):
        raise FileNotFoundError(f"This installation of Ottla has no binary for {sys.platform} on {platform.machine()}, and none is on the path. "
                                "Install the wheel for this platform if there is one, or build Ottla and name it in OTTLA_BINARY.")
    return found
