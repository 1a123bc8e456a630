"""Builds the packages for cargo, pip, npm, Maven, Go and Debian, installs each outside the checkout, and produces and consumes with it.

For each language, a copy of its project in examples/ passes its tests, without `ottla` on the path and with misleading variables."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from rig import add_option, libraries, software, wine
from rig.broker import Broker
from rig.software import REPOSITORY, need, sh
from rig.steps import expect, run_steps, select_steps, total

PACKAGES = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")) / "packages"
UV = "uv==0.14.1"
ON_WINDOWS = "no binary for win32.* OTTLA_BINARY"
# Only the library sees the other system: Python's own modules would look for Windows' libraries.
AS_ON_WINDOWS = """
import types, ottla._binary
ottla._binary.sys = types.SimpleNamespace(platform="win32")
"""


def build(package, pattern, profile):
    """Builds a package; returns its file."""
    shutil.rmtree(PACKAGES, ignore_errors=True)
    flags = ["--profile", profile]
    if os.environ.get("CHECKED_BINARY"):
        flags += ["--prebuilt", sh(["rustc", "--print", "host-tuple"]).strip(), software.ottla()]
    sh([REPOSITORY / "packages/build", *flags, package])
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


def new_project(example, directory):
    return shutil.copytree(REPOSITORY / "examples" / example, directory / example, ignore=shutil.ignore_patterns("target", "node_modules"))


def python_project(directory: Path) -> Path:
    """The example, with the library's own tests."""
    project = new_project("pytest", directory)
    for test in REPOSITORY.glob("packages/python/*.py"):
        shutil.copy(test, project)
    return project


def go_project(directory: Path, library: Path) -> Path:
    project = new_project("go", directory)
    shutil.copy(software.CLIENTS / "waits_test.go", project)
    libraries.go("mod", "edit", "-replace", f"ottla/ottlatest={library}", cwd=project)
    return project


def replace_in(file, old, new):
    file.write_text(file.read_text().replace(old, str(new)))


def passes(command, project, **variables):
    """Runs a project's tests; returns their output."""
    with libraries.misleading_environment() as environment:
        return sh(command, cwd=project, env={**environment, "PATH": libraries.path_without_ottla(), "OTTLA_BINARY": "", **variables}, timeout=900)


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
    expect("Copyright 2008 Google", (directory / "NOTICE").read_text())
    expect("Tokio Contributors", (directory / "THIRD-PARTY-LICENSES").read_text())
    serves(directory / "ottla", directory)


def wheel(directory, profile):
    if subprocess.run([sys.executable, "-c", "import ensurepip"], capture_output=True).returncode != 0:
        need("ensurepip")
    file = build("wheel", "*.whl", profile)
    sh([sys.executable, "-m", "venv", directory / "venv"])
    programs = directory / "venv/bin"
    sh([programs / "pip", "install", "-q", "--disable-pip-version-check", file, "pytest", "confluent-kafka==2.16.2"])
    serves(programs / "ottla", directory)
    project = python_project(directory)
    passes([programs / "pytest", "-q"], project)
    sh([programs / "pip", "uninstall", "-q", "-y", "ottla"])
    # Only such an environment allows --user.
    replace_in(directory / "venv/pyvenv.cfg", "include-system-site-packages = false", "include-system-site-packages = true")
    for option, variables in [("--user", {"PYTHONUSERBASE": directory / "user"}), (f"--target={directory}/target", {"PYTHONPATH": directory / "target"})]:
        sh([programs / "pip", "install", "-q", "--disable-pip-version-check", "--ignore-installed", option, file], env={**os.environ, **variables})
        passes([programs / "pytest", "-q", "-p", "ottla", "test_orders.py"], project, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", **variables)


def wheel_library(directory: Path, profile: str) -> None:
    """A team has both wheels and one lock file. Each installer takes the one without a binary only where it must."""
    wheels = directory / "wheels"
    wheels.mkdir()
    shutil.copy(build("wheel", "*.whl", profile), wheels)
    shutil.copy(build("wheel-library", "wheel-library/*.whl", profile), wheels)
    python = software.venv(UV, "pytest==9.2.0")
    source = ["--no-index", "--find-links=wheels"]

    pip = [python, "-m", "pip", "install", *source, "--only-binary=:all:", "ottla"]
    sh([*pip, "--target=here"], cwd=directory)
    sh([directory / "here/bin/ottla", "--version"])
    sh([*pip, "--target=windows", "--platform=win_amd64"], cwd=directory)

    (directory / "pyproject.toml").write_text('[project]\nname = "shop"\nversion = "1"\nrequires-python = ">=3.14"\ndependencies = ["ottla"]\n')
    sync = [python.with_name("uv"), "sync", "--no-cache", "--offline", f"--python={python}", *source]
    sh(sync, cwd=directory)
    sh([directory / ".venv/bin/ottla", "--version"])
    shutil.rmtree(directory / ".venv")
    expect(r"\+ ottla==", sh([*sync, "--locked", "--python-platform=windows"], cwd=directory))

    (directory / "test_shop.py").write_text("def test_without_a_broker(): pass\ndef test_with_a_broker(ottla): pass\n")
    for conftest, message in ("", "has no binary for .* OTTLA_BINARY"), (AS_ON_WINDOWS, ON_WINDOWS):
        (directory / "conftest.py").write_text(conftest)
        output = passes(["sh", "-c", '! "$0" -m pytest -q -W error test_shop.py', python], directory, PYTHONPATH=directory / "windows")
        expect(f"FileNotFoundError: .*{message}", output)
        expect("1 passed, 1 error", output)


def npm_installs_without_a_binary(project: Path) -> None:
    """With the lock file of this platform. npm's --os applies only to optional packages, so the library must not name a system."""
    environment = {**software.node_environment(), "OTTLA_BINARY": ""}
    for system, message in ("win32", ON_WINDOWS), ("freebsd", "no binary for freebsd-.* OTTLA_BINARY"):
        sh(["npm", "ci", f"--os={system}", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=project, env=environment)
        expect("^undefined$", sh(["node", "-p", 'require("ottla/package.json").os'], cwd=project, env=environment))
        script = f"""Object.defineProperty(process, "platform", {{ value: "{system}" }});
            require("ottla").startBroker().catch((error) => console.log(error.message));"""
        expect(message, sh(["node", "--input-type=commonjs", "-e", script], cwd=project, env=environment))


def npm(directory, profile):
    os.environ["PATH"] = f"{software.node_directory()}:{os.environ['PATH']}"
    file = build("npm", "*.tgz", profile)
    project = new_project("vitest", directory)
    sh(["npm", "install", "--no-audit", "--no-fund", "--save-dev", file], cwd=project)
    serves(project / "node_modules/.bin/ottla", directory)
    shutil.copy(software.CLIENTS / "node/waits.test.mjs", project)
    # Not `npm test`, which would put the package's binary on the path.
    passes([project / "node_modules/.bin/vitest", "run"], project)
    (project / "required.cts").write_text('import ottla = require("ottla");\nottla.startCluster().then((cluster) => cluster.killNode(1));\n')
    tsc = libraries.node_package() / "node_modules/.bin/tsc"
    sh([tsc, "--strict", "--skipLibCheck", "--module", "nodenext", "--outDir", "out", "orders.test.ts", "required.cts"], cwd=project)
    passes(["node", "out/required.cjs"], project)
    npm_installs_without_a_binary(project)


def npm_for_windows(directory: Path, _profile: str) -> None:
    """The package for a single platform, with the program `true` as ottla.exe. The check `windows` runs those of a release."""
    software.need_linux("MinGW-w64's licences")
    need(wine.MINGW)
    environment = {**software.node_environment(), "OTTLA_PACKAGES": str(directory), "OTTLA_BINARY": ""}
    sh([REPOSITORY / "packages/build", "--prebuilt", "x86_64-pc-windows-gnu", shutil.which("true"), "npm"], env=environment)
    sh(["tar", "-xzf", next(directory.glob("*.tgz"))], cwd=directory)
    (directory / "windows.cjs").write_text('Object.defineProperty(process, "platform", { value: "win32" });')
    sh(["node", "--require=./windows.cjs", "package/ottla"], cwd=directory, env=environment)


def private_repository(artifacts):
    """Installs Maven artifacts. Not in the user's own repository, where this build would hide the release with the same version."""
    repository = software.WORK / "maven"
    shutil.rmtree(repository / "ottla", ignore_errors=True)
    shutil.copytree(artifacts, repository / "ottla")
    return repository


def maven_test(project, repository, *options, **variables):
    return passes(["mvn", "-B", "--no-transfer-progress", f"-Dmaven.repo.local={repository}", *options, "test"], project, **variables)


def maven(directory, profile):
    need("mvn", "javac")
    repository = private_repository(build("maven", "maven/ottla", profile))
    for example in "junit", "spring-boot", "spring-embedded-kafka":
        expect("Tests run: [1-9]", maven_test(new_project(example, directory), repository, XDG_CACHE_HOME=directory / "cache"))
    expect("^ottla-[0-9a-f]{64}$", " ".join(os.listdir(directory / "cache/ottla")))


def go(directory, profile):
    for package in "archive", "go":
        sh(["tar", "-xzf", build(package, "*.tar.gz", profile)], cwd=directory)
    project = go_project(directory, directory / "ottlatest")
    libraries.go("vet", cwd=project)
    expect("--- PASS", passes([libraries.go_test_binary(project, directory / "shop.test"), "-test.v"], project, OTTLA_BINARY=directory / "ottla"))


def go_for_windows(_directory: Path, _profile: str) -> None:
    libraries.go("build", GOOS="windows")


def rust(directory, _profile):
    project = new_project("rust", directory)
    replace_in(project / "Cargo.toml", "../..", REPOSITORY)
    shutil.copy(REPOSITORY / "Cargo.lock", project)
    test = [shutil.which("cargo"), "test", "--config", "profile.dev.debug=false", "--target-dir", software.WORK / "rust-example"]
    shutil.copy(software.CLIENTS / "without_features.rs", project / "tests")
    sh([*test, "--no-run"], cwd=project)
    expect("(?s)1 passed.*1 passed", passes([*test, "--offline"], project))


def features(_directory, _profile):
    """The check `lint` sees the crate only with all of them."""
    software.need_rust_component("clippy", "clippy")
    for enabled in "", "records", "schema-registry", "seed", "tiered-storage":
        sh(["cargo", "clippy", "--package=ottla", "--no-default-features", f"--features={enabled}", "--", "-D", "warnings"], cwd=REPOSITORY)


def deb(directory, profile):
    software.need_linux("a package for Debian")
    need("dpkg-deb")
    sh(["dpkg-deb", "--extract", build("deb", "*.deb", profile), directory])
    serves(directory / "usr/bin/ottla", directory)


STEPS = [crate, git, archive, wheel, wheel_library, npm, npm_for_windows, maven, go, go_for_windows, rust, features, deb]


def options(parser):
    add_option.profile(parser)
    add_option.step(parser, of=STEPS)


def run(arguments):
    counts = []
    for step in select_steps(STEPS, arguments.step):
        with tempfile.TemporaryDirectory(prefix="ottla-packages-") as directory:
            counts.append(run_steps([step], Path(directory), arguments.profile))
    return total(counts)
