"""The mistakes. Each function makes one, and then does what the page advises."""

import json
import signal
import socket
import time
from collections.abc import Callable
from typing import NamedTuple

from checks.development.mistakes.trial import ADDRESS, START_SECONDS, Settings, Trial
from rig import software
from rig.broker import STARTED
from rig.cluster import Cluster
from rig.first_applications import GO, JAVA, KCAT, LIBRDKAFKA, NODE, PROGRAMS, PYTHON_2, PYTHON_3, Process
from rig.steps import expect, refute, until

OTTLA, JAVA_REGISTRY, PYTHON_REGISTRY = "Ottla", "Java's registry client", "Python's registry client"
WITH_CODECS = "kafka-python with codecs"
ALL = tuple(PROGRAMS)
LIBRARIES = tuple(client for client in ALL if client != KCAT)
PYTHONS = (PYTHON_3, PYTHON_2)
SECURE = "localhost:9094"
LOGIN = {"sasl.mechanism": "PLAIN", "sasl.username": "app", "sasl.password": "secret"}
TRUST = {"ssl.ca.location": "ottla-data/sasl-ssl-ca.pem"}
SASL_SSL = {"security.protocol": "SASL_SSL", **LOGIN, **TRUST}
# Java's default, which its messages name. That of librdkafka is five minutes.
IMPATIENT = {JAVA: {"max.block.ms": 60_000}, LIBRDKAFKA: {"message.timeout.ms": 5000}}
# The broker's minimum.
SESSION_SECONDS = 6
SHORT_SESSION = {"session.timeout.ms": SESSION_SECONDS * 1000, "heartbeat.interval.ms": 1000}


class Mistake(NamedTuple):
    heading: str
    clients: tuple[str, ...]
    make: Callable[[Trial], None]


MISTAKES: list[Mistake] = []


def under(heading: str, *clients: str) -> Callable[[Callable[[Trial], None]], None]:
    """Adds a mistake, which the page explains under this heading."""
    return lambda make: MISTAKES.append(Mistake(heading, clients or ALL, make))


def without_name_server(trial: Trial) -> None:
    trial.replace_in_etc("nsswitch.conf", "hosts: files\n")


@under("Nothing listens at the address")
def nothing_listens(trial: Trial) -> None:
    trial.fails("produce consume list" + " create" * (trial.client == JAVA), IMPATIENT.get(trial.client))
    trial.start()
    trial.works("produce")


@under("The client tries IPv6 for localhost", LIBRDKAFKA, KCAT)
def only_ipv4_listens(trial: Trial) -> None:
    trial.replace_in_etc("hosts", "::1 localhost\n127.0.0.1 localhost\n")
    trial.start("listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093", "advertised.listeners=PLAINTEXT://localhost:9092")
    # The client picks one of the two addresses at random.
    trial.fails("produce " * 16)
    # glibc refuses to look up an IPv4 address on a computer that has none besides 127.0.0.1.
    trial.spawn("ip", "address", "add", "192.0.2.10/32", "dev", "lo").process.wait()
    trial.works("produce", {"broker.address.family": "v4"})


@under("The bootstrap server's name does not resolve")
def unknown_name(trial: Trial) -> None:
    trial.start()
    # Its look-up fails for lack of a network, which has other messages than an unknown name.
    first = trial.launch("produce", address="kafka:9092")
    without_name_server(trial)
    trial.watch(first, trial.launch("produce", address="kafka:9092"))
    trial.works("produce")


@under("The address is not `host:port`", JAVA, LIBRDKAFKA, GO)
def url_as_address(trial: Trial) -> None:
    trial.start()
    without_name_server(trial)
    trial.watch(*(trial.launch("produce", address=address) for address in ("localhost", "http://localhost:9092")))
    trial.works("produce")


@under("The broker advertises an address that the client cannot reach")
def advertised_port(trial: Trial) -> None:
    # Without `listeners`, the broker would listen on the advertised port.
    trial.start("listeners=PLAINTEXT://:9092", "advertised.listeners=PLAINTEXT://localhost:29092")
    trial.fails("produce consume")
    trial.start("advertised.listeners=PLAINTEXT://localhost:9092")
    trial.works("produce")


@under("The broker advertises a name that the client cannot resolve")
def advertised_name(trial: Trial) -> None:
    trial.start("advertised.listeners=PLAINTEXT://kafka:9092")
    without_name_server(trial)
    trial.fails("produce consume")
    listing = trial.launch("list", program=KCAT)
    trial.succeeds(listing)
    expect("broker 1 at kafka:9092", listing.output())
    trial.start()
    trial.works("produce")


@under("The port is the controller's")
def controller_port(trial: Trial) -> None:
    trial.start()
    trial.fails("produce consume list", address="localhost:9093")
    trial.works("produce")


@under("The port is that of the web UI or the schema registry", JAVA, LIBRDKAFKA, KCAT, *PYTHONS, NODE)
def http_port(trial: Trial) -> None:
    trial.start("--schema-registry")
    trial.fails("produce", address="localhost:8081", hint="port 8081, which serves HTTP")
    trial.works("produce")


@under("The client uses TLS, and the listener does not")
def tls_on_plain_port(trial: Trial) -> None:
    trial.start()
    trial.fails("produce list", {"security.protocol": "SSL"}, hint="uses TLS.*security.protocol to PLAINTEXT")
    trial.works("produce", {"security.protocol": "PLAINTEXT"})


@under("The client uses SASL, and the listener does not")
def sasl_on_plain_port(trial: Trial) -> None:
    trial.start()
    trial.fails("produce list", {"security.protocol": "SASL_PLAINTEXT", **LOGIN}, hint="tries to log in")
    trial.works("produce", {"security.protocol": "PLAINTEXT"})


def on_secure_port(trial: Trial, settings: Settings, hint: str = "") -> None:
    trial.start("--sasl-ssl", "app:secret")
    trial.fails("produce list", settings, hint, address=SECURE)
    trial.works("produce", SASL_SSL, address=SECURE)


@under("The listener needs TLS")
def no_tls(trial: Trial) -> None:
    on_secure_port(trial, {}, hint="does not use TLS.*SASL_SSL")


@under("The listener needs authentication")
def no_login(trial: Trial) -> None:
    on_secure_port(trial, {"security.protocol": "SSL", **TRUST}, hint="does not log in.*SASL_SSL")


@under("The client does not trust the broker's certificate")
def unknown_authority(trial: Trial) -> None:
    on_secure_port(trial, {"security.protocol": "SASL_SSL", **LOGIN})


@under("The certificate is for another host name")
def other_host_name(trial: Trial) -> None:
    trial.start("--sasl-ssl", "app:secret")
    trial.replace_in_etc("hosts", "127.0.0.1 localhost kafka\n")
    trial.fails("produce list", SASL_SSL, address="kafka:9094")
    trial.start("--sasl-ssl", "app:secret", "ottla.sasl.ssl.hosts=kafka")
    trial.works("produce", SASL_SSL, address="kafka:9094")


@under("The user or the password is wrong")
def wrong_password(trial: Trial) -> None:
    on_secure_port(trial, {**SASL_SSL, "sasl.password": "wrong"})


@under("The client names no SASL mechanism", JAVA, LIBRDKAFKA, KCAT)
def no_mechanism(trial: Trial) -> None:
    on_secure_port(trial, {**SASL_SSL, "sasl.mechanism": None})


@under("The user lacks an ACL")
def no_acl(trial: Trial) -> None:
    trial.start("--sasl-ssl", "app:secret", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
    trial.ottla("acls --add --allow-principal User:app --operation Read --topic payments")
    trial.ottla("topics create payments")
    trial.watch(trial.launch("produce", SASL_SSL, SECURE), trial.launch("consume", SASL_SSL, SECURE, "payments"))
    trial.ottla("acls --add --allow-principal User:app --producer --consumer --topic orders --group billing")
    trial.works("produce", SASL_SSL, address=SECURE)
    trial.works("consume", SASL_SSL, address=SECURE)


@under("The topic does not exist")
def unknown_topic(trial: Trial) -> None:
    trial.start("auto.create.topics.enable=false", topics="")
    trial.fails("produce consume", IMPATIENT[JAVA] if trial.client == JAVA else {})
    trial.ottla("topics create orders")
    trial.works("produce")


@under("The topic is being created", JAVA, NODE, GO)
def new_topic(trial: Trial) -> None:
    action, settings = ("consume", {}) if trial.client == NODE else ("produce", {"AllowAutoTopicCreation": "true"})
    trial.start(topics="")
    trial.fails(action, settings)
    trial.start("--dev", topics="")
    process = trial.launch(action, settings, topic="payments")
    until("the client has created the topic", lambda: "payments" in trial.ottla("topics list"), START_SECONDS, pause=1)
    trial.ottla("produce payments", "book\n")
    trial.succeeds(process)


@under("The partition does not exist", JAVA, LIBRDKAFKA, KCAT, *PYTHONS)
def unknown_partition(trial: Trial) -> None:
    trial.start()
    trial.fails("produce", IMPATIENT[JAVA] if trial.client == JAVA else {}, PARTITION=2)
    trial.ottla("topics --alter --topic orders --partitions 3")
    trial.works("produce", PARTITION=2)


@under("The topic's name is not valid")
def invalid_topic(trial: Trial) -> None:
    trial.start()
    trial.fails("produce", topic="my orders")
    trial.works("produce")


@under("The replication factor is above the number of brokers", *LIBRARIES)
def three_replicas(trial: Trial) -> None:
    trial.start(topics="")
    trial.fails("create", REPLICAS=3)
    trial.start("--dev", topics="")
    trial.works("create", REPLICAS=3)


def large_records(client: str) -> Settings:
    return {{LIBRDKAFKA: "message.max.bytes", KCAT: "message.max.bytes", GO: "BatchBytes"}.get(client, "max.request.size"): 5_000_000}


@under("The record is too large for the producer", JAVA, LIBRDKAFKA, KCAT, *PYTHONS, GO)
def too_large_for_client(trial: Trial) -> None:
    trial.start("message.max.bytes=5000000")
    trial.fails("produce", SIZE=2_000_000)
    trial.works("produce", large_records(trial.client), SIZE=2_000_000)


@under("The record is too large for the topic")
def too_large_for_topic(trial: Trial) -> None:
    trial.start()
    trial.fails("produce", large_records(trial.client), hint="message.max.bytes", SIZE=2_000_000)
    trial.ottla("configs --alter --topic orders --add-config max.message.bytes=5000000")
    trial.works("produce", large_records(trial.client), SIZE=2_000_000)
    trial.works("consume")


@under("The producer's queue is full", LIBRDKAFKA)
def full_queue(trial: Trial) -> None:
    trial.start()
    trial.fails("produce", {"queue.buffering.max.messages": 10}, COUNT=20)
    trial.works("produce", {"queue.buffering.max.messages": 10}, COUNT=20, POLL=1)


@under("Too few replicas are in sync", *LIBRARIES)
def too_few_replicas(trial: Trial) -> None:
    leader, _, other = trial.stack.enter_context(Cluster(trial.directory, trial.binary)).start().nodes
    trial.ottla(f"topics --bootstrap-server {leader.address} --create --topic orders --replica-assignment 1:2:3 --config min.insync.replicas=3")
    other.stop()
    # With its retries, librdkafka reports only a timeout.
    trial.fails("produce", {"acks": "all", "retries": 0 if trial.client == LIBRDKAFKA else None}, address=leader.address)
    trial.ottla(f"configs --bootstrap-server {leader.address} --alter --topic orders --add-config min.insync.replicas=2")
    trial.works("produce", {"acks": "all"}, address=leader.address)


@under("A record for a compacted topic has no key")
def no_key(trial: Trial) -> None:
    trial.start(topics="orders:1:1:compact")
    trial.fails("produce")
    trial.works("produce", KEY="42")


@under("The record's timestamp is in the future", *LIBRARIES)
def future_timestamp(trial: Trial) -> None:
    trial.start()
    trial.fails("produce", TIMESTAMP=int(time.time() + 7200) * 1000)
    trial.works("produce", TIMESTAMP=int(time.time()) * 1000)


@under("Two producers have the same `transactional.id`", JAVA, LIBRDKAFKA, NODE)
def fenced(trial: Trial) -> None:
    trial.start()
    first = trial.in_handler("transact", {"transactional.id": "shop", "transaction.timeout.ms": 300_000})
    second = trial.in_handler("transact", {"transactional.id": "shop"})
    trial.watch(first)
    trial.works("transact", {"transactional.id": "shop-2"})
    trial.succeeds(second)


@under("The group has no coordinator", NODE, GO)
def no_coordinator(trial: Trial) -> None:
    trial.start("offsets.topic.replication.factor=3")
    trial.fill()
    trial.fails("consume", hint="offsets.topic.replication.factor")
    trial.start("offsets.topic.replication.factor=1")
    trial.works("consume")


@under("The consumer has no `group.id`", JAVA, LIBRDKAFKA, *PYTHONS, NODE, GO)
def no_group(trial: Trial) -> None:
    trial.start()
    trial.fill()
    trial.fails("consume", {"group.id": None})
    trial.works("consume")


def stall(trial: Trial, settings: Settings, is_stopped: bool = False) -> Process:
    """A consumer that has been in its handler for longer than the short session."""
    trial.fill()
    consumer = trial.in_handler("consume", settings)
    if is_stopped:
        consumer.signal(signal.SIGSTOP)
    time.sleep(2.5 * SESSION_SECONDS)
    consumer.signal(signal.SIGCONT)
    return consumer


def stays_member(trial: Trial, consumer: Process) -> None:
    trial.succeeds(consumer)
    # KafkaJS also succeeds after it has joined again.
    refute("not aware of this member", consumer.output())


@under("The handler is too slow", JAVA, LIBRDKAFKA, *PYTHONS, NODE)
def slow_handler(trial: Trial) -> None:
    trial.start()
    trial.watch(stall(trial, {**SHORT_SESSION, "max.poll.interval.ms": SESSION_SECONDS * 1000}))
    patient = {"session.timeout.ms": 60_000} if trial.client == NODE else {"max.poll.interval.ms": 300_000}
    stays_member(trial, stall(trial, {**patient, "group.id": "shipping"}))


@under("A debugger has stopped the consumer", *LIBRARIES)
def debugger(trial: Trial) -> None:
    trial.start()
    trial.watch(stall(trial, SHORT_SESSION, is_stopped=True))
    trial.start("--breakpoints")
    protocol = {"group.protocol": "consumer"} if trial.client == LIBRDKAFKA else SHORT_SESSION
    stays_member(trial, stall(trial, {**protocol, "group.id": "shipping"}, is_stopped=True))


@under("The session timeout is outside the broker's limits", *LIBRARIES)
def short_session(trial: Trial) -> None:
    settings = {**SHORT_SESSION, "session.timeout.ms": 5000}
    trial.start()
    trial.fill()
    trial.fails("consume", settings)
    trial.start("group.min.session.timeout.ms=5000")
    trial.works("consume", settings)


@under("The group's members have no assignor in common", *LIBRARIES)
def other_assignor(trial: Trial) -> None:
    trial.start()
    trial.fill()
    # KafkaJS has its own name for its assignor.
    trial.in_handler("consume", {"session.timeout.ms": 300_000}, program=LIBRDKAFKA if trial.client == NODE else NODE)
    trial.fails("consume")
    trial.works("consume", {"group.id": "shipping"})


@under("The group has no valid offset", JAVA, LIBRDKAFKA, *PYTHONS)
def no_offset(trial: Trial) -> None:
    trial.start()
    trial.fill()
    trial.ottla("groups reset-offsets shipping --create --topic orders --to-earliest --execute")
    (trial.directory / "purge.json").write_text('{"partitions": [{"topic": "orders", "partition": 0, "offset": -1}]}')
    trial.ottla("delete-records --offset-json-file purge.json")
    trial.fill()
    strict = {"auto.offset.reset": "error" if trial.client == LIBRDKAFKA else "none"}
    trial.watch(*(trial.launch("consume", {**strict, "group.id": group}) for group in ("billing", "shipping")))
    trial.works("consume", {"group.id": "payroll"})


@under("The consumer has nothing to commit", LIBRDKAFKA)
def nothing_to_commit(trial: Trial) -> None:
    trial.start()
    trial.fill()
    manual = {"enable.auto.commit": "false"}
    never_stores = {**manual, "enable.auto.offset.store": "false"}
    # Both have auto.offset.reset=earliest, which is the remedy for the other message with "No offset stored".
    for consumer in trial.launch("consume", manual, COMMITS=2), trial.launch("consume", {**never_stores, "group.id": "shipping"}, COMMITS=1):
        until("the commit fails", consumer.end_input().has_ended, START_SECONDS)
        expect("_NO_OFFSET", consumer.output())
        trial.watch(consumer)
    trial.works("consume", {**manual, "group.id": "payroll"}, COMMITS=1)
    trial.works("consume", {**never_stores, "group.id": "audit"})


@under("Two consumers have the same `group.instance.id`", JAVA, LIBRDKAFKA, PYTHON_3)
def same_instance_id(trial: Trial) -> None:
    def polling(settings: Settings) -> Process:
        """Its topic is still empty, so it keeps polling while another consumer joins."""
        consumer = trial.launch("consume", settings, topic="payments")
        trial.ottla(f"wait assigned {settings['group.id']} --timeout {START_SECONDS}")
        return consumer

    trial.start(topics="orders,payments")
    trial.fill()
    classic = {"group.instance.id": "shop"}
    # In a classic group the older consumer fails, and with the consumer protocol the newer one.
    losers = [trial.in_handler("consume", classic)]
    trial.works("consume", classic)
    if trial.client == JAVA:
        # After its heartbeat has failed, a commit throws what it throws after a slow handler. Only a poll names the cause.
        until("the heartbeat fails", lambda: "fenced" in losers[0].output(), START_SECONDS)
        losers.append(polling({**classic, "group.id": "audit"}))
        trial.works("consume", {**classic, "group.id": "audit"})
    if trial.client != PYTHON_3:
        modern = {**classic, "group.protocol": "consumer", "group.id": "shipping"}
        trial.in_handler("consume", modern)
        losers.append(trial.launch("consume", modern))
    trial.watch(*losers)
    first = polling({"group.instance.id": "shop-1", "group.id": "payroll"})
    trial.works("consume", {"group.instance.id": "shop-2", "group.id": "payroll"})
    trial.ottla("produce payments", "book\n")
    trial.succeeds(first)


@under("The client lacks the compression codec", NODE, PYTHON_3, PYTHON_2)
def no_codec(trial: Trial) -> None:
    codecs = ("snappy", "lz4", "zstd")
    trial.start(topics=",".join(codecs))
    for codec in codecs:
        trial.ottla(f"produce {codec} -X compression.type={codec}", "book" * 100 + "\n")
    trial.watch(*(trial.launch("consume", {"group.id": codec}, topic=codec) for codec in codecs))
    if trial.client == NODE:
        trial.works("consume", topic="snappy", CODEC=1)
        trial.ottla("topics create orders")
        trial.ottla("configs --alter --topic orders --add-config compression.type=gzip")
        trial.fill("-X compression.type=zstd")
        trial.works("consume", {"group.id": "shipping"})
    elif trial.client == PYTHON_3:
        for codec in codecs:
            trial.works("consume", {"group.id": f"new-{codec}"}, topic=codec, program=WITH_CODECS)


@under("The schema registry is off", JAVA_REGISTRY, PYTHON_REGISTRY, OTTLA)
def no_registry(trial: Trial) -> None:
    trial.start()
    if trial.client == OTTLA:
        trial.watch(trial.spawn(trial.binary, "schemas", "list"))
    elif trial.client == JAVA_REGISTRY:
        plan = {"url": "http://localhost:8081", "broker": ADDRESS, "topic": "orders", "writes": [{"schema": '"long"', "record": 1}]}
        trial.watch(trial.spawn(*trial.programs[JAVA_REGISTRY], json.dumps(plan)))
    else:
        trial.fails("register", address="http://localhost:8081")
    trial.start("--schema-registry")
    trial.works("register", address="http://localhost:8081", program=PYTHON_REGISTRY)


@under("Port 9092 or 9093 is in use", OTTLA)
def port_in_use(trial: Trial) -> None:
    for port in 9092, 9093:
        with socket.create_server(("", port)):
            trial.watch(trial.spawn(trial.binary))
    with socket.create_server(("", 9092)), socket.create_server(("", 9093)):
        trial.start("--port", "9192")


@under("Port 8081 is in use", OTTLA)
def registry_port_in_use(trial: Trial) -> None:
    with socket.create_server(("", 8081)):
        trial.watch(trial.spawn(trial.binary, "--override", "ottla.schema.registry.listener=:8081"))
        trial.start("ottla.schema.registry.listener=localhost:8082")
        trial.works("register", address="http://localhost:8082", program=PYTHON_REGISTRY)


@under("Another broker has the data directory", OTTLA)
def directory_in_use(trial: Trial) -> None:
    trial.start()
    trial.watch(trial.spawn(trial.binary, "--port", "9192"))
    second = trial.spawn(trial.binary, "--port", "9192", "--data-dir", "second")
    until("the second broker starts", lambda: STARTED.decode() in second.output(), START_SECONDS)


@under("The data directory is not formatted", OTTLA)
def not_formatted(trial: Trial) -> None:
    (trial.directory / "server.properties").write_text((software.REPOSITORY / "config/server.properties").read_text() + "\nlog.dirs=data\n")
    trial.watch(trial.spawn(trial.binary, "server.properties"))
    trial.ottla(f"storage format --standalone --cluster-id={trial.ottla('storage random-uuid').strip()} --config server.properties")
    trial.start("server.properties")


@under("A listener has no security protocol", OTTLA)
def unmapped_listener(trial: Trial) -> None:
    listeners = ["listeners=CLIENT://:9092,CONTROLLER://:9093", "inter.broker.listener.name=CLIENT"]
    trial.watch(*(trial.spawn(trial.binary, *(f"--override={word}" for word in [*listeners, f"listener.security.protocol.map={protocols}"]))
                  for protocols in ("CLIENT:PLAINTEXT", "CONTROLLER:PLAINTEXT")))
    trial.start(*listeners, "listener.security.protocol.map=CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT")
