"""Steps of the check `compose` with overrides of ports and listeners, in both layouts of ports that the manual allows."""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from checks.containers.compose_files import NUMBERS, PREBUILT, PROJECT, Stack, numbers_in, started, without_minio
from checks.containers.docker import READY_SECONDS, docker
from rig.software import sh
from rig.steps import expect, until
from rig.values import same

PREFIXES = {"cluster": "node", "cluster_separate": "broker"}


@dataclass
class Override:
    """For each broker. In the lists, {port} is the host's port and {service} the broker's service."""

    # The port in the container to which `ports: !override` leads.
    target: int | None = None
    listeners: str = ""
    advertised: str = ""
    # The ports at which other containers were served.
    inside: tuple[int, ...] = (19092,)


OLD = Override(advertised="PLAINTEXT://127.0.0.1:{port},DOCKER://{service}:19092")
NEW = Override(advertised=OLD.advertised + ",CONTAINERS://{service}:9092", inside=(9092, 19092))
OVERRIDES = {
    "a28bb9f1_ports": Override(9092),
    "a28bb9f1_advertised": OLD,
    "a28bb9f1_both": replace(OLD, target=9092),
    "a28bb9f1_one_more_listener": Override(None, "PLAINTEXT://:9092,DOCKER://:19092,MORE://:39092", OLD.advertised + ",MORE://{service}:39092", (39092,)),
    "a28bb9f1_one_more_on_29092": Override(None, "PLAINTEXT://:9092,DOCKER://:19092,MORE://:29092", OLD.advertised + ",MORE://{service}:29092", (29092,)),
    "a28bb9f1_listeners_alone": Override(listeners="PLAINTEXT://0.0.0.0:9092,DOCKER://0.0.0.0:19092"),
    "53a0d1d6_ports": Override(29092, inside=NEW.inside),
    "53a0d1d6_advertised": NEW,
    "53a0d1d6_both": replace(NEW, target=29092),
    "53a0d1d6_one_more_listener": Override(None, "PLAINTEXT://:29092,CONTAINERS://:9092,DOCKER://:19092,MORE://:39092",
                                           NEW.advertised + ",MORE://{service}:39092", (9092, 39092)),
    "53a0d1d6_containers_published": Override(9092, advertised="PLAINTEXT://localhost:29092,CONTAINERS://127.0.0.1:{port},DOCKER://{service}:19092"),
}
# One for each rule in crates/config/src/images/compose.rs, and one that needs none.
FOR_EACH_FILE = ("a28bb9f1_ports", "a28bb9f1_both", "a28bb9f1_one_more_listener", "53a0d1d6_both")


def service_text(override: Override, file: str, service: str, port: str) -> str:
    variables = {"KAFKA_ADVERTISED_LISTENERS": override.advertised.format(service=service, port=port)}
    if override.listeners:
        names = [entry.partition(":")[0] for entry in override.listeners.split(",")]
        protocol = "SASL_SSL" if file == "secured" else "PLAINTEXT"
        variables["KAFKA_LISTENERS"] = override.listeners + ("" if file == "cluster_separate" else ",CONTROLLER://localhost:9093")
        variables["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"] = ",".join(f"{name}:{protocol}" for name in [*names, "CONTROLLER"])
    text = f"  {service}:\n    environment: {({name: value for name, value in variables.items() if value})}\n"
    if override.target:
        text += f'    ports: !override ["127.0.0.1:{port}:{override.target}"]\n'
    if file == "cluster":
        return text.replace("CONTROLLER://localhost", "CONTROLLER://")
    return text.replace("PLAINTEXT:", "HOST:") if file == "secured" else text


@contextmanager
def overridden(source: Path, file: str, override: Override) -> Iterator[Stack]:
    paths = {"clone": source / "compose.yaml", "tiered": without_minio(source)}
    path = paths.get(file, source / f"docker/{file.replace('_', '-')}.yaml")
    prefix = PREFIXES.get(file)
    services = (service_text(override, file, service, os.environ[f"OTTLA_PORT{suffix}"]) for service, suffix in Stack(path, prefix).brokers.items())
    own = source / "override.yaml"
    own.write_text("services:\n" + "".join(services))
    with started(path, prefix, own) as stack:
        yield stack


def kcat(suffix: str = "") -> str:
    return f"kcat -b 127.0.0.1:{os.environ[f'OTTLA_PORT{suffix}']} -X broker.address.family=v4 -t numbers"


def step(file: str, name: str, override: Override) -> Callable[[Path], None]:
    def serves_its_clients(source: Path) -> None:
        login, of_tool, secrets = "", [], source / "docker/secrets/files"
        if file == "secured":
            sh([source / "docker/secured", "version"])
            login = (f"-X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-512 -X ssl.ca.location={secrets}/ca.pem "
                     f"-X sasl.username=admin -X sasl.password=$(< {secrets}/admin.password)")
            of_tool = [f"--volume={secrets}:/etc/kafka/secrets:ro", "--env=OTTLA_COMMAND_CONFIG=/etc/kafka/secrets/admin.properties"]
        with overridden(source, file, override) as stack:
            service, suffix = next(iter(stack.brokers.items()))
            sh(["bash", "-c", f"seq 5 | {kcat(suffix)} {login} -P -X message.timeout.ms=15000"], timeout=READY_SECONDS)
            for each in stack.brokers.values():
                same(numbers_in(sh(["bash", "-c", f"{kcat(each)} {login} -C -q -e"], timeout=READY_SECONDS)), NUMBERS, "numbers on the host")
            consume = ("ottla", "consume", "numbers", "--stop-at-end")
            for port in override.inside:
                read = docker("run", "--rm", "--no-healthcheck", f"--network={PROJECT}_default", *of_tool, PREBUILT, *consume, "-b", f"{service}:{port}")
                same(numbers_in(read), NUMBERS, f"numbers at {service}:{port}")
            if not login:
                # `docker compose exec` begins here. In a28bb9f1, it got further only if the host's port was 9092, too.
                expect("serving", stack.shell(service, "ottla healthcheck --bootstrap-server localhost:9092"))

    serves_its_clients.__name__ = f"override_of_{file}_for_{name}"
    return serves_its_clients


def override_that_takes_port_29092_gets_a_hint(source: Path) -> None:
    """Since 53a0d1d6, the same lines mean that the host shall be told this address."""
    override = replace(OVERRIDES["a28bb9f1_one_more_on_29092"], advertised=OLD.advertised + ",MORE://{service}:49092", inside=())
    with overridden(source, "clone", override) as stack:
        command = [*kcat().split(), "-P", "-X", "topic.metadata.refresh.interval.ms=500", __file__]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as producer:
            try:
                until("the hint names the edit", lambda: f"port mapping {os.environ['OTTLA_PORT']}:9092" in stack.compose("logs"), pause=1)
            finally:
                producer.kill()
    step("clone", "edited", replace(override, target=9092))(source)


STEPS = [*(step("clone", name, override) for name, override in OVERRIDES.items()),
         *(step(file, name, OVERRIDES[name]) for file in ("compose", "tiered", "secured", *PREFIXES) for name in FOR_EACH_FILE),
         # This file named no listener between brokers.
         step("compose", "a28bb9f1_only_the_host", Override(advertised="PLAINTEXT://localhost:{port}", inside=())),
         override_that_takes_port_29092_gets_a_hint]
