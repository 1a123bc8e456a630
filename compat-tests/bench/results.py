"""The results of one run of all benchmarks: a directory that holds what is measured so far, and accepts nothing from another commit, binary
or machine."""

import hashlib
import json
import platform
import re
import shutil
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path

from bench import page, report

# What goes into the binary and the image. A commit that changes only docs or scripts does not end a run.
SOURCES = ("src", "crates", "Cargo.toml", "Cargo.lock", "docker", "config")
IMAGE_LINK = re.compile(r"\[[^]]*\]\((images/[\w.-]+\.svg)\)")


class Mixed(Exception):
    """The results are of something else."""


@dataclass(frozen=True)
class Identity:
    """What all figures of a run have in common."""

    commit: str
    # SHA-256
    binary: str
    prebuilt: bool
    machine: str
    # Tells machines of one type apart. It is not published.
    host: str
    # Options that change the figures, such as --quick.
    options: str

    def describe(self) -> str:
        build = (f"a prebuilt binary (SHA-256 {self.binary[:12]}), measured at commit {self.commit}" if self.prebuilt
                 else f"commit {self.commit}, built as for the image: profile `dist`, statically linked")
        trial = f" **This is a trial with `{self.options}`, not a measurement.**" if self.options else ""
        return f"All figures are from one run. Ottla is {build}. Machine: {self.machine}.{trial}"


def commit(repository: Path) -> str:
    """The last commit that changed the broker, and a digest of changes since."""
    def git(*words: str) -> bytes:
        return subprocess.run(["git", *words, "--", *SOURCES], cwd=repository, capture_output=True, check=True).stdout

    last = git("log", "-1", "--format=%H").decode()[:7]
    changes = git("status", "--porcelain") + git("diff", "HEAD")
    return f"{last} with uncommitted changes ({hashlib.sha256(changes).hexdigest()[:7]})" if changes else last


def identify(repository: Path, binary: Path, prebuilt: bool, data: Path, options: str) -> Identity:
    memory = int(Path("/proc/meminfo").read_text().split()[1]) / 2**20
    file_system = subprocess.run(["df", "--output=fstype", data], capture_output=True, text=True, check=True).stdout.split()[-1]
    machine = "{processor}, {cores} cores, {memory:.0f} GiB, Linux {kernel}, data on {file_system}, {java}".format(
        **page.machine(), memory=memory, file_system=file_system)
    return Identity(commit(repository), hashlib.sha256(binary.read_bytes()).hexdigest(), prebuilt, machine, platform.node(), options)


class Results:
    """The benchmarks write their blocks into `page`, and their plots beside it. A benchmark is done when its block is there."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.page = directory / "performance.md"
        self._identity = directory / "identity.json"

    def identity(self) -> Identity | None:
        return Identity(**json.loads(self._identity.read_text())) if self._identity.exists() else None

    def blocks(self) -> dict[str, str]:
        return {name: text for name, text in page.blocks(self.page).items() if text}

    def open_steps(self, names: list[str]) -> list[str]:
        done = self.blocks()
        return [name for name in names if name not in done]

    def forget(self, name: str) -> None:
        page.write(self.page, name, "")

    def begin(self, identity: Identity) -> None:
        """Begins a run, or resumes the one that is here. Raises `Mixed` if that has figures of anything else."""
        if not self.blocks():
            self.directory.mkdir(parents=True, exist_ok=True)
            page.replace_file(self._identity, json.dumps(asdict(identity), indent=1))
        elif (known := self.identity()) != identity:
            before = asdict(known) if known else {}
            differences = [f"  {key}: {before.get(key, 'unknown')!r} there, {now!r} now" for key, now in asdict(identity).items() if before.get(key) != now]
            raise Mixed("\n".join([f"{self.directory} has results of another run:", *differences, "Remove it, or name another directory with --results."]))

    def publish(self, target: Path, names: list[str], method: str) -> None:
        """Replaces all figures of a page, and its raw results. What this run lacks is removed too, since it would be of another commit."""
        identity, measured = self.identity(), self.blocks()
        if not (identity and measured):
            raise Mixed(f"{self.directory} has no results")
        old_images = linked_images(target)
        raw = report.raw_path(target)
        raw.parent.mkdir(exist_ok=True)
        raw.write_text(report.RAW_HEADER)
        for name in names:
            missing = f"Not measured in this run. `compat-tests/bench/all {name}` measures it."
            page.write(raw, name, page.without_setup(measured.get(name, missing)))
            for image in IMAGE_LINK.findall(measured.get(name, "")):
                (target.parent / image).parent.mkdir(exist_ok=True)
                shutil.copyfile(self.directory / image, target.parent / image)
        page.write(raw, "setup", f"{identity.describe()}\n\n{method}")
        report.write(target)
        for image in old_images - linked_images(target):
            (target.parent / image).unlink(missing_ok=True)


def linked_images(path: Path) -> set[str]:
    """The plots in a page's blocks."""
    return {image for text in page.blocks(path).values() for image in IMAGE_LINK.findall(text)}
