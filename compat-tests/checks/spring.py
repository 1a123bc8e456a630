"""Runs tests with `@EmbeddedKafka` on Ottla, with Spring Boot 3 and 4, and with and without Kafka's server on the class path.

The project is examples/spring-embedded-kafka, with the tests of packages/spring-kafka added.
A test that fails must have the broker's report."""

import os
import re
import shutil
import tempfile
import zipfile
from pathlib import Path

from checks.packages import maven_test, new_project, private_repository
from rig import libraries, software
from rig.software import REPOSITORY, need, sh
from rig.steps import expect, run_steps


def install_libraries(directory):
    """An empty jar stands in for the binary's, which takes long to build. The check `packages` tests that one."""
    version = re.search(r'(?m)^version = "(.*)"', (REPOSITORY / "Cargo.toml").read_text())[1]
    artifacts = directory / "packages/maven/ottla"
    stem = artifacts / f"ottla-binary-none/{version}/ottla-binary-none-{version}"
    stem.parent.mkdir(parents=True)
    zipfile.ZipFile(f"{stem}.jar", "w").close()
    Path(f"{stem}.pom").write_text((libraries.JAVA / "binary.pom").read_text().replace("VERSION", version).replace("PLATFORM", "none"))
    sh([REPOSITORY / "packages/build", "maven-library"], env={**os.environ, "CARGO_TARGET_DIR": str(directory)})
    return private_repository(artifacts)


def passes(directory, repository, binary, pom, with_server):
    project = new_project("spring-embedded-kafka", Path(tempfile.mkdtemp(dir=directory)))
    shutil.copytree(libraries.SPRING_KAFKA / "src/test", project / "src/test", dirs_exist_ok=True)
    shutil.copy(libraries.JAVA / "src/test/java/ottla/Failures.java", project / "src/test/java/ottla")
    if with_server:
        (project / pom).write_text(re.sub("(?s)<exclusions>.*</exclusions>", "", (project / pom).read_text()))
    output = maven_test(project, repository, "--file", pom, f"-Dwith.server={with_server}", OTTLA_BINARY=binary)
    expect(r"(?s)Running shop.ShopTest.*?Ottla runs in place of the embedded Kafka.*?Tests run: 1, .* in shop.ShopTest", output)


def boot_3(*context):
    passes(*context, "pom-boot3.xml", with_server=False)


def boot_3_beside_kafkas_server(*context):
    passes(*context, "pom-boot3.xml", with_server=True)


def boot_4(*context):
    passes(*context, "pom.xml", with_server=False)


def boot_4_beside_kafkas_server(*context):
    passes(*context, "pom.xml", with_server=True)


STEPS = {step.__name__: step for step in (boot_3, boot_3_beside_kafkas_server, boot_4, boot_4_beside_kafkas_server)}


def options(parser):
    parser.add_argument("--binary", type=Path, help="this program instead of building one")
    parser.add_argument("--step", action="append", choices=STEPS, help="run only this step; can be repeated")


def run(arguments):
    need("mvn", "javac")
    binary = (arguments.binary or software.ottla()).resolve()
    with tempfile.TemporaryDirectory(prefix="ottla-spring-") as directory:
        return run_steps([STEPS[name] for name in arguments.step or STEPS], directory, install_libraries(Path(directory)), binary)
