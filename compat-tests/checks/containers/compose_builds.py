"""Steps of the check `compose` that build again and again, and so compile a tiny workspace in place of Ottla."""

import os
import re
import socket
import subprocess
import tarfile
import uuid
from pathlib import Path

from checks.containers.docker import docker, inspect
from rig import clone, tiny_workspace
from rig.broker import free_ports
from rig.software import sh
from rig.steps import expect, run_steps, until
from rig.values import same

IMAGE = "ottla-try-tiny"
COLOURS = re.compile(r"\x1b\[\d+m")
# These come from the system that prepares the files.
SYSTEM_FILES = ("usr/share/doc/", "usr/share/common-licenses", "etc/ssl", "lib", "usr/lib/")


def output_of_binary() -> str:
    return docker("run", "--rm", "--pull", "never", "--entrypoint", "ottla", IMAGE).strip()


def compiles_only_what_has_changed(source: Path, buildkit: str) -> None:
    def build() -> str:
        log = docker("build", "--build-arg", "OTTLA_BASE_IMAGE", "--tag", IMAGE, source, env=os.environ | {"DOCKER_BUILDKIT": buildkit})
        return COLOURS.sub("", log)

    build()
    same(output_of_binary(), "first generated release", "the first binary")

    # No earlier run has left this word in the cache. The files look older than all that was compiled.
    word = uuid.uuid4().hex
    for name, old in (("crates/part/src/lib.rs", "first"), ("crates/part/build.rs", "generated")):
        (source / name).write_text((source / name).read_text().replace(old, f"{old}-{word}"))
        os.utime(source / name, (1, 1))
    log = build()
    same(output_of_binary(), f"first-{word} generated-{word} release", "the second binary")
    expect("Compiling part", log)
    same(log.count(f"Compiling {tiny_workspace.DEPENDENCY}"), 0, "compilations of the dependency")

    (source / "docker/programs/added").write_text(f"#!/bin/sh\necho {word}\n")
    same(build().count("Compiling"), 0, "compilations for a new script")
    same(docker("run", "--rm", IMAGE, "added").strip(), word, "the new script")


def buildkit_compiles_only_what_has_changed(origin: Path) -> None:
    compiles_only_what_has_changed(clone.create(origin, origin.with_name("buildkit")), buildkit="1")


def the_legacy_builder_compiles_only_what_has_changed(origin: Path) -> None:
    compiles_only_what_has_changed(clone.create(origin, origin.with_name("legacy")), buildkit="0")


def a_compose_file_builds_from_a_git_url(origin: Path) -> None:
    port, = free_ports(1)
    file = origin.with_name("own.yaml")
    file.write_text(f"services:\n  kafka:\n    build: git://127.0.0.1:{port}/{origin.name}#main\n")
    compose = ("compose", "--project-name", IMAGE, "--file", file)

    def is_listening() -> bool:
        with socket.create_connection(("127.0.0.1", port)):
            return True

    serve = ["git", "daemon", "--listen=127.0.0.1", f"--port={port}", "--export-all", f"--base-path={origin.parent}"]
    with subprocess.Popen(serve, stderr=subprocess.DEVNULL) as server:
        try:
            until("git listens", is_listening)
            docker(*compose, "build", "--build-arg", "OTTLA_BASE_IMAGE")
            expect("first generated release", docker(*compose, "run", "--rm", "kafka", "ottla"))
        finally:
            server.terminate()
            docker(*compose, "down", "--volumes", "--rmi", "local")


def contents(archive: Path) -> set[str]:
    """The settings of the image, and the mode, owner and path of each of its files."""
    container = docker("create", IMAGE).strip()
    try:
        docker("export", "--output", archive, container)
    finally:
        docker("rm", "--volumes", container)
    with tarfile.open(archive) as members:
        files = {f"{each.mode:o} {each.uid}:{each.gid} {each.name} {each.linkname}" for each in members
                 if not each.name.startswith(SYSTEM_FILES) and each.linkname != "busybox"}
    return files | {f"{key}={value}" for key, value in inspect(".Config", IMAGE).items()}


def a_clone_without_modes_gives_the_image_of_the_host(origin: Path) -> None:
    source = clone.create(origin, origin.with_name("no-modes"), *clone.WINDOWS, umask=0o077)
    for path in clone.regular_files(source):
        (source / path).chmod(0o600)
    archive = origin.with_name("image.tar")
    for flags in ([], ["--small"], ["--dev"]):
        sh([origin / "docker/build", *flags, "--profile", "dev", IMAGE], env=os.environ | {"CARGO_TARGET_DIR": str(origin.with_name("target"))})
        of_host = contents(archive)
        sh(["bash", source / "docker/build", *flags, "--profile", "dev", "--base-image", os.environ["OTTLA_BASE_IMAGE"], IMAGE])
        same(output_of_binary(), "first generated dev", "the binary")
        same(sorted(contents(archive) ^ of_host), [], "differences")


def run(scratch: Path) -> tuple[int, int, int]:
    origin = scratch / "tiny.git"
    tiny_workspace.create(origin)
    try:
        return run_steps([buildkit_compiles_only_what_has_changed, the_legacy_builder_compiles_only_what_has_changed,
                          a_compose_file_builds_from_a_git_url, a_clone_without_modes_gives_the_image_of_the_host], origin)
    finally:
        subprocess.run(["docker", "rmi", IMAGE], capture_output=True, check=False)
