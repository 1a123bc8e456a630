"""Runs programs for Windows under Wine, in a network namespace with only loopback. Needs root, on x86-64."""

import contextlib
import ctypes
import functools
import os
import platform
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from rig import network, software
from rig.environment import own_environment
from rig.software import sh

MINGW = "x86_64-w64-mingw32-gcc"
# Rust's standard library takes random numbers from this library, which Wine 8 lacks.
RANDOM_LIBRARY = "bcryptprimitives.dll"
RANDOM_EXPORTS = "EXPORTS\nProcessPrng=advapi32.SystemFunction036\n"
# Wine 8 aborts a program that calls CopyFile2 or queries WMI. Without them, shutil and platform use older calls.
PYTHON_FOR_WINE = "import _winapi, sys\ndel _winapi.CopyFile2\nsys.modules['_wmi'] = None\n"
VARIABLES = {
    "WINEDEBUG": "-all",
    # Wine would offer to download .NET and a browser engine, and add entries to the user's menus.
    "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe=",
    # The locale decides how Wine encodes the names of files.
    "LC_ALL": "C.UTF-8",
    "DISPLAY": "",
}
# The flag of personality(2) that turns off the randomization of addresses.
ADDR_NO_RANDOMIZE = 0x0040000


def install() -> None:
    software.need_linux("Wine in a network namespace")
    if platform.machine() != "x86_64":
        raise software.Missing("needs an x86-64 processor, for Wine")
    software.need("wine", MINGW, "ip")
    if reason := network.missing():
        raise software.Missing(reason)


def runtime(package: str) -> Path:
    """The directory of conda-forge's package for Windows."""
    if not shutil.which("micromamba"):
        raise software.Missing(f"needs micromamba, to install {package} for Windows from conda-forge")
    directory = software.named("windows", package).resolve()
    create = ["micromamba", "create", "-q", "-y", "-p", directory / "env", "--platform", "win-64", "--override-channels", "-c", "conda-forge", package]
    return software.once(directory, package, lambda: sh(create, env={**os.environ, "CONDA_OVERRIDE_WIN": "10"})) / "env"


def python() -> Path:
    directory = runtime("python=3.14")
    # Virtual environments import it, too.
    (directory / "Lib/sitecustomize.py").write_text(PYTHON_FOR_WINE)
    return directory / "python.exe"


def java() -> Path:
    return runtime("openjdk=25") / "Library/lib/jvm/bin/java.exe"


def drive_c() -> Path:
    return Path(os.environ["WINEPREFIX"]) / "drive_c"


def windows_path(path: Path) -> str:
    """What a program for Windows calls this file."""
    path = path.absolute()
    name = f"C:/{path.relative_to(drive_c())}" if path.is_relative_to(drive_c()) else f"Z:{path}"
    return name.replace("/", "\\")


def temporary_directory() -> Path:
    """The directory that programs know as %TEMP%."""
    return drive_c() / "Temp"


def launcher(program: Path, directory: Path) -> Path:
    """A script with the program's name that runs it. The process stays the same: SIGKILL ends the program, and SIGINT is its Ctrl-C."""
    script = directory / program.name
    script.write_text(f'#!/bin/sh\nexec wine {shlex.quote(str(program.absolute()))} "$@"\n')
    script.chmod(0o755)
    return script


def is_launcher(binary: Path | str | None) -> bool:
    return str(binary).endswith(".exe")


def _run_detached(*command: str) -> None:
    """Wine's services inherit the output of the command that starts them, so a pipe would never end."""
    with tempfile.TemporaryFile("w+") as output:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=600, check=False)
        if done.returncode != 0:
            output.seek(0)
            raise RuntimeError(f"{' '.join(command)} ended with {done.returncode}\n{output.read()}")


def _configure() -> None:
    _run_detached("wine", "winecfg", "-v", "win10")
    library = drive_c() / "windows/system32" / RANDOM_LIBRARY
    if not library.exists():
        exports = library.with_suffix(".def")
        exports.write_text(RANDOM_EXPORTS)
        sh([MINGW, "-shared", "-o", library, exports])
    # Its default place depends on the version of Wine.
    for name in ("TEMP", "TMP"):
        _run_detached("wine", "reg", "add", r"HKCU\Environment", "/f", "/v", name, "/d", windows_path(temporary_directory()))
    temporary_directory().mkdir()


@functools.cache
def _shared_prefix() -> tempfile.TemporaryDirectory:
    """A prefix has 700 MB, so this process keeps one until it ends."""
    return tempfile.TemporaryDirectory(prefix="ottla-wine-")


@contextlib.contextmanager
def _fixed_addresses() -> Iterator[None]:
    """Wine needs one fixed address, where Linux now and then puts the heap. The program then ends with 1 before it has started."""
    personality = ctypes.CDLL(None).personality
    before = personality(0xFFFFFFFF)
    personality(before | ADDR_NO_RANDOMIZE)
    try:
        yield
    finally:
        personality(before)


@contextlib.contextmanager
def running(prefix: Path | None = None) -> Iterator[None]:
    """Within the block, the command `wine` runs programs as on Windows 10. Its end ends them all.

    This thread and its processes reach only each other, so download everything before. Wine's files are in `prefix`, or else temporary."""
    install()
    with own_environment(), network.loopback_only(), _fixed_addresses():
        # With only 127.0.0.1, glibc resolves nothing for a client that asks for IPv4 with AI_ADDRCONFIG, as librdkafka can.
        sh(["ip", "address", "add", "127.0.0.2/8", "dev", "lo"])
        prefix = prefix or Path(_shared_prefix().name)
        prefix.mkdir(parents=True, exist_ok=True)
        os.environ.update(VARIABLES, WINEPREFIX=str(prefix.resolve()))
        # The server creates all sockets, so it has to start in this namespace. This fails if the prefix has one already.
        _run_detached("wineserver", "--persistent")
        try:
            _run_detached("wine", "cmd", "/c", "exit")
            if not temporary_directory().exists():
                _configure()
            yield
        finally:
            subprocess.run(["wineserver", "--kill"], check=False)
            subprocess.run(["wineserver", "--wait"], check=False)
