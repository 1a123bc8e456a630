"""What stays closed when the user opens a part of a broker, and which local brokers a container reaches."""

import json
import re
import shutil
import socket
import sys
from pathlib import Path

from checks.platforms.computers import conditions
from checks.platforms.computers.addresses import BRIDGE, add_bridge, add_container, expect_advertised
from checks.platforms.computers.computer import Computer, ip
from checks.platforms.computers.first_use import exchange_with_librdkafka
from checks.platforms.computers.neighbours import KAFKA, LAPTOP, NEIGHBOUR, PROBE, REGISTRY, SASL_SSL, add_neighbour, served
from rig import software
from rig.steps import expect, refute
from rig.values import same

# keytool has written these.
STORES = software.REPOSITORY / "crates/security/src/tls/tests/fixtures"
STORE_PASSWORD, KEY_PASSWORD = "store-secret", "klíč-secret"
WITH_PASSWORD = "ottla --schema-registry --sasl-ssl app:secret"


def status(computer: Computer, prefix: str, url: str, options: str = "") -> int:
    """Returns the HTTP status of a request like those of the web UI."""
    return int(computer.run(f"{prefix} curl -s -o /dev/null -w '%{{http_code}}' -H 'Ottla-View: 1' {options} {url}"))


def the_image_starts_with_the_stores_of_keytool(computer: Computer) -> None:
    secrets = Path("/etc/kafka/secrets")
    shutil.copytree(STORES, secrets)
    (secrets / "store").write_text(STORE_PASSWORD)
    (secrets / "key").write_text(KEY_PASSWORD)
    variables = ("OTTLA_IMAGE=true KAFKA_LOG_DIRS=data KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092,SSL://localhost:9094"
                 " KAFKA_SSL_KEYSTORE_FILENAME=keytool.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=store KAFKA_SSL_KEY_CREDENTIALS=key"
                 " KAFKA_SSL_TRUSTSTORE_FILENAME=trust.p12 KAFKA_SSL_TRUSTSTORE_CREDENTIALS=store KAFKA_SSL_CLIENT_AUTH=requested")
    with computer.serving(f"env {variables} ottla"):
        expect("broker 1 at localhost:9094", computer.run("kcat -L -m 60 -b localhost:9094 -X security.protocol=SSL -X enable.ssl.certificate.verification=false"))


def beside_a_password_only_its_listener_is_opened(computer: Computer) -> None:
    neighbour = add_neighbour()
    expect("ottla.sasl.ssl.hosts", computer.run(f"! timeout 60 {WITH_PASSWORD} --host 0.0.0.0"))
    named = f"--host 0.0.0.0 --override ottla.sasl.ssl.hosts=localhost,{LAPTOP}"
    for options in named, f"--host {LAPTOP}":
        with computer.serving(f"{WITH_PASSWORD} {options}") as broker:
            refute("WARN", broker.output())
            same(served(computer, neighbour, LAPTOP), [SASL_SSL], options)
            computer.run(f"echo book | {neighbour} kcat -F ottla-data/sasl-ssl-librdkafka.properties -P -t orders -X message.timeout.ms=60000")
            expect("book", computer.run("ottla consume orders --stop-at-end"))
            same({KAFKA, SASL_SSL, REGISTRY} - set(served(computer, "", "127.0.0.1")), set())
            expect("(?s)port 9092.*port of --sasl-ssl.*port 8081.*ottla.http.ssl.enable=true", computer.run("ottla hints"))
    with computer.serving(f"{WITH_PASSWORD} {named} --override ottla.http.ssl.enable=true --override ottla.http.listener=:9404"):
        ca = "--cacert ottla-data/sasl-ssl-ca.pem"
        for path in "8081/subjects", "9404/api/topics", "9404/metrics":
            same([status(computer, neighbour, f"https://{LAPTOP}:{path}", options) for options in (ca, f"{ca} -u app:secret")], [401, 200], path)


def a_broker_on_one_address_still_serves_localhost(computer: Computer) -> None:
    conditions.ipv6_localhost(computer)
    neighbour = add_neighbour()
    with computer.serving(f"ottla --dev --schema-registry --host {LAPTOP}"):
        for prefix, address in (neighbour, LAPTOP), ("", "127.0.0.1"), ("", "::1"):
            same({KAFKA, REGISTRY} - set(served(computer, prefix, address)), set(), address)
        exchange_with_librdkafka(computer)
        computer.run("ottla schemas list")


def a_listener_on_loopback_does_not_open_the_http_port(computer: Computer) -> None:
    neighbour = add_neighbour()
    (computer.directory / "server.properties").write_text(f"""
        process.roles=broker,controller
        node.id=1
        log.dirs=data
        controller.listener.names=CONTROLLER
        controller.quorum.voters=1@127.0.0.1:9093
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL
        ottla.http.listener=:9404
        ssl.keystore.location={STORES}/keytool.jks
        ssl.keystore.password={STORE_PASSWORD}
        ssl.key.password={KEY_PASSWORD}
        sasl.enabled.mechanisms=PLAIN
        listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_app="secret";
    """)
    # The name of the computer stands for 127.0.1.1.
    for plain, secured, expected in [("127.0.0.1", "", [403, 401, 403]), ("laptop", "", [403, 401, 403]), ("", "", [200] * 3),
                                     ("127.0.0.1", "127.0.0.1", [200] * 3)]:
        listeners = f"PLAINTEXT://{plain}:9092,SASL_SSL://{secured}:9094,CONTROLLER://127.0.0.1:9093"
        with computer.serving(f"env CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk ottla server.properties --override listeners={listeners}"):
            url = f"http://{LAPTOP}:9404"
            same([status(computer, neighbour, f"{url}/metrics"), status(computer, "", f"{url}/metrics"),
                  status(computer, neighbour, f"{url}/api/topics", "-u app:secret")], expected, listeners)


def an_acl_denies_an_address_in_any_spelling(computer: Computer) -> None:
    conditions.ipv6_localhost(computer)
    settings = ("--override authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer --override allow.everyone.if.no.acl.found=true"
                " --override advertised.listeners=PLAINTEXT://[::1]:9092")
    acls = "ottla acls --bootstrap-server [::1]:9092 --topic orders"
    deny = "--operation Write --deny-principal 'User:*' --deny-host ::1"
    produce = "ottla produce orders -b [::1]:9092 <<< book"
    with computer.serving(f"ottla {settings}"):
        computer.run(f"{acls} --add --allow-principal 'User:*'; {produce}; {acls} --add {deny}")
        expect("host=0:0:0:0:0:0:0:1,", computer.run(f"{acls} --list"))
        expect("(?i)authoriz", computer.run(f"! {produce}"))
        computer.run(f"{acls} --remove --force {deny}; {produce}")


def a_sidecar_does_not_make_a_stranger_local(computer: Computer) -> None:
    with computer.serving("ottla"):
        for address, is_served in ("127.0.0.1", True), (LAPTOP, False):
            with socket.create_connection((address, KAFKA), 60, source_address=("127.0.0.6", 0)) as connection:
                try:
                    connection.sendall(bytes.fromhex("0000000a0012000000000001ffff"))
                    response = connection.recv(1)
                except ConnectionError:
                    response = b""
                same(bool(response), is_served, address)


def a_refused_host_is_in_the_hints(computer: Computer) -> None:
    neighbour = add_neighbour()
    with computer.serving("ottla --schema-registry"):
        served(computer, neighbour, LAPTOP)
        hints = computer.run("ottla hints")
        for port in KAFKA, REGISTRY:
            expect(rf"{NEIGHBOUR} to port {port},.*--host 0\.0\.0\.0", " ".join(hints.split()))


def a_container_over_ipv6_is_told_the_address_that_it_used(computer: Computer) -> None:
    add_bridge()
    container = add_container("application", "172.17.0.2")
    ip("address add fd00:1::1/64 dev docker0 nodad", "-n application address add fd00:1::2/64 dev eth0 nodad")
    with computer.serving("ottla --dev"):
        expect_advertised(computer, "fd00:1::1", bootstrap="[fd00:1::1]", prefix=container)
        exchange_with_librdkafka(computer, "[fd00:1::1]:9092", container)


def a_container_reaches_the_broker_of_a_test(computer: Computer) -> None:
    add_bridge()
    container, neighbour = add_container("application", "172.17.0.2"), add_neighbour()
    (computer.directory / "probe.py").write_text(PROBE)
    probe = f"{sys.executable} -IS probe.py"
    for options, ports in ("", [KAFKA, REGISTRY]), ("--override ottla.schema.registry.listener=localhost:8081", [KAFKA]):
        output = computer.run(f"ottla run --schema-registry {options} -- sh -c '{container} {probe} {BRIDGE}; {neighbour} {probe} {LAPTOP}'")
        same([int(port) for port in re.findall(r"(?m)^\d+$", output)], ports, options)
    write = f"echo book | {container} kcat -b {BRIDGE}:9092 -P -t orders -X message.timeout.ms=60000"
    expect("book", computer.run(f"ottla run -- sh -c '{write}; ottla consume orders --stop-at-end'"))
    expect("needs host.docker.internal:9092", computer.run("ottla run -- true"))
    for command in "ottla run --port 0", "OTTLA_PORTABLE=1 ottla run":
        output = computer.run(f"{command} -- ss -Hltn")
        expect("needs --docker-port", output)
        refute(r"(?m)^LISTEN +\d+ +\d+ +(0\.0\.0\.0|\[::\]|\*):", output)


def a_container_reaches_every_node_of_a_cluster(computer: Computer) -> None:
    add_bridge()
    container, neighbour = add_container("application", "172.17.0.2"), add_neighbour()
    with computer.serving("ottla cluster --dev --schema-registry --override ottla.faults.enable=true"):
        for prefix, address, host in (container, BRIDGE, BRIDGE), ("", "127.0.0.1", "localhost"):
            brokers = json.loads(computer.run(f"{prefix} kcat -L -J -m 60 -b {address}:9093"))["brokers"]
            same(sorted(broker["name"] for broker in brokers), [f"{host}:{port}" for port in (9092, 9093, 9094)])
        computer.run("ottla topics create digits --partitions 3")
        exchange_with_librdkafka(computer, f"{BRIDGE}:9094", container)
        same(status(computer, container, f"http://{BRIDGE}:8082/subjects", "--retry 20"), 200)
        same(served(computer, neighbour, LAPTOP), [])
        beyond_loopback = re.findall(r"0\.0\.0\.0:(\d+)", computer.run("ss -Hltn"))
        same(sorted(map(int, beyond_loopback)), [8081, 8082, 8083, 9092, 9093, 9094])


def a_port_that_is_taken_on_another_address_leaves_loopback(computer: Computer) -> None:
    add_bridge()
    with socket.create_server((BRIDGE, KAFKA)), socket.create_server((BRIDGE, SASL_SSL)), socket.create_server((BRIDGE, REGISTRY)):
        computer.run("ottla run --schema-registry --sasl-ssl app:secret -- curl -fsS -u app:secret http://127.0.0.1:8081/subjects")
        with computer.serving("ottla cluster --dev --schema-registry"):
            same(status(computer, "", "http://127.0.0.1:8081/subjects", "--retry 20"), 200)


STEPS = [the_image_starts_with_the_stores_of_keytool, beside_a_password_only_its_listener_is_opened, a_broker_on_one_address_still_serves_localhost,
         a_listener_on_loopback_does_not_open_the_http_port, an_acl_denies_an_address_in_any_spelling, a_sidecar_does_not_make_a_stranger_local,
         a_refused_host_is_in_the_hints, a_container_over_ipv6_is_told_the_address_that_it_used, a_container_reaches_the_broker_of_a_test,
         a_container_reaches_every_node_of_a_cluster, a_port_that_is_taken_on_another_address_leaves_loopback]
