"""A Rust that compiles for other systems: rustup's if it has their standard libraries, otherwise conda-forge's."""

import os
import shutil
from pathlib import Path

from rig import software
from rig.software import sh

MACOS = "aarch64-apple-darwin"
TARGET_DIR = (software.WORK / "cross").resolve()
CONDA_RUST = "1.96.0"


def conda_rust() -> Path:
    host = sh(["rustc", "--print", "host-tuple"]).strip()
    packages = [f"{name}={CONDA_RUST}" for name in ("rust", "rust-src", f"rust-std-{host}", f"rust-std-{MACOS}")]
    recipe = " ".join(packages)
    directory = software.named("rust", recipe).resolve()
    create = ["micromamba", "create", "-q", "-y", "-p", directory / "env", "--override-channels", "-c", "conda-forge", "--no-deps", *packages]
    return software.once(directory, recipe, lambda: sh(create)) / "env"


class Toolchain:
    """One compiler for all of `targets`, so that they share their macros and build scripts."""

    def __init__(self, *targets: str) -> None:
        if shutil.which("rustup") and set(targets) <= set(sh(["rustup", "target", "list", "--installed"]).split()):
            self.conda = None
        elif shutil.which("micromamba"):
            self.conda = conda_rust()
        else:
            raise software.Missing(f"needs Rust for other systems; rustup target add {' '.join(targets)}")

    def environment(self, *tool_directories: Path) -> dict[str, str]:
        path = [*tool_directories, *([self.conda / "bin"] if self.conda else []), os.environ["PATH"]]
        environment = {**os.environ, "PATH": os.pathsep.join(map(str, path)), "CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}
        if self.conda:
            # For all targets, or each would rebuild the macros that they share.
            environment["RUSTC_BOOTSTRAP"] = "1"
        return environment

    def flags(self, target: str) -> list[str]:
        """For a subcommand of Cargo."""
        flags = ["--locked", "--target", target, "--target-dir", str(TARGET_DIR)]
        if self.conda and target != MACOS:
            flags.append("-Zbuild-std")
        return flags
