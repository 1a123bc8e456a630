"""A version with its names, and how its files are made. Nothing here needs credentials."""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path

from .names import Names
from .system import ROOT, Failure, run

# Actions sets both.
GITHUB = os.environ.get("GITHUB_SERVER_URL", "https://github.com")
GITHUB_API = os.environ.get("GITHUB_API_URL", "https://api.github.com")
# Linux and macOS, on x86-64 and arm64. A release is complete without Windows.
PLATFORMS = 4
WINDOWS = "x86_64-pc-windows-gnu"
VERSION: str = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


@dataclass(frozen=True)
class Release:
    names: Names
    directory: Path
    allow_missing_platforms: bool = False

    @property
    def home(self) -> str:
        return f"{GITHUB}/{self.names.repository}"

    @property
    def downloads(self) -> str:
        return f"{self.home}/releases/download/v{VERSION}"

    def files(self, *patterns: str) -> list[Path]:
        found = [file for pattern in patterns for file in sorted(self.directory.glob(pattern))]
        if not found:
            raise Failure(f"{self.directory} has no {' or '.join(patterns)}: run packages/release build, and then assemble")
        return found

    def package(self, *words: str) -> None:
        names = self.names
        variables = {"PACKAGES": str(self.directory), "HOME_PAGE": self.home if names.repository else "", "PYPI_NAME": names.pypi,
                     "NPM_NAME": names.npm, "NPM_SCOPE": names.npm_scope, "MAVEN_GROUP": names.maven_group}
        subprocess.run([ROOT / "packages/build", *words], env=os.environ | {f"OTTLA_{key}": value for key, value in variables.items()}, check=True)

    def build(self, profile: str) -> None:
        """Makes what contains this platform's binary."""
        shutil.rmtree(self.directory, ignore_errors=True)
        is_linux = sys.platform == "linux"
        for kind, is_wanted in {"archive": True, "deb": is_linux, "wheel": True, "npm-binary": self.names.npm, "maven-binary": self.names.maven_group}.items():
            if is_wanted:
                self.package("--profile", profile, kind)
        if is_linux and self.names.image:
            subprocess.run([ROOT / "docker/build", "--profile", profile], check=True)
            run("docker", "save", "--output", self.directory / f"image-{VERSION}-{os.uname().machine}.tar", "ottla:latest")
            subprocess.run([ROOT / "docker/build", "--dev", "--profile", profile], check=True)
            run("docker", "save", "--output", self.directory / f"image-dev-{VERSION}-{os.uname().machine}.tar", "ottla:dev")

    def build_windows(self, binary: Path) -> None:
        """Adds what contains a cross-compiled ottla.exe."""
        for kind, is_wanted in {"archive": True, "wheel": True, "npm-binary": self.names.npm, "maven-binary": self.names.maven_group}.items():
            if is_wanted:
                self.package("--prebuilt", WINDOWS, str(binary), kind)

    def assemble(self) -> None:
        """Adds what is the same for all platforms, to the files of those that have been built."""
        shutil.copy(ROOT / "packages/install.sh", self.directory)
        replace(self.directory / "install.sh", "^archives=$", f"archives={self.downloads}/ottla-{VERSION}")
        self.package("wheel-library")
        if self.names.npm:
            self.package("npm-library")
        if self.names.maven_group:
            self.package("maven-library")

    def write_go_module(self, directory: Path) -> None:
        shutil.copytree(ROOT / "packages/go", directory, ignore=shutil.ignore_patterns("*_test.go"))
        shutil.copy(ROOT / "LICENSE", directory)
        replace(directory / "go.mod", r"^module .*", f"module {self.names.go_module}")
        replace(directory / "binary.go", r'^const archives = ""', f'const archives = "{self.downloads}/ottla-{VERSION}"')

    def write_crates(self, directory: Path, registry: str) -> list[str]:
        """Copies the workspace and renames its packages, but not their libraries. Returns the new names of those to publish."""
        for name in run("git", "ls-files", "-z", ":!.*", ":!compat-tests", ":!config/packages", ":!docker", ":!packages").split("\0")[:-1]:
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, directory / name)
        crate, root = self.names.crate, directory / "Cargo.toml"
        source = "" if registry == "crates-io" else f' registry = "{registry}",'
        replace(root, r"^(ottla(-[\w-]+) = \{)(?= path)", rf'\1 package = "{crate}\2",{source}')
        replace(root, r"^ottla(?=(-[\w-]+)?\.opt-level)", crate)
        replace(directory / "Cargo.lock", r'"ottla(?=(-[\w-]+)?")', f'"{crate}')
        renamed = []
        for manifest in [root, *directory.glob("crates/*/Cargo.toml")]:
            text = manifest.read_text()
            package = tomllib.loads(text)["package"]
            name = package["name"]
            new_name = name.replace("ottla", crate)
            if package.get("publish", True):
                renamed.append(new_name)
            manifest.write_text(text if "\n[lib]\n" in text else f"{text}\n[lib]\n")
            replace(manifest, r"^\[package\]\nname = .*", f'[package]\nname = "{new_name}"\nrepository = "{self.home}"')
            replace(manifest, r"^\[lib\]$", f'[lib]\nname = "{name.replace("-", "_")}"')
            if manifest != root:
                shutil.copy(ROOT / "LICENSE", manifest.parent)
                shutil.copy(ROOT / "NOTICE", manifest.parent)
        return renamed


def count_required_platforms(packages: list[Path]) -> int:
    """Of wheels, npm packages or Maven's version folders. One for Windows must not make up for a missing one."""
    for_windows = ("*-win_*.whl", f"*-win32-x64-{VERSION}.tgz", f"ottla-binary-windows-x86_64/{VERSION}")
    return sum(not any(map(package.match, for_windows)) for package in packages)


def replace(file: Path, pattern: str, replacement: str) -> None:
    text, count = re.subn(pattern, replacement, file.read_text(), flags=re.MULTILINE)
    if not count:
        raise Failure(f"{file} does not contain {pattern}")
    file.write_text(text)
