"""A broker without a properties file serves its computer and that computer's containers, but no other host until the user opens it."""

import re
import sys

from checks.platforms.computers import conditions
from checks.platforms.computers.addresses import BRIDGE, add_bridge, add_container, expect_advertised
from checks.platforms.computers.computer import Computer, ip
from rig import software
from rig.steps import expect, refute, until
from rig.values import same

LAPTOP, NEIGHBOUR = "192.0.2.10", "192.0.2.20"
COMPOSE_BRIDGE = "br-0123456789ab"
KAFKA, CONTROLLER, SASL_SSL, DOCKER, REGISTRY, WEB_UI = 9092, 9093, 9094, 19092, 8081, 9404
ALL = [KAFKA, CONTROLLER, SASL_SSL, DOCKER, REGISTRY, WEB_UI]
WITH_ALL = f"ottla --schema-registry --sasl-ssl app:secret --docker-port {DOCKER}"
# Prints the ports that respond to a request in their protocol. An empty ClientHello gets an alert.
PROBE = f"""
import contextlib, socket, sys
http, api_versions = b"GET /ready HTTP/1.0\\r\\n\\r\\n", bytes.fromhex("0000000a0012000000000001ffff")
requests = {{{REGISTRY}: http, {WEB_UI}: http, {SASL_SSL}: bytes.fromhex("160301000401000000")}}
for port in {ALL}:
    with contextlib.suppress(ConnectionError), socket.create_connection((sys.argv[1], port), 60) as connection:
        connection.sendall(requests.get(port, api_versions))
        if connection.recv(1):
            print(port)
"""


def add_neighbour() -> str:
    """Plugs another host into the computer's cable, and returns the beginning of a command that runs there."""
    ip("netns add neighbour", "link set cable netns neighbour")
    for command in f"address add {NEIGHBOUR}/24 dev cable", "link set cable up", f"route add default via {LAPTOP}":
        ip(f"-n neighbour {command}")
    return "nsenter --net=/run/netns/neighbour"


def served(computer: Computer, prefix: str, address: str) -> list[int]:
    """Returns the ports of the address that serve a client whose command begins with the prefix."""
    (computer.directory / "probe.py").write_text(PROBE)
    return [int(port) for port in computer.run(f"{prefix} {sys.executable} -IS probe.py {address}").split()]


def containers_are_served_and_a_neighbour_is_not(computer: Computer) -> None:
    add_bridge()
    container, neighbour = add_container("application", "172.17.0.2"), add_neighbour()
    for_containers = [KAFKA, SASL_SSL, DOCKER, REGISTRY]
    with computer.serving(WITH_ALL) as broker:
        refute("WARN", broker.output())
        same(served(computer, "", "127.0.0.1"), ALL)
        # Rootless Podman connects in this way.
        same(served(computer, "", LAPTOP), for_containers)
        same(served(computer, container, BRIDGE), for_containers)
        add_bridge(COMPOSE_BRIDGE, "172.18.0.1")
        later = add_container("service", "172.18.0.2", COMPOSE_BRIDGE, "172.18.0.1")
        same(served(computer, later, BRIDGE), for_containers)
        for address in LAPTOP, BRIDGE:
            same(served(computer, neighbour, address), [])
    refusals = re.findall(r"Refused a connection from (\S+) to port (\d+).*--host", broker.output())
    same(sorted(refusals), sorted((NEIGHBOUR, str(port)) for port in for_containers))


def a_neighbour_cannot_pass_for_a_container(computer: Computer) -> None:
    add_bridge()
    container, neighbour = add_container("application", "172.17.0.2"), add_neighbour()
    with computer.serving("ottla"):
        same(served(computer, container, BRIDGE), [KAFKA])
        add_bridge("br-lan", "172.18.0.1")
        same(served(computer, add_container("phone", "172.18.0.2", "br-lan", "172.18.0.1"), LAPTOP), [])
        # The neighbour takes the container's address. VPNs lead there by a more specific route, or by a table of their own.
        ip("-n neighbour address add 172.17.0.2/32 dev cable", f"-n neighbour route add {LAPTOP} dev cable src 172.17.0.2")
        ip("route add 172.17.0.0/24 dev eth0")
        same(served(computer, neighbour, LAPTOP), [])
        ip("route delete 172.17.0.0/24", "route add 172.17.0.0/16 dev eth0 table 52", "rule add lookup 52")
        same(served(computer, neighbour, LAPTOP), [])
        ip("rule delete lookup 52", "link delete docker0", f"route add 172.17.0.0/16 via {NEIGHBOUR}")
        same(served(computer, neighbour, LAPTOP), [])


def ipv6_tells_containers_from_neighbours_too(computer: Computer) -> None:
    add_bridge()
    container, neighbour = add_container("application", "172.17.0.2"), add_neighbour()
    ip("address add fd00:1::1/64 dev docker0 nodad", "-n application address add fd00:1::2/64 dev eth0 nodad",
       "address add fd00:2::1/64 dev eth0 nodad", "-n neighbour address add fd00:2::2/64 dev cable nodad")
    with computer.serving("ottla"):
        same(served(computer, container, "fd00:1::1"), [KAFKA])
        same(served(computer, neighbour, "fd00:2::1"), [])


def the_user_can_open_the_broker(computer: Computer) -> None:
    neighbour = add_neighbour()
    with computer.serving(f"ottla --schema-registry --docker-port {DOCKER} --host 0.0.0.0") as broker:
        expect("without authentication to PLAINTEXT .*remove --host", broker.output())
        same(served(computer, neighbour, LAPTOP), [KAFKA, REGISTRY])
        expect_advertised(computer, LAPTOP, bootstrap=LAPTOP, prefix=neighbour)
        expect_advertised(computer, "localhost", bootstrap="127.0.0.1")
        expect("book", computer.run(f"echo book | {neighbour} ottla produce orders -b {LAPTOP}:9092; ottla consume orders --stop-at-end"))
    for options, ports in [(f"--host {LAPTOP}", [KAFKA, REGISTRY]),
                           ("--override listeners=PLAINTEXT://:9092", [KAFKA, REGISTRY]),
                           ("--override advertised.listeners=PLAINTEXT://laptop:9092", [KAFKA, REGISTRY]),
                           ("--override advertised.listeners=PLAINTEXT://localhost:9092", []),
                           ("--port 9092", [])]:
        with computer.serving(f"ottla --temporary --schema-registry {options}") as broker:
            same(served(computer, neighbour, LAPTOP), ports, options)
        same("Other hosts can connect" in broker.output(), bool(ports), f"the warning with {options}")


def a_standalone_registry_and_the_sample_file_are_private(computer: Computer) -> None:
    add_bridge()
    container, neighbour = add_container("application", "172.17.0.2"), add_neighbour()
    (computer.directory / "server.properties").write_text((software.REPOSITORY / "config/server.properties").read_text() + "\nlog.dirs=data\n")
    computer.run("ottla storage format --standalone -t $(ottla storage random-uuid) -c server.properties")
    with computer.serving("ottla server.properties"):
        for option, ports in ("", []), ("--host 0.0.0.0", [REGISTRY]):
            registry = computer.start(f"exec ottla schema-registry {option} --override kafkastore.bootstrap.servers=localhost:9092")
            until("the registry has started", lambda job=registry: "Server started" in job.output(), pause=0.05)
            same(served(computer, container, BRIDGE), [REGISTRY])
            same(served(computer, neighbour, LAPTOP), ports)
            registry.process.terminate()
            same("without authentication" in registry.wait(), bool(ports))


def other_systems_bind_only_loopback(computer: Computer) -> None:
    """A debug build has the code of macOS and Windows too."""
    conditions.ipv6_localhost(computer)
    with computer.serving(f"env OTTLA_PORTABLE=1 {WITH_ALL}"):
        same(served(computer, "", "127.0.0.1"), ALL)
        same(served(computer, "", "::1"), [KAFKA, SASL_SSL, DOCKER, REGISTRY])
        same(served(computer, "", LAPTOP), [])


STEPS = [containers_are_served_and_a_neighbour_is_not, a_neighbour_cannot_pass_for_a_container, ipv6_tells_containers_from_neighbours_too,
         the_user_can_open_the_broker, a_standalone_registry_and_the_sample_file_are_private, other_systems_bind_only_loopback]
