"""Builds the packages for cargo, pip, npm and Debian, installs each outside the checkout, and produces and consumes with it.

Also runs the fixture for pytest, which is part of the Python package, and the extension for JUnit in examples/."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from rig import software
from rig.broker import Broker
from rig.software import REPOSITORY, need, sh
from rig.steps import expect, run_steps, total

PACKAGES = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")) / "packages"


def build(package, pattern, profile):
    """Builds a package; returns its file."""
    shutil.rmtree(PACKAGES, ignore_errors=True)
    sh([REPOSITORY / "packages/build", "--profile", profile, package])
    if not (file := next(PACKAGES.glob(pattern), None)):
        raise RuntimeError(f"no {pattern} in {PACKAGES}")
    return file


def serves(binary, directory):
    """The installed program is broker, producer and consumer, and none of them runs in the checkout."""
    in_directory = ["sh", "-c", 'cd "$0" && exec "$@"', directory]
    with Broker(directory / "broker", binary=binary, prefix=in_directory).format().start() as broker:
        topic = ["--bootstrap-server", broker.address, "--topic", "numbers"]
        if subprocess.run([binary, "console-producer", *topic], input=b"1\n2\n3\n", cwd=directory, timeout=60).returncode != 0:
            raise RuntimeError("the producer failed")
        expect("(?m)^1\n2\n3$", sh([binary, "console-consumer", *topic, "--from-beginning", "--max-messages", "3"], cwd=directory, timeout=60))
        if broker.stop() != 0:
            raise RuntimeError(broker.tail())


def crate(directory, profile):
    sh([REPOSITORY / "packages/build", "crate"])


def git(directory, profile):
    """Installs the last commit, without the changes of the working tree."""
    sh(["git", "clone", "--quiet", "--bare", REPOSITORY, directory / "ottla.git"])
    # The package must be named, because those of compat-tests have programs, too.
    sh(["cargo", "install", "--locked", "--git", (directory / "ottla.git").as_uri(), "ottla", "--profile", profile, "--root", directory], cwd=directory)
    serves(directory / "bin/ottla", directory)


def archive(directory, profile):
    sh(["tar", "-xzf", build("archive", "*.tar.gz", profile)], cwd=directory)
    serves(directory / "ottla", directory)


def wheel(directory, profile):
    if subprocess.run(["python3", "-c", "import ensurepip"], capture_output=True).returncode != 0:
        need("ensurepip")
    file = build("wheel", "*.whl", profile)
    sh(["python3", "-m", "venv", directory / "venv"])
    programs = directory / "venv/bin"
    sh([programs / "pip", "install", "-q", "--disable-pip-version-check", file, "pytest", "confluent-kafka==2.16.1"])
    serves(programs / "ottla", directory)
    shutil.copy(REPOSITORY / "packages/python/test_ottla.py", directory)
    sh([programs / "python", "-m", "pytest", "-q", "test_ottla.py"], cwd=directory, env=with_path(programs))


def npm(directory, profile):
    os.environ["PATH"] = f"{software.venv(software.NODE).parent}:{os.environ['PATH']}"
    file = build("npm", "*.tgz", profile)
    sh(["npm", "install", "--silent", "--no-audit", "--no-fund", "--prefix", directory, file])
    serves(directory / "node_modules/.bin/ottla", directory)


def deb(directory, profile):
    software.need_linux("a package for Debian")
    need("dpkg-deb")
    sh(["dpkg-deb", "--extract", build("deb", "*.deb", profile), directory])
    serves(directory / "usr/bin/ottla", directory)
    need("mvn")
    need("javac")
    shutil.copytree(REPOSITORY / "examples/junit", directory / "junit")
    sh(["mvn", "-q", "-B", "test"], cwd=directory / "junit", env=with_path(directory / "usr/bin"))


def with_path(programs):
    return {**os.environ, "PATH": f"{programs}:{os.environ['PATH']}"}


STEPS = {step.__name__: step for step in (crate, git, archive, wheel, npm, deb)}


def options(parser):
    parser.add_argument("--profile", default="dist", help="Cargo's profile of the binary (default dist; dev is built sooner)")
    parser.add_argument("--step", action="append", choices=STEPS, help="only this package (may be given again)")


def run(arguments):
    counts = []
    for name in arguments.step or STEPS:
        with tempfile.TemporaryDirectory(prefix="ottla-packages-") as directory:
            counts.append(run_steps([STEPS[name]], Path(directory), arguments.profile))
    return total(counts)
