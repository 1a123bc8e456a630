"""Makes the kit for compat-tests/run-on-windows: the packages, projects that use them, and all their dependencies.

The tests then need no network, so they run in the same way on Windows and under Wine."""

import dataclasses
import os
import re
import shutil
import sys
import tempfile
from pathlib import Path

from checks.development import faults
from checks.packaging import spring
from checks.packaging.packages import go_project, new_project, python_project, replace_in
from rig import certificates, libraries, software
from rig.environment import own_environment
from rig.software import REPOSITORY, sh

sys.path.append(str(REPOSITORY / "packages"))

from publishing import names
from publishing.release import VERSION, Release

# The workflow and rig/wine.py install this version.
PYTHON_VERSION = "3.14"
# The kit has its own Maven, since the version decides which plugins the repository must have.
MAVEN_VERSION = "3.10.3"


def create(binary: Path, directory: Path) -> Path:
    """Writes the folders `publish` and `kit`; returns the second."""
    software.need("mvn", "javac")
    needs_no_library_of_mingw(binary)
    kit = directory / "kit"
    release = pack(binary, directory / "publish", kit / "packages")
    shutil.copytree(certificates.directory(), kit / "certificates")
    add_python(kit)
    add_node(kit, release)
    add_java(kit, release)
    add_go(kit)
    return kit


def needs_no_library_of_mingw(binary: Path) -> None:
    """The tests on GitHub's Windows would not notice, since it has MinGW on its path."""
    if found := re.findall(r"DLL Name: (lib\S+)", sh(["x86_64-w64-mingw32-objdump", "--private-headers", binary])):
        raise RuntimeError(f"{binary} needs {', '.join(found)}, which Windows lacks")


def pack(binary: Path, to_publish: Path, to_test: Path) -> Release:
    """The tests get copies of the very files that are published, and libraries that list only Windows."""
    given = names.load(REPOSITORY / "packages/names.toml")
    # A channel without a name is not published, but it is tested.
    complete = dataclasses.replace(given, npm=given.npm or "ottla", npm_scope=given.npm_scope or "@ottla", maven_group=given.maven_group or "ottla")
    release = Release(complete, to_test)
    with own_environment():
        os.environ.update(software.node_environment())
        Release(complete, to_publish).build_windows(binary)
        shutil.copytree(to_publish, to_test)
        release.assemble()
    return release


def add_python(kit: Path) -> None:
    python_project(kit)
    # pip evaluates the markers of dependencies for Linux, and so would miss colorama.
    sh([software.venv("pip"), "-m", "pip", "download", "--platform=win_amd64", f"--python-version={PYTHON_VERSION}", "--only-binary=:all:",
        "--dest", kit / "wheels", *faults.PYTHON, "colorama"])


def add_node(kit: Path, release: Release) -> None:
    project = new_project("vitest", kit)
    shutil.copy(software.CLIENTS / "node/waits.test.mjs", project)
    [library] = release.files("npm-library/*.tgz")
    [binary] = release.files("npm-binaries/*.tgz")
    # --force, since npm applies --os only to optional packages. With addresses in the lock file, any npm finds the files in the cache.
    install = ["npm", "install", "--os=win32", "--cpu=x64", "--force", "--ignore-scripts", "--no-audit", "--no-fund", "--save-dev", "--save-exact",
               "--omit-lockfile-registry-resolved=false"]
    environment = software.node_environment()
    sh([*install, "--package-lock-only", binary, f"ottla@file:{library}", *faults.NODE_FRAMEWORKS], cwd=project, env=environment)
    sh([*install, "--cache", kit / "npm-cache"], cwd=project, env=environment)
    shutil.rmtree(project / "node_modules")
    shutil.copytree(libraries.NPM / "test", kit / "node-tests")


def maven_distribution() -> Path:
    artifact = f"org.apache.maven:apache-maven:{MAVEN_VERSION}:tar.gz:bin"
    directory = software.named("jars", artifact)

    def unpack() -> None:
        sh(["mvn", "-q", "-B", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={directory}"], cwd=directory)
        sh(["tar", "-xzf", next(directory.glob("*.tar.gz"))], cwd=directory)

    return software.once(directory, artifact, unpack) / f"apache-maven-{MAVEN_VERSION}"


def java_library_project(project: Path, group: str) -> Path:
    """The library's own tests, with its jar in place of its sources."""
    shutil.copytree(libraries.JAVA / "src/test", project / "src/test")
    shutil.copy(libraries.PARENT_POM, project / "parent.xml")
    pom = shutil.copy(libraries.JAVA / "pom.xml", project / "pom.xml")
    dependency = f"<dependency><groupId>{group}</groupId><artifactId>ottla-test</artifactId><version>{VERSION}</version></dependency>"
    replace_in(pom, ">ottla-test<", f">{project.name}<")
    replace_in(pom, "</parent>", "<relativePath>parent.xml</relativePath></parent>")
    replace_in(pom, "<dependencies>", f"<dependencies>{dependency}")
    return project


def add_java(kit: Path, release: Release) -> None:
    maven = shutil.copytree(maven_distribution(), kit / "maven")
    projects = [new_project("junit", kit), new_project("spring-boot", kit)]
    with tempfile.TemporaryDirectory() as directory:
        projects.append(shutil.copytree(spring.project_for(directory, "pom.xml", with_server=False), kit / "spring-embedded-kafka"))
        projects.append(shutil.copytree(spring.project_for(directory, "pom.xml", with_server=True), kit / "spring-beside-kafka"))
    group = release.names.maven_group
    for project in projects:
        replace_in(project / "pom.xml", "<groupId>ottla<", f"<groupId>{group}<")
    projects.append(java_library_project(kit / "java-library", group))
    poms = [libraries.PARENT_POM, *(project / "pom.xml" for project in [*projects, libraries.SPRING_KAFKA])]
    recipe = MAVEN_VERSION + "".join(pom.read_text() for pom in poms)
    repository = software.named("jars", recipe)

    def download() -> None:
        shutil.copytree(release.directory / "maven", repository, dirs_exist_ok=True)
        for project in projects:
            # Surefire fetches its part for JUnit only when it runs, so it runs a tag that no test has.
            sh([maven / "bin/mvn", "-q", "-B", f"-Dmaven.repo.local={repository}", "-Dgroups=absent", "test"], cwd=project)
            shutil.rmtree(project / "target")
        shutil.rmtree(repository / group.replace(".", "/"))

    # Those files would tie each artifact to the mirror that it came from.
    shutil.copytree(software.once(repository, recipe, download), kit / "repository", ignore=shutil.ignore_patterns("_remote.repositories"))
    shutil.move(release.directory / "maven" / group.replace(".", "/"), kit / "repository" / group.replace(".", "/"))


def add_go(kit: Path) -> None:
    with tempfile.TemporaryDirectory() as directory:
        library = shutil.copytree(libraries.GO, Path(directory, "ottlatest"))
        shutil.copy(Path(__file__).with_name("for_wine.go"), library)
        for name, module in {"example": go_project(Path(directory), library), "library": library}.items():
            libraries.go("test", "-c", "-vet=off", "-ldflags=-checklinkname=0", "-o", kit / f"go/{name}.test.exe", cwd=module, GOOS="windows", GOARCH="amd64")
    shutil.copytree(software.REPOSITORY / "examples/go/testdata", kit / "go/testdata", dirs_exist_ok=True)
