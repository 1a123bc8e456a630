"""Finds the program `ottla`."""

import os
import platform
import shutil
import sys
from importlib import metadata
from pathlib import Path


def find() -> str:
    """`OTTLA_BINARY`, or else the binary of this wheel. Only an installation without one uses the path."""
    if named := os.environ.get("OTTLA_BINARY"):
        if not (found := shutil.which(named)):
            raise FileNotFoundError(f"OTTLA_BINARY is {named!r}, which is not an executable file")
        return found
    program = "ottla.exe" if sys.platform == "win32" else "ottla"
    site = Path(__file__).parent.parent
    for wheel in metadata.distributions(name="ottla", path=[str(site)]):
        recorded = [site / file for file in wheel.files or [] if file.name == program]
        # `pip install --target` moves the binary to bin/ after it has recorded another path.
        for candidate in [site / "bin" / program, *recorded]:
            if candidate.is_file():
                return str(candidate)
    if not (found := shutil.which(program)):
        raise FileNotFoundError(f"This installation of Ottla has no binary for {sys.platform} on {platform.machine()}, and none is on the path. "
                                "Install the wheel for this platform if there is one, or build Ottla and name it in OTTLA_BINARY.")
    return found
