"""A base image for `docker/build --base-image` from this machine's Rust and Debian packages, so that no image is downloaded."""

import os
import shutil
import tarfile
import tempfile
from pathlib import Path

from rig import software
from rig.software import sh

PACKAGES = ("bash", "dash", "coreutils", "sed", "tar", "gcc", "libc6-dev")
CARGO_CONFIG = '[source.crates-io]\nreplace-with = "vendored"\n[source.vendored]\ndirectory = "/vendor"\n'


def system_files(wanted=PACKAGES):
    """The files of the packages and of their dependencies, without documentation."""
    installed = set(sh(["dpkg-query", "--show", "--showformat", "${Package}\n"]).split())
    packages = installed.intersection(sh(["apt-cache", "depends", "--recurse", "--important", "--installed", *wanted]).splitlines())
    listed = [*sh(["dpkg-query", "--listfiles", *packages]).splitlines(), "/bin", "/lib", "/lib64", "/tmp", shutil.which("busybox")]
    paths = (Path(name) for name in listed if name.startswith("/") and not name.startswith(("/.", "/usr/share/")) and os.path.lexists(name))
    # /bin and /lib may be links into /usr.
    return sorted({path.parent.resolve() / path.name for path in paths})


def create(name):
    """Creates the image. It contains the crates of Cargo.lock, so its containers need no network."""
    if not shutil.which("apt-cache"):
        raise software.Missing("needs Debian or Ubuntu, whose files make the base image")
    software.need("busybox")
    rust = Path(sh(["rustc", "--print", "sysroot"]).strip())
    with tempfile.TemporaryDirectory() as directory:
        scratch = Path(directory)
        sh(["cargo", "vendor", "--locked", "--respect-source-config", scratch / "vendor"], cwd=software.REPOSITORY)
        (scratch / "config.toml").write_text(CARGO_CONFIG)
        (scratch / "cc").symlink_to("gcc")
        with tarfile.open(scratch / "image.tar", "w") as archive:
            for path in system_files():
                archive.add(path, recursive=False)
            for part in ("bin/cargo", "bin/rustc", "lib"):
                archive.add(rust / part, f"usr/local/{part}")
            for source, target in (("vendor", "vendor"), ("config.toml", "cargo/config.toml"), ("cc", "usr/bin/cc")):
                archive.add(scratch / source, target)
        sh(["docker", "import", "--change", "ENV CARGO_HOME=/cargo CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false", scratch / "image.tar", name])
