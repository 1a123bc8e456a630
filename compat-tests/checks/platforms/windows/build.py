"""Compiles the program and its tests for Windows, with MinGW."""

import re
from pathlib import Path

from rig import software, toolchain, wine
from rig.steps import require
from rig.toolchain import TARGET_DIR

TARGET = "x86_64-pc-windows-gnu"
# Parts of Windows 10. The libraries of MinGW and of Visual C++ are not.
SYSTEM_LIBRARIES = {
    "advapi32.dll", "api-ms-win-core-synch-l1-2-0.dll", "bcrypt.dll", "bcryptprimitives.dll", "crypt32.dll", "kernel32.dll", "msvcrt.dll",
    "ncrypt.dll", "ntdll.dll", "secur32.dll", "user32.dll", "userenv.dll", "winmm.dll", "ws2_32.dll",
}
# The job on Windows runs these tests.
NOT_UNDER_WINE = [
    # Wine 8 reports the end of a connection only when all its bytes have been read.
    "a_disconnect_is_detected_while_a_frame_waits_for_memory",
    # Wine's server peeks again and again at each socket with unread bytes. With a thousand, it is too busy to pass on a request.
    "a_thousand_members_share_a_group",
]


def cargo(subcommand: str, *flags: str) -> None:
    environment = {**toolchain.environment(), "CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER": "wine"}
    software.sh(["cargo", subcommand, *toolchain.flags(TARGET), *flags], cwd=software.REPOSITORY, env=environment, quiet=False)


def program() -> Path:
    cargo("build", "--bin", "ottla")
    return TARGET_DIR / TARGET / "debug/ottla.exe"


def imports_only_system_libraries(binary: Path) -> None:
    headers = software.sh(["x86_64-w64-mingw32-objdump", "--private-headers", binary])
    imported = {name.lower() for name in re.findall(r"DLL Name: (\S+)", headers)}
    require("kernel32.dll" in imported, "objdump has not listed the imports")
    require(imported <= SYSTEM_LIBRARIES, f"it also needs {sorted(imported - SYSTEM_LIBRARIES)}")


def clippy() -> None:
    software.need_rust_component("clippy", "clippy")
    # No other crate has code for only one system. With MinGW, the allowed lint also reports initializers that are `const`.
    cargo("clippy", "--package", "ottla-system", "--no-deps", "--", "-D", "warnings", "-A", "clippy::missing_const_for_thread_local")


def cargo_test() -> None:
    # Cargo cannot download crates in Wine's namespace.
    cargo("test", "--workspace", "--no-run")
    with wine.running():
        cargo("test", "--workspace", "--no-fail-fast", "--offline", "--", *(f"--skip={test}" for test in NOT_UNDER_WINE))
