"""Builds @confluentinc/kafka-javascript from the sources in its npm package.

Its own installer downloads a binary from GitHub, or else the sources of OpenSSL and other libraries, and the checks use only package registries."""

import os
import shutil
import threading
from collections.abc import Callable
from pathlib import Path

from rig import software
from rig.software import sh

PACKAGE = "@confluentinc/kafka-javascript"
VERSION = "1.11.1"
HEADERS = {"openssl headers": "openssl/ssl.h", "zlib headers": "zlib.h", "zstd headers": "zstd.h"}
# Optimization would take several times as long as the tests.
CONFIGURE = ("--no-download", "--disable-optimization", "--disable-debug-symbols", "--disable-gssapi", "--disable-curl",
             "--enable-ssl", "--enable-zlib", "--enable-zstd")

_lock = threading.Lock()


def build(directory: Path) -> None:
    software.need("cc", "make", "pkg-config", *(name for name, file in HEADERS.items() if not Path("/usr/include", file).exists()))
    shutil.copytree(software.node_modules(f"{PACKAGE}@{VERSION}"), directory / "node_modules", symlinks=True)
    package, librdkafka, jobs = directory / "node_modules" / PACKAGE, directory / "librdkafka", f"--jobs={os.process_cpu_count()}"
    sh(["./configure", f"--prefix={librdkafka}", *CONFIGURE], cwd=package / "deps/librdkafka")
    for target in ("libs", "install-subdirs"):
        sh(["make", jobs, target], cwd=package / "deps/librdkafka")
    environment = software.node_environment() | {"BUILD_LIBRDKAFKA": "0", "CXXFLAGS": "-O0", "CPATH": f"{librdkafka}/include/librdkafka",
                                                 "LDFLAGS": f"-L{librdkafka}/lib -Wl,-rpath,{librdkafka}/lib"}
    # npm has node-gyp on the path of its scripts. With --nodedir, it takes the headers from the installed Node.
    sh(["npm", "exec", "--call", f"node-gyp rebuild {jobs} --nodedir='{software.node_program().parents[1]}'"], cwd=package, env=environment)


def program(name: str) -> Callable[[], list[str | Path]]:
    """A program in `clients/node` that uses this client."""
    def ready() -> list[str | Path]:
        software.need_linux("the build of librdkafka")
        recipe = " ".join((VERSION, sh([software.node_program(), "--version"]), *CONFIGURE))
        directory = software.named("confluent-javascript", recipe).resolve()
        with _lock:
            software.once(directory, recipe, lambda: build(directory))
        return ["env", f"NODE_PATH={directory}/node_modules", software.node_program(), software.CLIENTS / "node" / name]
    return ready
