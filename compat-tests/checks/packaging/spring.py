"""Runs tests with `@EmbeddedKafka` on Ottla, with Spring Boot 3 and 4, and with and without Kafka's server on the class path.

The project is examples/spring-embedded-kafka, with the tests of packages/spring-kafka added.
A test that fails must have the broker's report, and a healthy one no warning. Without a binary, or with the adapter off, Spring's Kafka must run,
and pass SameAsKafkaTest as Ottla does."""

import os
import re
import shutil
import tempfile
from pathlib import Path

from checks.packaging.packages import maven_test, new_project, private_repository
from rig import add_option, libraries, software
from rig.software import REPOSITORY, need, sh
from rig.steps import expect, run_steps, select_steps

SPRING_BOOT_3_2 = "3.2.12"


def install_libraries(directory):
    """An empty file for no platform stands in for the binary, which takes long to build. The check `packages` tests that one."""
    (directory / "empty").touch()
    sh([REPOSITORY / "packages/build", "--prebuilt", "none", directory / "empty", "maven"], env={**os.environ, "CARGO_TARGET_DIR": str(directory)})
    return private_repository(directory / "packages/maven/ottla")


def project_for(directory: str, pom: str, with_server: bool, boot_version: str | None = None) -> Path:
    project = new_project("spring-embedded-kafka", Path(tempfile.mkdtemp(dir=directory)))
    shutil.copytree(libraries.SPRING_KAFKA / "src/test", project / "src/test", dirs_exist_ok=True)
    shutil.copy(libraries.JAVA / "src/test/java/ottla/Failures.java", project / "src/test/java/ottla")
    text = (project / pom).read_text()
    if with_server:
        text = re.sub("(?s)<exclusions>.*</exclusions>", "", text)
    if boot_version:
        text = re.sub("<version>.*</version>", f"<version>{boot_version}</version>", text, count=1)
        # Spring Boot 3.2 runs on Java 25, but its component scan cannot read the class files of that version.
        text = re.sub("<java.version>.*</java.version>", "<java.version>21</java.version>", text)
    (project / "pom.xml").write_text(text)
    return project


def passes(directory, repository, binary, pom, with_server, boot_version=None):
    project = project_for(directory, pom, with_server, boot_version)
    # ShopTest comes first, so that it would also get a warning that is logged only once.
    output = maven_test(project, repository, "-Dsurefire.runOrder=reversealphabetical", f"-Dwith.server={with_server}", OTTLA_BINARY=binary)
    expect(r"(?s)Running shop.ShopTest.*?Ottla runs in place of the embedded Kafka.*?Tests run: 1, .* in shop.ShopTest", output)
    if warning := re.search(r"WARN .* ottla +: .*", output.partition(" in shop.ShopTest")[0]):
        raise RuntimeError(f"a healthy application got {warning[0]}")
    expect("Ottla has chosen its own ports, .* in use", output)
    # By then, Spring Boot 4 has paused the context of ShopTest, and removed its log handler.
    expect("log.dirs has the data of an earlier broker", output)
    if with_server:
        output = maven_test(project, repository, "-Dtest=SameAsKafkaTest", "-Dottla.adapter.enabled=false", OTTLA_BINARY=binary)
        expect_kafka("ottla.adapter.enabled is false", output)


def expect_kafka(reason: str, output: str) -> None:
    expect(f"The embedded Kafka is not replaced: {reason}", output)
    if output.count("is not replaced") != 1 or "Ottla runs in place" in output:
        raise RuntimeError(f"the adapter has logged more than its one line:\n{output[-2000:]}")


def failure_of_shop(project: Path, repository: Path, **variables: str) -> str:
    try:
        maven_test(project, repository, "-Dtest=ShopTest", **variables)
    except RuntimeError as failure:
        return str(failure)
    raise RuntimeError("ShopTest has passed")


def kafka_runs_without_a_binary(directory: str, repository: Path, _binary: Path) -> None:
    project = project_for(directory, "pom-boot3.xml", with_server=True)
    expect_kafka("The class path has no ottla-binary-", maven_test(project, repository, "-Dtest=ShopTest"))


def no_broker_can_run(directory: str, repository: Path, binary: Path) -> None:
    project = project_for(directory, "pom.xml", with_server=False)
    expect("The class path has no ottla-binary-.*remove the exclusions", failure_of_shop(project, repository))
    for value, message in {"false": "is false.*remove the exclusions", "off": "must be true or false"}.items():
        expect(f"OTTLA_ADAPTER_ENABLED {message}", failure_of_shop(project, repository, OTTLA_BINARY=str(binary), OTTLA_ADAPTER_ENABLED=value))


def boot_3_2(directory: str, repository: Path, binary: Path) -> None:
    passes(directory, repository, binary, "pom-boot3.xml", with_server=True, boot_version=SPRING_BOOT_3_2)


def boot_3(*context):
    passes(*context, "pom-boot3.xml", with_server=False)


def boot_3_beside_kafkas_server(*context):
    passes(*context, "pom-boot3.xml", with_server=True)


def boot_4(*context):
    passes(*context, "pom.xml", with_server=False)


def boot_4_beside_kafkas_server(*context):
    passes(*context, "pom.xml", with_server=True)


STEPS = [boot_3_2, boot_3, boot_3_beside_kafkas_server, boot_4, boot_4_beside_kafkas_server, kafka_runs_without_a_binary, no_broker_can_run]


def options(parser):
    add_option.binary(parser)
    add_option.step(parser, of=STEPS)


def run(arguments):
    need("mvn", "javac")
    binary = (arguments.binary or software.ottla()).resolve()
    with tempfile.TemporaryDirectory(prefix="ottla-spring-") as directory:
        return run_steps(select_steps(STEPS, arguments.step), directory, install_libraries(Path(directory)), binary)
