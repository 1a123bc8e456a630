"""A clone has the same files, and gives the same image, with Windows' line endings, without modes and with a strict umask.

It takes seconds, and needs neither Docker nor a compiler. The check `compose` builds such clones."""

import os
import re
import stat
import tempfile
from pathlib import Path

from rig import clone, software
from rig.steps import expect, run_steps


def windows_gets_the_same_bytes(origin: Path) -> None:
    windows = clone.create(origin, origin.with_name("windows"), *clone.WINDOWS)
    changed = [str(path) for path in clone.regular_files(origin) if (origin / path).read_bytes() != (windows / path).read_bytes()]
    if changed:
        raise RuntimeError(f"git changes {len(changed)} files, such as {changed[:5]}; a fixture with CRLF needs -text in .gitattributes")


def image_modes(source: Path, umask: int) -> set[str]:
    """The modes and paths of the image's files, with a script in place of the binary."""
    with tempfile.TemporaryDirectory() as scratch:
        binary, files = Path(scratch, "ottla"), Path(scratch, "files")
        binary.write_text("#!/bin/sh\necho topics\n")
        binary.chmod(0o777 & ~umask)
        software.sh(["bash", source / "docker/prepare", "kafka", "dev", files, binary], umask=umask)
        paths = (Path(parent, name) for parent, directories, others in os.walk(files) for name in directories + others)
        return {f"{stat.filemode(path.lstat().st_mode)} {path.relative_to(files)}" for path in paths}


def modes_of_a_clone_do_not_reach_the_image(origin: Path) -> None:
    software.need_linux("the files of the image")
    software.need("busybox")
    expected = image_modes(origin, 0o022)
    private = clone.create(origin, origin.with_name("private"), "--sparse", umask=0o077)
    clone.git(private, "sparse-checkout", "set", "docker", umask=0o077)
    # Some archives and file systems keep no modes, and Docker's client for Windows makes each file executable.
    for mode in (0o600, 0o755):
        for path in clone.regular_files(private):
            (private / path).chmod(mode)
        if different := sorted(image_modes(private, 0o077) - expected):
            raise RuntimeError(f"with mode {mode:o}, {len(different)} files differ, such as {different[:5]}")


def both_dockerfiles_end_with_the_same_stages(origin: Path) -> None:
    def stages(name: str) -> str:
        text = (origin / name).read_text()
        return text[text.index("FROM scratch"):]

    expected = re.sub(r"(?m)^COPY ((?:--\S+ )*)", r"COPY --from=files \1/files/", stages("docker/Dockerfile"))
    expected += (origin / "docker/dev.Dockerfile").read_text()
    if stages("Dockerfile") != expected:
        raise RuntimeError(f"to match docker/Dockerfile, Dockerfile must end with\n{expected}")


def the_base_image_has_its_registry_for_podman(origin: Path) -> None:
    expect(r"(?m)^ARG OTTLA_BASE_IMAGE=\w+\.[\w.]+/", (origin / "Dockerfile").read_text())


def run(_arguments: object) -> tuple[int, int, int]:
    with tempfile.TemporaryDirectory() as scratch:
        origin = Path(scratch, "origin")
        clone.copy_work_tree(origin)
        clone.commit(origin)
        return run_steps([windows_gets_the_same_bytes, modes_of_a_clone_do_not_reach_the_image, both_dockerfiles_end_with_the_same_stages,
                          the_base_image_has_its_registry_for_podman], origin)
