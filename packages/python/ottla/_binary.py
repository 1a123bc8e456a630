"""Finds the program `ottla`."""

import os
import shutil
from importlib import metadata
from pathlib import Path


def find() -> str:
    """`OTTLA_BINARY`, or else the binary of this wheel. Only sources that were not installed use the path."""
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
        raise FileNotFoundError("The program ottla was not found: install Ottla's wheel, or set OTTLA_BINARY")
    return found
