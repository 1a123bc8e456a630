"""Builds the test libraries of packages/ from their sources, without a binary, and gives their tests a misleading environment."""

import contextlib
import json
import os
import shutil
import socket
import threading
from pathlib import Path
from xml.etree import ElementTree

from rig import software
from rig.software import REPOSITORY, named, once, sh

GO = REPOSITORY / "packages/go"
PARENT_POM = REPOSITORY / "packages/pom.xml"
JAVA = REPOSITORY / "packages/java"
SPRING_KAFKA = REPOSITORY / "packages/spring-kafka"
NPM = REPOSITORY / "packages/npm"
# The line of JUnit against which packages/pom.xml compiles.
JUNIT = "org.junit.platform:junit-platform-console-standalone:1.14.5"

# `lint` and the preparation of `faults` ask for the same builds at the same time.
_java_lock = threading.Lock()
_node_lock = threading.Lock()


def java_class_path():
    """Compiles the library, its tests, its adapter for Spring and examples/junit, with warnings as errors.

    The class path lacks spring-kafka-test and the adapter's hooks, as that of most projects does."""
    software.need("javac")
    dependencies = [":".join(part.text for part in each[:3]) for each in ElementTree.parse(PARENT_POM).findall(".//{*}dependency")]
    optional = [each for each in dependencies if ":spring-kafka-test:" in each]
    jars = software.jars(JUNIT, *(each for each in dependencies if each not in optional))
    optional_jars = software.jars(*optional, transitive=False)
    sources = sorted([*JAVA.glob("src/**/*.java"), *SPRING_KAFKA.glob("src/main/**/*.java"), *REPOSITORY.glob("examples/junit/**/*.java")])
    recipe = jars.name + optional_jars.name + "".join(each.read_text() for each in sources)
    classes = named("classes", recipe)
    # The warnings of `classfile` are about annotations in Spring's jars.
    flags = ["-J-XX:TieredStopAtLevel=1", "--release", "25", "-Xlint:all,-classfile", "-Werror"]
    with _java_lock:
        once(classes, recipe, lambda: sh(["javac", *flags, "-cp", f"{jars}/*:{optional_jars}/*", "-d", classes, *sources]))
    return f"{classes}:{JAVA}/src/main/resources:{jars}/*"


def node_package():
    """Compiles a copy of the npm package, which checks its types; returns its directory."""
    tools = software.node_modules(*map("@".join, json.loads((NPM / "package.json").read_text())["devDependencies"].items()))
    recipe = "".join(each.read_text() for pattern in ("*.json", "*.mjs", "src/*", "test/*") for each in sorted(NPM.glob(pattern)))
    directory = named("npm", recipe)

    def build():
        shutil.copytree(NPM, directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns("node_modules", "dist"))
        (directory / "node_modules").symlink_to(tools.resolve())
        sh([tools / ".bin/tsc"], cwd=directory, env=software.node_environment())

    with _node_lock:
        return once(directory, recipe, build)


def go(*arguments, cwd=GO, **variables):
    # On a new machine, nearly all the time goes into compiling the standard library, so that is done without optimisation.
    quick = {"CGO_ENABLED": "0", "GOGC": "400", "GOFLAGS": "'-gcflags=all=-N -l -dwarf=false'"}
    return sh([software.go_compiler(), *arguments], cwd=cwd, env={**os.environ, **quick, **variables})


def go_test_binary(module=GO, binary=software.WORK / "bin/ottlatest.test"):
    go("test", "-c", "-vet=off", "-o", binary, cwd=module)
    return binary


def path_without_ottla():
    return os.pathsep.join(each for each in os.get_exec_path() if not os.path.isfile(Path(each, "ottla")))


@contextlib.contextmanager
def misleading_environment():
    """Has the variables of an application and of a proxy, which a library must keep from its broker and its calls."""
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        address = "{}:{}".format(*refusing.getsockname())
        yield {**os.environ, "KAFKA_COMPRESSION_TYPE": "none", "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{address}",
               "KAFKA_BOOTSTRAP_SERVERS": address, "SPRING_KAFKA_BOOTSTRAP_SERVERS": address, "NODE_USE_ENV_PROXY": "1",
               "HTTP_PROXY": f"http://{address}", "http_proxy": f"http://{address}", "NO_PROXY": "", "no_proxy": ""}
