"""What Cargo needs to compile for other systems."""

import os
import shutil
from pathlib import Path

from rig import software
from rig.software import sh

TARGET_DIR = (software.WORK / "cross").resolve()


def need_target(target: str) -> None:
    """Installs the standard library for `target`, unless Rust has it."""
    if Path(sh(["rustc", "--print", "target-libdir", "--target", target]).strip()).is_dir():
        return
    if not (software.can_install() and shutil.which("rustup")):
        raise software.Missing(f"needs Rust for another system; rustup target add {target}")
    sh(["rustup", "target", "add", target])


def environment(*tool_directories: Path) -> dict[str, str]:
    path = os.pathsep.join(map(str, [*tool_directories, os.environ["PATH"]]))
    return {**os.environ, "PATH": path, "CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}


def flags(target: str) -> list[str]:
    """For a subcommand of Cargo."""
    need_target(target)
    return ["--locked", "--target", target, "--target-dir", str(TARGET_DIR)]
