"""Links the program for macOS on arm64, and runs the one for Linux on arm64 under qemu.

The program for macOS is not run, and its tests are only type-checked. Zig compiles the C libraries and links, so no SDK is needed.
The standard libraries come from rustup.
The image's static binary is built by docker/compile, with Debian's GCC.
On Linux, records of all codecs must survive kill -9."""

import argparse
import random
import shlex
import struct
import subprocess
import tempfile
from pathlib import Path

from rig import add_option, software, toolchain
from rig.broker import Broker
from rig.software import sh
from rig.steps import require, run_steps, select_steps
from rig.toolchain import TARGET_DIR

MACOS = "aarch64-apple-darwin"
LINUX = "aarch64-unknown-linux-gnu"
SYSROOT = Path("/usr/aarch64-linux-gnu")
ZIG = ("ziglang==0.17.1", "cargo-zigbuild==0.25.1")
# The magic number of 64-bit Mach-O, and CPU_TYPE_ARM64.
MACH_O_ARM64 = struct.pack("<II", 0xFEEDFACF, 0x0100000C)
# In the order of their numbers in a batch's attributes.
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
# Zig describes only libSystem. chrono, which object_store uses, asks this framework of every Mac for the time zone.
CORE_FOUNDATION = """--- !tapi-tbd
tbd-version: 4
targets: [ arm64-macos ]
install-name: '/System/Library/Frameworks/CoreFoundation.framework/Versions/A/CoreFoundation'
exports:
  - targets: [ arm64-macos ]
    symbols: [ _CFRelease, _CFStringGetBytes, _CFStringGetCStringPtr, _CFStringGetLength,
               _CFTimeZoneCopySystem, _CFTimeZoneGetName, _CFTimeZoneResetSystem ]
...
"""


def cargo(subcommand, target, *flags):
    environment = toolchain.environment(software.venv(*ZIG).parent.resolve())
    sh(["cargo-zigbuild", subcommand, *toolchain.flags(target), *flags], cwd=software.REPOSITORY, env=environment)


def build(target, *rustc_flags):
    cargo("rustc", target, "--bin", "ottla", "--", *rustc_flags)
    return TARGET_DIR / target / "debug/ottla"


def macos_binary_links():
    framework = TARGET_DIR / "frameworks/CoreFoundation.framework"
    framework.mkdir(parents=True, exist_ok=True)
    (framework / "CoreFoundation.tbd").write_text(CORE_FOUNDATION)
    with open(build(MACOS, "-L", f"framework={framework.parent}"), "rb") as binary:
        require(binary.read(len(MACH_O_ARM64)) == MACH_O_ARM64, "not a Mach-O file for arm64")


def macos_tests_compile():
    cargo("check", MACOS, "--tests")


def kcat(broker, topic, *arguments, records=b""):
    command = ["kcat", "-q", "-b", broker.address, "-t", topic, "-p", "0", "-m", "60", *arguments]
    done = subprocess.run(command, input=records, capture_output=True, timeout=180, check=False)
    require(done.returncode == 0, f"{done.stderr.decode()}\n{broker.tail()}")
    return done.stdout


def stored_codecs(broker, topic):
    log = (broker.data / f"{topic}-0/{0:020}.log").read_bytes()
    position = 0
    while position < len(log):
        length, attributes = struct.unpack_from(">8xi9xh", log, position)
        yield CODECS[attributes & 7]
        position += 12 + length


def keeps_records_of_all_codecs_through_a_kill(*qemu_arguments: str | Path) -> None:
    software.need("kcat", "qemu-aarch64")
    numbers = random.Random(1)
    records = "".join(f"{index} {numbers.randbytes(20).hex() * numbers.randint(1, 10)}\n" for index in range(2000)).encode()
    with tempfile.TemporaryDirectory(prefix="ottla-cross-") as directory:
        emulated = Path(directory) / "ottla"
        emulated.write_text(f'#!/bin/sh\nexec qemu-aarch64 {shlex.join(map(str, qemu_arguments))} "$@"\n')
        emulated.chmod(0o755)
        with Broker(directory, binary=emulated).format() as broker:
            for copies in (1, 2):
                broker.kill()
                broker.start()
                for codec in CODECS:
                    kcat(broker, codec, "-P", "-X", f"compression.codec={codec}", "-X", "enable.idempotence=true", records=records)
                    require(codec in stored_codecs(broker, codec), f"kcat did not use {codec}")
                    read = kcat(broker, codec, "-C", "-o", "beginning", "-e", "-X", "check.crcs=true")
                    require(read == records * copies, f"{codec}: other records after start {copies}")
            # A static glibc resolves names without its modules.
            sh([emulated, "healthcheck", "--timeout", "60", "--bootstrap-server", f"localhost:{broker.address.rpartition(':')[2]}"])
            require(broker.stop() == 0, broker.tail())


def arm64_linux_keeps_records_of_all_codecs_through_a_kill() -> None:
    if not (SYSROOT / "lib/libgcc_s.so.1").exists():
        software.need("arm64 libraries")
    keeps_records_of_all_codecs_through_a_kill("-L", SYSROOT, build(LINUX))


def static_arm64_binary_of_the_image_links_and_serves() -> None:
    """With the script that the Dockerfile uses on a Mac, and like there with Debian's GCC and glibc."""
    software.need("aarch64-linux-gnu-gcc")
    if not (SYSROOT / "lib/libc.a").exists():
        software.need("arm64 headers")
    toolchain.need_target(LINUX)
    environment = toolchain.environment() | {"CARGO_TARGET_DIR": str(TARGET_DIR)}
    binary = sh(["bash", software.REPOSITORY / "docker/compile", "dev", "--arm64"], env=environment).splitlines()[-1]
    require("INTERP" not in sh(["aarch64-linux-gnu-readelf", "--program-headers", binary]), "it needs a loader, which the small image lacks")
    keeps_records_of_all_codecs_through_a_kill(binary)


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser, "--only")


def run(arguments):
    software.need_linux("qemu's user mode")
    return run_steps(select_steps([macos_binary_links, arm64_linux_keeps_records_of_all_codecs_through_a_kill,
                                   static_arm64_binary_of_the_image_links_and_serves, macos_tests_compile], arguments.step))
