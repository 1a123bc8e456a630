"""The profile-guided build: a short run of its training, and docker/compile on a tiny workspace."""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from rig import add_option, software, tiny_workspace
from rig.software import sh
from rig.steps import expect, isolated, require, run_steps, total

# Known not to pass -Cprofile-* on to clang. Older versions do, which breaks the build on macOS.
MIN_CC = (1, 11, 3)


def the_training_runs_with_any_environment() -> None:
    software.need("openssl")
    # In the Dockerfile, it has only Debian's Python.
    python = "/usr/bin/python3" if Path("/etc/debian_version").exists() and Path("/usr/bin/python3").exists() else sys.executable
    sh([python, software.HERE / "train", "--scale", "0.002", software.ottla()], env=os.environ | {"KAFKA_NODE_ID": "invalid"})


def c_code_gets_no_profile() -> None:
    packages = tomllib.loads((software.REPOSITORY / "Cargo.lock").read_text())["package"]
    [version] = [package["version"] for package in packages if package["name"] == "cc"]
    require(tuple(map(int, version.split("."))) >= MIN_CC, f"the crate cc {version} is too old")


def compile_dist(source: Path, status: int = 0, **variables: str) -> tuple[str, str]:
    """The binary's path, and the messages."""
    environment = os.environ | {"CARGO_TARGET_DIR": "target", "CARGO_TERM_COLOR": "never", "PGO": "auto"} | variables
    done = subprocess.run([source / "docker/compile", "dist"], env=environment, capture_output=True, text=True, check=False)
    require(done.returncode == status, f"docker/compile ended with {done.returncode}\n{done.stderr}")
    return done.stdout.strip(), done.stderr


def the_profile_reaches_a_library(source: Path) -> None:
    binary, log = compile_dist(source, PGO="required")
    expect("first generated release", sh([binary], cwd=source))
    require(not list(source.glob("*.profraw")), "the binary is instrumented")
    require(not re.search("mismatch.*busy", log), log)
    if "LLD" in sh(["readelf", "--string-dump=.comment", binary]):
        expect(r"\.text\.hot\s.*busy", sh(["objdump", "--syms", binary]))


def a_second_call_does_nothing(source: Path) -> None:
    _, log = compile_dist(source)
    require(not re.search("Compiling|trained", log), log)


def a_new_profile_compiles_the_dependencies_again(source: Path) -> None:
    (source / "compat-tests/rig/training/added.py").write_text("# another load\n")
    expect(f"(?s)trained.*Compiling {tiny_workspace.DEPENDENCY}", compile_dist(source)[1])


def a_failed_training_fails_each_build(source: Path) -> None:
    (source / "compat-tests/train").write_text("raise SystemExit(1)\n")
    for _ in range(2):
        expect("the training failed", compile_dist(source, status=1)[1])


def without_the_right_tool_the_build_is_plain_or_fails(source: Path) -> None:
    # No llvm-profdata on this machine has the version that this compiler claims.
    compiler = source / "programs/rustc"
    compiler.parent.mkdir()
    real = Path(sh(["rustc", "--print", "sysroot"]).strip(), "bin/rustc")
    compiler.write_text(f'#!/bin/sh\n"{real}" "$@" | sed "s/^LLVM version: /&9/"\n')
    compiler.chmod(0o755)
    path = f"{compiler.parent}:{os.environ['PATH']}"
    expect("PGO is required, but llvm-profdata", compile_dist(source, status=1, PATH=path, PGO="required")[1])
    binary, log = compile_dist(source, PATH=path, RUSTC=str(real))
    expect("building plain dist.*llvm-profdata", log)
    expect("first generated release", sh([binary]))


def options(parser: argparse.ArgumentParser) -> None:
    add_option.quick(parser, "leave out docker/compile, which needs llvm-profdata")


def run(arguments: argparse.Namespace) -> tuple[int, int, int]:
    counts = [run_steps([the_training_runs_with_any_environment, c_code_gets_no_profile])]
    if not arguments.quick:
        with isolated("docker/compile", counts):
            counts.append(run_on_a_tiny_workspace())
    return total(counts)


def run_on_a_tiny_workspace() -> tuple[int, int, int]:
    software.need_linux("the sections of the binary")
    software.need("nm")
    profdata = Path(sh(["rustc", "--print", "target-libdir"]).strip()).with_name("bin") / "llvm-profdata"
    if "LLVM_PROFDATA" not in os.environ and not profdata.exists():
        software.add_rust_component("llvm-tools", "llvm-profdata")
    steps = [the_profile_reaches_a_library, a_second_call_does_nothing, a_new_profile_compiles_the_dependencies_again,
             a_failed_training_fails_each_build, without_the_right_tool_the_build_is_plain_or_fails]
    with tempfile.TemporaryDirectory() as scratch:
        source = Path(scratch, "a clone")
        tiny_workspace.create(source)
        return run_steps(steps, source)
