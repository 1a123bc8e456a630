"""Starts brokers with `--sasl-ssl`, and connects real clients with the files that they write. All clients verify the host name."""

import argparse
import base64
import http.client
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from checks.protocol.clients import SECURED
from rig import add_option, software
from rig.broker import Broker
from rig.security_columns import JOB_SECONDS, Job
from rig.steps import expect, require, run_steps, select_steps, total

# The part of the password that no escaping changes.
SECRET = "hunter2"
PASSWORD = SECRET + " \"'\\n:=,;#${x}ä€\\"
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
ROWS = ("confluent-kafka", "kafka-python", "aiokafka", "kafkajs", "platformatic", "franz-go", "kafka-go", "sarama-4.3")


def output(*command: object, text: str = "", **variables: str) -> str:
    """Also that of a command that fails."""
    return subprocess.run(list(map(str, command)), input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, encoding="utf-8",
                          env={**os.environ, **variables}, timeout=JOB_SECONDS, check=False).stdout


def ottla(*arguments: object, text: str = "") -> str:
    return output(software.ottla(), *arguments, text=text)


@contextmanager
def node(directory: Path, *flags: str, login: str = f"app:{PASSWORD}", **variables: str) -> Iterator[dict[str, Any]]:
    """The value is the line of `--json`. The log is `directory/log`."""
    command = [software.ottla(), "--json", "--data-dir=data", "--override=ottla.create.topics=orders", "--override=ottla.http.listener=127.0.0.1:0",
               *([] if any("listeners=" in flag for flag in flags) else ["--port=0"]), *flags, *([f"--sasl-ssl={login}"] if login else [])]
    log = directory / "log"
    environment = {**os.environ, "RUST_LOG": "debug", **variables}
    with log.open("w") as errors, subprocess.Popen(command, cwd=directory, env=environment, stdout=subprocess.PIPE, stderr=errors) as process:
        try:
            assert process.stdout
            line = process.stdout.readline().decode()
            require(line, log.read_text())
            yield json.loads(line)
        finally:
            process.terminate()
    require(SECRET not in line + log.read_text(), "the output has the password")


def with_lines(file: str | Path, *lines: str) -> Path:
    copy = Path(file).parent.with_name("changed.properties")
    copy.write_text(Path(file).read_text() + "\n".join(lines))
    return copy


def with_mechanism(file: str | Path, mechanism: str) -> Path:
    copy = with_lines(file, f"sasl.mechanism={mechanism}")
    if mechanism != "PLAIN":
        copy.write_text(copy.read_text().replace("plain.Plain", "scram.Scram"))
    return copy


def with_truststore(listener: dict[str, str], *lines: str) -> Path:
    """The settings of an application that has a truststore and its password."""
    store = Path(listener["ca_file"]).with_name("sasl-ssl-ca.p12")
    copy = with_lines(listener["java_file"])
    own = [f"ssl.truststore.location={store}", "ssl.truststore.password=changeit", *lines]
    copy.write_text(re.sub(r"(?m)^ssl\.truststore.*\n", "", copy.read_text()) + "\n".join(own))
    return copy


def topics(file: str | Path, *options: str) -> str:
    return ottla("topics", "--list", "--command-config", file, *options)


def get(address: str, path: str, login: str = "") -> str:
    headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()} if login else {}
    with closing(http.client.HTTPConnection(address.removeprefix("http://"), timeout=JOB_SECONDS)) as connection:
        connection.request("GET", path, headers={"ottla-view": "1", **headers})
        response = connection.getresponse()
        return f"{response.status} {response.read().decode()}"


def certificate(listener: dict[str, str], host: str) -> Any:
    """None if it is refused by the checks that are the default from Python 3.13 on."""
    context = ssl.create_default_context(cafile=listener["ca_file"])
    context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    port = int(listener["bootstrap_servers"].rpartition(":")[2])
    try:
        with socket.create_connection(("127.0.0.1", port)) as plain, context.wrap_socket(plain, server_hostname=host) as connection:
            return connection.getpeercert()
    except ssl.SSLCertVerificationError:
        return None


def the_files_serve_the_tools_and_kcat(directory: Path) -> None:
    software.need("kcat")
    with node(directory) as started:
        listener = started["sasl_ssl"]
        for mechanism in MECHANISMS:
            expect(r"\AWriting.*\n\Z", ottla("produce", "orders", "--command-config", with_mechanism(listener["java_file"], mechanism), text=f"{mechanism}\n"))
        expect("\n".join(MECHANISMS), output("kcat", "-F", listener["librdkafka_file"], "-C", "-t", "orders", "-e", "-q"))
        dates = certificate(listener, "localhost")
        require(dates and not certificate(listener, "other"), "the certificate is not for localhost alone")
        require(ssl.cert_time_to_seconds(dates["notAfter"]) - ssl.cert_time_to_seconds(dates["notBefore"]) <= 825 * 86_400, "too long for macOS")
    files = {file: file.read_bytes() for file in directory.glob("data/**/*") if file.is_file()}
    require(b"".join(files.values()).count(b"BEGIN PRIVATE KEY") == 1, "the key of the CA is kept")
    for file, content in files.items():
        require(file.stat().st_mode & 0o077 == 0 or not (SECRET.encode() in content or b"PRIVATE" in content), f"others can read {file}")


def the_registry_needs_the_login_and_nothing_shows_it(directory: Path) -> None:
    with node(directory, "--schema-registry") as started:
        for login, status in ("", 401), ("app:wrong", 401), (f"app:{PASSWORD}", 200):
            expect(f"^{status}", get(started["schema_registry"], "/subjects", login))
        expect("^SUBJECT", ottla("schemas", "list", "--command-config", started["sasl_ssl"]["java_file"]))
        require("no effect" not in topics(started["sasl_ssl"]["java_file"]), "a tool warns of the registry's settings")
        for text in (get(started["nodes"][0]["http"], "/api/broker?id=1"), ottla("config", "--print", f"--sasl-ssl=app:{PASSWORD}"),
                     ottla("configs", "--bootstrap-server", started["bootstrap_servers"], "--describe", "--all", "--broker", 1),
                     ottla("config", "--print", f"--sasl-ssl={SECRET}")):
            expect("sasl.ssl", text)
            require(SECRET not in text, f"the password is in {text[:200]}")
    expect("No auth: PLAINTEXT, CONTROLLER, Web UI", (directory / "log").read_text())
    with node(directory, "--schema-registry", "--override=ottla.http.ssl.enable=true") as started:
        expect("^https:", started["schema_registry"])
        expect("^SUBJECT", ottla("schemas", "list", "--command-config", started["sasl_ssl"]["java_file"]))


def only_a_new_host_or_damage_changes_the_ca(directory: Path) -> None:
    with node(directory) as started:
        ca_file = Path(started["sasl_ssl"]["ca_file"])
        old_file = shutil.copy(started["sasl_ssl"]["java_file"], directory / "data/old.properties")
    ca = ca_file.read_text()
    # What a kill between two files can leave.
    ca_file.rename(directory / "data/sasl-ssl.tmp")
    # Earlier releases did not write it.
    ca_file.with_suffix(".p12").unlink()
    with node(directory, login="app:new") as started:
        listener = started["sasl_ssl"]
        require(ca_file.read_text() == ca, "the CA has changed")
        expect("^orders", topics(with_truststore(listener)))
        for mechanism in MECHANISMS:
            expect("^orders", topics(with_mechanism(listener["java_file"], mechanism)))
            expect("Authentication failed", topics(with_mechanism(old_file, mechanism), "--bootstrap-server", listener["bootstrap_servers"]))
    for reason in "not valid for kafka.test", "damaged":
        with node(directory, "--override=ottla.sasl.ssl.hosts=localhost,kafka.test") as started:
            require(certificate(started["sasl_ssl"], "kafka.test"), "the new name is missing")
            expect("^orders", topics(with_truststore(started["sasl_ssl"])))
        expect(f"WARN.*replaced, because it is {reason}", (directory / "log").read_text())
        os.truncate(directory / "data/sasl-ssl-server.pem", 900)


def a_secured_broker_refuses(_directory: Path) -> None:
    """Its SCRAM users would get in without their client certificates."""
    own = ["--override=listeners=PLAINTEXT://127.0.0.1:0,OWN://127.0.0.1:1", "--override=listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OWN:SASL_SSL"]
    expect("is for a broker without TLS and SASL", ottla("config", "--print", "--sasl-ssl=app:secret", *own))


def the_advice_against_open_ports_can_be_followed(directory: Path) -> None:
    with node(directory, "--override=listeners=PLAINTEXT://:0,CONTROLLER://127.0.0.1:0", "--override=ottla.docker.port=0"):
        pass
    setting, = re.findall(r"only from this host, set (\S+)\. ", (directory / "log").read_text())
    expect(re.escape(setting), ottla("config", "--print", "--sasl-ssl=app:secret", "--docker-port=1", f"--override={setting}"))


def the_image_takes_a_variable(directory: Path) -> None:
    with node(directory, login="", OTTLA_IMAGE="true", KAFKA_OTTLA_SASL_SSL_LOGIN="app:" + PASSWORD.replace("\\", "\\\\")) as started:
        require(f"={PASSWORD}\n" in Path(started["sasl_ssl"]["librdkafka_file"]).read_text(encoding="utf-8"), "the password has changed")
        expect("^orders", topics(started["sasl_ssl"]["java_file"]))


def a_command_gets_variables_and_a_cluster_refuses(_directory: Path) -> None:
    script = ('ls "$OTTLA_SASL_SSL_CA_FILE" "$OTTLA_SASL_SSL_TRUSTSTORE_FILE" "$OTTLA_SASL_SSL_LIBRDKAFKA_FILE" && '
              '"$0" topics create made -b "$KAFKA_BOOTSTRAP_SERVERS" && "$0" schemas list; false')
    expect("(?s)Created topic made.*SUBJECT.*The broker's report",
           ottla("run", "--port=0", "--schema-registry", f"--sasl-ssl=app:{PASSWORD}", "--", "sh", "-c", script, software.ottla()))
    for option in "--sasl-ssl", "--override=ottla.sasl.ssl.login":
        expect("only for a single broker", ottla("cluster", "--temporary", "--port=0", f"{option}=app:secret"))


def java_takes_its_file(directory: Path) -> None:
    with node(directory) as started:
        listener = started["sasl_ssl"]
        for mechanism in MECHANISMS:
            file = with_mechanism(listener["java_file"], mechanism)
            options = ["--bootstrap-server", listener["bootstrap_servers"], "--topic", "orders", "--command-config", file]
            output(*software.kafka_command("org.apache.kafka.tools.ConsoleProducer", *options), text=f"{mechanism}\n")
        consumer = software.kafka_command("org.apache.kafka.tools.consumer.ConsoleConsumer", *options, "--from-beginning", "--max-messages", 3)
        expect("\n".join(MECHANISMS), output(*consumer))


def java_takes_the_truststore_with_any_password(directory: Path) -> None:
    software.need("openssl")
    with node(directory) as started:
        listener = started["sasl_ssl"]
        for lines in [], ["ssl.truststore.type=PKCS12"]:
            options = ["--bootstrap-server", listener["bootstrap_servers"], "--list", "--command-config", with_truststore(listener, *lines)]
            expect("^orders", output(*software.kafka_command("org.apache.kafka.tools.TopicCommand", *options)))
    store = directory / "data/sasl-ssl-ca.p12"
    expect("(?s)contains 1 entry.*trustedCertEntry", output("keytool", "-J-Duser.language=en", "-list", "-keystore", store, "-storepass", "another"))
    expect("subject=CN ?= ?Ottla development CA", output("openssl", "pkcs12", "-in", store, "-nomacver", "-passin", "pass:"))
    require(store.stat().st_mode == Path(listener["ca_file"]).stat().st_mode, "not all who can read the CA can read the truststore")


def client(row: str) -> Callable[[Path], None]:
    def step(directory: Path) -> None:
        command = SECURED[row]()
        for host in "127.0.0.1", "localhost":
            with node(directory, "--dev", f"--override=ottla.sasl.ssl.hosts={host}") as started:
                shutil.copy(started["sasl_ssl"]["ca_file"], directory / "ca.pem")
                jobs = [Job("produce", started["sasl_ssl"]["bootstrap_servers"], "server", str(directory), mechanism, "app", PASSWORD, "",
                            "orders", host, 1, "book", 30) for mechanism in MECHANISMS]
                jobs.append(jobs[0]._replace(action="consume"))
                lines = "".join("\t".join(map(str, job)) + "\n" for job in jobs)
                expect(r"(?s)(record\t\d+\n.*done.*){3}record\tbook", output(*command, text=lines))

    step.__name__ = f"{row}_logs_in"
    return step


def kafka_opens_the_directory(directory: Path) -> None:
    with Broker(directory, settings=["ottla.sasl.ssl.login=app:secret", "ottla.sasl.ssl.port=0"]).format().start() as broker:
        ottla("produce", "orders", "--command-config", broker.data / "sasl-ssl-java.properties", text="book\n")
        broker.stop()
    with Broker(directory, kafka=True, ports=broker.ports).start() as kafka:
        expect("^book", ottla("console-consumer", "--bootstrap-server", kafka.address, "--topic", "orders", "--from-beginning", "--max-messages", 1))


QUICK = [the_files_serve_the_tools_and_kcat, the_registry_needs_the_login_and_nothing_shows_it, only_a_new_host_or_damage_changes_the_ca,
         a_secured_broker_refuses, the_advice_against_open_ports_can_be_followed, the_image_takes_a_variable,
         a_command_gets_variables_and_a_cluster_refuses]


def options(parser: argparse.ArgumentParser) -> None:
    add_option.quick(parser, "without Kafka, and with no other client than kcat")
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    steps = QUICK if arguments.quick else [*QUICK, java_takes_its_file, java_takes_the_truststore_with_any_password, *map(client, ROWS),
                                           kafka_opens_the_directory]
    counts = []
    for step in select_steps(steps, arguments.step):
        with tempfile.TemporaryDirectory(prefix="ottla-sasl-ssl-") as directory:
            counts.append(run_steps([step], Path(directory)))
    return tuple(total(counts))
