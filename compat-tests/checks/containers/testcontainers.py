"""Starts the container image with the Kafka modules of Testcontainers, as they are published.

Each starts the image in place of Kafka's, sends records and reads them. No image is downloaded: the module's helpers that need one are off."""

import concurrent.futures
import os
import subprocess
from collections.abc import Callable

from checks.protocol.clients import cells
from checks.containers.docker import Engine, NoEngine, build_image, docker
from checks.containers.lifetimes import GRACE_SECONDS, lifetimes
from rig import add_option, software
from rig.steps import isolated, require, total

# Some modules read Confluent's version from the tag.
IMAGE = "ottla:8.0.0"
DEV_IMAGE = "ottla-dev:8.0.0"
TARGETS = {"kafka": IMAGE, "dev": DEV_IMAGE}
# For ContainerRecipes.java. No real image has these names.
ALIASES = ("ottla-unversioned", "apache/kafka:ottla")
JAVA = ("org.testcontainers:testcontainers-kafka:2.0.5", "org.apache.kafka:kafka-clients:4.4.0", software.NO_LOGGING)
SPRING = ("org.springframework.boot:spring-boot-starter-kafka:4.2.1", "org.springframework.boot:spring-boot-testcontainers:4.2.1",
          "org.testcontainers:testcontainers-kafka:2.0.5", "org.slf4j:slf4j-api:2.0.20")
QUARKUS = ("io.quarkus:quarkus-kafka-client-deployment:3.38.1", "org.testcontainers:testcontainers-kafka:2.0.5")


def recipes(*coordinates: str) -> Callable[[], list[str]]:
    program = software.java("ContainerRecipes.java", *coordinates)
    return lambda: ["env", f"TESTCONTAINERS_KAFKA_CONTAINER_IMAGE={ALIASES[0]}", *program()]


ROWS = {
    "java": software.java("Containers.java", *JAVA),
    "java-recipes": recipes(*JAVA),
    "java-recipes-1.21": recipes("org.testcontainers:kafka:1.21.4", *JAVA[1:]),
    "java-1.16": software.java("OldContainer.java", "org.testcontainers:kafka:1.16.3", *JAVA[1:]),
    "spring-boot": software.java("SpringContainer.java", *SPRING),
    "quarkus": software.java("QuarkusContainers.java", *QUARKUS),
    "node": software.node("containers.js", "@testcontainers/kafka@12.2.0", "testcontainers@12.2.4", "kafkajs@2.2.4"),
    # testcontainers does not name packaging among its dependencies.
    "python": software.python("containers.py", "testcontainers==4.16.0", "packaging==26.4", "confluent-kafka==2.16.2"),
    "go": software.go("go-containers"),
    "rust": software.rust("compat-containers", "rust-containers"),
}
SECONDS = 600
# Both helpers are images: one removes containers of processes that were killed, the other looks for the host's address.
SETTINGS = {"TESTCONTAINERS_RYUK_DISABLED": "true", "TESTCONTAINERS_CHECKS_DISABLE": "true", "TESTCONTAINERS_HOST_OVERRIDE": "localhost"}


def run_row(name, ready, image):
    """Runs a program; returns how many of its steps passed and failed."""
    done = subprocess.run([*map(str, ready.result()), image], stdin=subprocess.DEVNULL, capture_output=True, timeout=SECONDS,
                          env={**os.environ, **SETTINGS})
    seen = cells(done.stdout)
    for step, (status, detail) in seen.items():
        print(f"{name}: {step} {status} {detail}", flush=True)
    failed = sum(status == "FAIL" for status, _ in seen.values())
    if done.returncode != 0 or not seen:
        failed += 1
        print(f"{name}: FAIL exit code {done.returncode}\n{done.stdout.decode()[-2000:]}{done.stderr.decode()[-2000:]}", flush=True)
    return sum(status == "ok" for status, _ in seen.values()), failed


def run_watched(name: str, ready: concurrent.futures.Future, image: str) -> tuple[int, int]:
    """Also prints how long each container took. None may wait for Docker to kill it."""
    with lifetimes(image, *ALIASES) as containers:
        counts = run_row(name, ready, image)
    for container in containers.values():
        print(f"{name}: {image} was {container}", flush=True)
        require(container.stop_seconds() < GRACE_SECONDS - 1, "the container has ignored SIGTERM")
    return counts


def options(parser):
    add_option.binary(parser, "a program for the image, instead of compiling one")
    add_option.profile(parser)
    parser.add_argument("--row", action="append", choices=ROWS, help="run only this row; can be repeated")
    parser.add_argument("--target", choices=TARGETS, help="run only with this image")


def run(arguments):
    rows = arguments.row or ROWS
    images = {target: image for target, image in TARGETS.items() if arguments.target in (None, target)}
    if arguments.binary:
        os.environ["CHECKED_BINARY"] = str(arguments.binary)
    try:
        with Engine(), concurrent.futures.ThreadPoolExecutor() as pool:
            programs = {name: pool.submit(ROWS[name]) for name in rows}
            for target, image in images.items():
                build_image(arguments.profile, image, target)
            # Rows have timeouts, so none runs beside the compilers of the others.
            concurrent.futures.wait(programs.values())
            counts = []
            for image in images.values():
                for alias in ALIASES:
                    docker("tag", image, alias)
                for name, ready in programs.items():
                    with isolated(name, counts):
                        counts.append((*run_watched(name, ready, image), 0))
            docker("rmi", *images.values(), *ALIASES)
    except NoEngine as reason:
        raise software.Missing(f"needs Docker's engine: {reason}") from reason
    return total(counts)
