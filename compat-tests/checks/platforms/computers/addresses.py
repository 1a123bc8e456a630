"""Which names the broker looks up, and which address it tells clients on the other side of a container's bridge."""

import errno
import re
import socket
from pathlib import Path

from checks.platforms.computers import conditions, mocks, pages
from checks.platforms.computers.computer import Computer, bind, ip
from checks.platforms.computers.first_use import NO_REBALANCE_DELAY, exchange_with_librdkafka, with_properties_file
from rig.steps import expect

BRIDGE = "172.17.0.1"


def add_bridge(bridge: str = "docker0", gateway: str = BRIDGE) -> None:
    ip(f"link add {bridge} type bridge", f"address add {gateway}/16 dev {bridge}", f"link set {bridge} up")


def add_container(name: str, address: str, bridge: str = "docker0", gateway: str = BRIDGE) -> str:
    """Returns the beginning of a command that runs there."""
    ip(f"netns add {name}", f"link add {name} type veth peer name eth0 netns {name}", f"link set {name} master {bridge} up")
    for command in f"address add {address}/16 dev eth0", "link set lo up", "link set eth0 up", f"route add default via {gateway}":
        ip(f"-n {name} {command}")
    return f"nsenter --net=/run/netns/{name}"


def expect_advertised(computer: Computer, host: str, *, bootstrap: str, prefix: str = "") -> None:
    expect(rf"broker \d+ at {re.escape(host)}:9092", computer.run(f"{prefix} kcat -L -m 60 -b {bootstrap}:9092"))


def no_name_is_looked_up_without_need(computer: Computer) -> None:
    conditions.a_name_that_only_dns_could_know(computer)
    lookups = {}

    def count(what: str) -> None:
        if computer.dns_queries:
            lookups[what] = computer.dns_queries.copy()
        computer.dns_queries.clear()

    with_file = with_properties_file(computer, "localhost")
    count("ottla storage")
    only_advertised = (f"{with_file} --override listeners=PLAINTEXT://:9092,CONTROLLER://:9093"
                       " --override advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093")
    for command in "ottla", "ottla --temporary --schema-registry", "ottla cluster", with_file, only_advertised:
        with computer.serving(command):
            computer.run("echo book | ottla produce orders; ottla consume orders --stop-at-end; ottla topics --list")
        count(command)
    if lookups:
        raise RuntimeError(f"the name server was asked by {lookups}")


def the_names_that_systemd_resolves_work(computer: Computer) -> None:
    """Its NSS module crashes a static binary that loads it, though not for each name and network."""
    conditions.nss_modules(computer)
    conditions.no_network(computer)
    for host in socket.gethostname(), "kafka.localhost":
        with computer.serving(f"ottla --temporary --override advertised.listeners=PLAINTEXT://{host}:9092"):
            expect("book", computer.run(f"echo book | ottla produce orders --bootstrap-server {host}:9092; ottla consume orders --stop-at-end"))


def dns_is_not_asked_before_systemd(computer: Computer) -> None:
    conditions.nss_modules(computer)
    with computer.serving("ottla --temporary --override advertised.listeners=PLAINTEXT://:9092"):
        expect_advertised(computer, socket.gethostname(), bootstrap="127.0.0.1")
    if computer.dns_queries:
        raise RuntimeError(f"the name server was asked for {computer.dns_queries}")


def listeners_on_localhost_have_both_addresses(computer: Computer) -> None:
    conditions.ipv6_localhost(computer)
    with computer.serving("ottla cluster --nodes 1 --http-port 9404 --schema-registry"):
        for address in "127.0.0.1", "[::1]":
            expect_advertised(computer, "localhost", bootstrap=address)
            computer.run(f"curl --fail --retry 5 --retry-connrefused http://{address}:9404/metrics http://{address}:8081/subjects")


def a_sandbox_with_only_ipv6_sockets_still_serves_ipv4(computer: Computer) -> None:
    """As with systemd's RestrictAddressFamilies. The client's socket is older than the rule."""
    conditions.ipv6_localhost(computer)
    with socket.socket() as client:
        mocks.fail_system_call("socket", errno.EAFNOSUPPORT, socket.AF_INET)
        with computer.serving("ottla"):
            client.connect(("127.0.0.1", 9092))


def the_web_ui_avoids_a_taken_port(computer: Computer) -> None:
    with socket.create_server(("127.0.0.1", 9404)):
        for command in "ottla", "ottla cluster":
            with computer.serving(command) as broker:
                expect("http://", broker.output())
                pages.fetch_web_ui(computer, re.findall(r"http://[\w.]+:\d+", broker.output())[0])


def set_kernel(computer: Computer, release: str) -> None:
    file = computer.new_directory("kernel") / "osrelease"
    file.write_text(release)
    bind(file, Path("/proc/sys/kernel/osrelease"))


def connect_from(source: str, container: str) -> None:
    ip(f"address add {source}/32 dev lo", f"route replace {container} dev docker0 src {source}")


def a_routed_client_of_the_image_gets_the_address_that_it_used(computer: Computer) -> None:
    set_kernel(computer, "6.1.0-18-amd64")
    add_bridge()
    address = "172.17.0.2"
    container = add_container("kafka", address)
    with computer.serving(f"{container} env OTTLA_IMAGE=true KAFKA_LOG_DIRS=data ottla"):
        connect_from("203.0.113.7", address)
        expect_advertised(computer, address, bootstrap=address)


def a_port_that_docker_desktop_forwards_gets_localhost(computer: Computer) -> None:
    set_kernel(computer, "6.10.14-linuxkit")
    conditions.no_glibc(computer)
    add_bridge()
    address = "172.17.0.2"
    container = add_container("kafka", address)
    neighbour = add_container("application", "172.17.0.3")
    with computer.serving(f"{container} env OTTLA_IMAGE=true KAFKA_LOG_DIRS=data ottla"):
        expect_advertised(computer, address, bootstrap=address, prefix=neighbour)
        expect_advertised(computer, "localhost", bootstrap=address)
        for forwarder in "192.168.65.1", "192.168.127.1", "203.0.113.7":
            connect_from(forwarder, address)
            expect_advertised(computer, "localhost", bootstrap=address)


def serves_container_and_host(computer: Computer) -> None:
    container = add_container("application", "172.17.0.2")
    expect_advertised(computer, BRIDGE, bootstrap=BRIDGE, prefix=container)
    exchange_with_librdkafka(computer, f"{BRIDGE}:9092", container)
    for loopback in "127.0.0.1", "[::1]":
        expect_advertised(computer, "localhost", bootstrap=loopback)


def a_container_reaches_the_broker_on_its_host(computer: Computer) -> None:
    add_bridge()
    with computer.serving("ottla"):
        serves_container_and_host(computer)


def a_container_reaches_the_host_over_a_later_bridge(computer: Computer) -> None:
    with computer.serving(f"ottla {NO_REBALANCE_DELAY}"):
        add_bridge()
        serves_container_and_host(computer)


def a_container_gets_the_address_in_the_settings(computer: Computer) -> None:
    add_bridge()
    container = add_container("application", "172.17.0.2")
    for command, host in [("ottla --override advertised.listeners=PLAINTEXT://localhost:9092", "localhost"),
                          ("env KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://laptop:9092 ottla", "laptop"),
                          (with_properties_file(computer, ""), "laptop")]:
        with computer.serving(command):
            expect_advertised(computer, host, bootstrap=BRIDGE, prefix=container)
            expect_advertised(computer, host, bootstrap="127.0.0.1")


STEPS = [no_name_is_looked_up_without_need, the_names_that_systemd_resolves_work, dns_is_not_asked_before_systemd,
         listeners_on_localhost_have_both_addresses, the_web_ui_avoids_a_taken_port, a_routed_client_of_the_image_gets_the_address_that_it_used,
         a_port_that_docker_desktop_forwards_gets_localhost, a_container_reaches_the_broker_on_its_host,
         a_container_reaches_the_host_over_a_later_bridge, a_container_gets_the_address_in_the_settings,
         a_sandbox_with_only_ipv6_sockets_still_serves_ipv4]
