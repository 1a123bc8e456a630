"""Clones as users get them, of the files that are in the work tree now."""

import os
import shutil
from pathlib import Path

from rig import software

# The defaults of Git for Windows.
WINDOWS = ("--config", "core.autocrlf=true", "--config", "core.symlinks=false")


def git(directory: Path, *arguments: str | Path, umask: int = 0o022) -> str:
    """Runs git without the settings of this machine."""
    environment = os.environ | {"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
    author = ["-c", "user.name=check", "-c", "user.email=check@example.com"]
    return software.sh(["git", *author, *arguments], cwd=directory, env=environment, umask=umask)


def copy_work_tree(directory: Path, *paths: str) -> None:
    """Copies these paths, or all, without what git ignores."""
    software.need("git")
    if not (software.REPOSITORY / ".git").exists():
        raise software.Missing("needs a clone of the repository, to list its files")
    listed = software.sh(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *paths], cwd=software.REPOSITORY)
    for name in filter(None, listed.split("\0")):
        if os.path.lexists(software.REPOSITORY / name):
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(software.REPOSITORY / name, directory / name, follow_symlinks=False)


def commit(directory: Path) -> None:
    git(directory, "init", "--initial-branch", "main")
    git(directory, "-c", "core.compression=0", "add", "--all", "--force")
    git(directory, "commit", "--message", "the work tree")


def create(origin: Path, directory: Path, *options: str, umask: int = 0o022) -> Path:
    git(origin, "clone", *options, origin, directory, umask=umask)
    return directory


def regular_files(directory: Path) -> list[Path]:
    """The paths of a clone's files, relative to it."""
    names = git(directory, "ls-files", "-z").split("\0")
    return [Path(name) for name in names if (directory / name).is_file() and not (directory / name).is_symlink()]
