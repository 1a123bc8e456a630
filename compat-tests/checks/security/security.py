"""Checks a secured node: what it keeps over restarts and swaps with Kafka, what it allows while it starts, and how it meets bad input.

SCRAM users, delegation tokens, ACLs and quotas are tried after each start, not only listed. A mistake gets one line that names its cause, and no
output contains a secret. --quick leaves out the steps that start Kafka or wait for a deadline."""

import base64
import contextlib
import dataclasses
import functools
import http.client
import re
import struct
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from rig import add_option, certificates, network, software, wire
from rig.broker import Broker, free_ports
from rig.cluster import Cluster
from rig.messages import Client, Messages
from rig.security import (
    ALL_ACLS,
    DENY,
    SCRAM_256,
    SCRAM_512,
    TOKEN_KEY,
    LoginRefused,
    Security,
    acl,
    create_acls,
    create_user,
    set_quota,
    succeeded,
    tls_context,
)
from rig.steps import expect, run_steps, select_steps, until
from rig.values import same

SECURITY = Security()
JVM = ("-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
# Far more than a response takes, and less than the time that a connection has for its login.
TIMEOUT = 20
LOGIN_SECONDS = 30
TOPIC_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED = 29, 31
# The errors of a partition that has no leader yet.
NOT_YET = (3, 5, 6)
ALLOW_EVERYONE = "allow.everyone.if.no.acl.found=true"
SNAPSHOTS, NO_SNAPSHOTS = (f"metadata.log.max.record.bytes.between.snapshots={size}" for size in (1, 20 << 20))


@functools.cache
def messages():
    return Messages(software.jars(*software.KAFKA_COORDINATES))


def client(broker, login=SECURITY.admin):
    return contextlib.closing(Client(messages(), broker.address, login=login))


def connect(broker, login=None):
    return contextlib.closing(wire.Connection(broker.address, timeout=TIMEOUT, login=login))


@contextlib.contextmanager
def formatted(binary, *settings, **options):
    """A secured node of Ottla, or without a binary one of Kafka."""
    with (tempfile.TemporaryDirectory() as directory,
          Broker(directory, not binary, binary, settings=settings, jvm=JVM, security=SECURITY, **options) as broker):
        yield broker.format()


def configure(broker, *settings):
    broker.properties.write_text("\n".join([broker.properties.read_text(), *settings, ""]))


def try_to_write(broker, login, topic):
    """What becomes of a login, and of a record that is far more than the quotas of these checks allow."""
    try:
        with connect(broker, login) as connection:
            response = connection.call(wire.produce(topic, {0: wire.batch([bytes(20_000)])}))
    except LoginRefused:
        return "refused"
    error, _ = wire.produced(topic, response)
    if error:
        return "denied" if error == TOPIC_AUTHORIZATION_FAILED else "no leader" if error in NOT_YET else f"error {error}"
    return "throttled" if int.from_bytes(response[-4:], "big") else "allowed"


class Tenant:
    """Users, tokens, ACLs and quotas whose names begin with `name`: of each kind some that are in force, and one that was removed again."""

    def __init__(self, broker, name):
        alice, bob, gone = SECURITY.login(f"{name}-alice", SCRAM_256), SECURITY.login(f"{name}-bob", SCRAM_512), SECURITY.login(f"{name}-gone", SCRAM_256)
        former = dataclasses.replace(alice, password="former-secret")
        shared, private, revoked = f"{name}-open", f"{name}-open-not", f"{name}-revoked"
        for topic in (shared, private, revoked):
            wire.create_topic(broker.address, topic, login=broker.admin)
        with client(broker) as admin:
            for login in (former, alice, bob, gone):
                create_user(admin, login)
            succeeded(admin.call("AlterUserScramCredentials", 0, Deletions=[{"Name": gone.user, "Mechanism": 1}]))
            create_acls(admin, [acl(login.user, "write", "topic", f"{shared}*") for login in (alice, bob, SECURITY.client)])
            create_acls(admin, [acl(alice.user, "write", "topic", private, DENY), *(acl(login.user, "write", "topic", revoked) for login in (alice, SECURITY.client))])
            succeeded(admin.call("DeleteAcls", 1, Filters=[{**ALL_ACLS, "ResourceNameFilter": revoked, "PrincipalFilter": f"User:{alice.user}"}]))
            for login, rate in ((bob, 100), (alice, 100), (alice, None)):
                set_quota(admin, login.user, "producer_byte_rate", rate)
        until("the user can log in", lambda: try_to_write(broker, alice, shared) == "allowed")
        with client(broker, alice) as owner:
            token, expired = (succeeded(owner.call("CreateDelegationToken", 1, MaxLifetimeMs=-1)) for _ in range(2))
            until("the token has expired", lambda: not owner.call("ExpireDelegationToken", 1, Hmac=expired["Hmac"], ExpiryTimePeriodMs=-1)["ErrorCode"])
        token, expired = (token_login(each) for each in (token, expired))
        self.cases = {
            "a user of --add-scram": (SECURITY.client, shared, "allowed"),
            "a user whose quota was removed": (alice, shared, "allowed"),
            "a user with a quota": (bob, shared, "throttled"),
            "a former password": (former, shared, "refused"),
            "a deleted user": (gone, shared, "refused"),
            "a user without ACLs": (SECURITY.stranger, shared, "denied"),
            "an ACL that denies": (alice, private, "denied"),
            "a deleted ACL": (alice, revoked, "denied"),
            "the ACL beside a deleted one": (SECURITY.client, revoked, "allowed"),
            "a token": (token, shared, "allowed"),
            "a token whose owner is denied": (token, private, "denied"),
            "an expired token": (expired, shared, "refused"),
        }
        with contextlib.suppress(RuntimeError):
            until("the broker has applied all", lambda: not self.differences(broker))
        self.verify(broker)

    def differences(self, broker):
        found = {}

        def has_leader(case, login, topic):
            found[case] = try_to_write(broker, login, topic)
            return found[case] != "no leader"
        for case, (login, topic, _) in self.cases.items():
            until(f"a response for {case}", functools.partial(has_leader, case, login, topic))
        return [f"{case} is {found[case]}, not {wanted}" for case, (*_, wanted) in self.cases.items() if found[case] != wanted]

    def verify(self, broker):
        """There is no second attempt: a broker that serves must know all of it."""
        if differences := self.differences(broker):
            raise RuntimeError(f"{'Kafka' if broker.kafka else 'Ottla'}: {'; '.join(differences)}")


def token_login(created):
    return dataclasses.replace(SECURITY.client, user=created["TokenId"], password=base64.b64encode(created["Hmac"]).decode(), is_token=True)


def listing(broker):
    """The users, tokens, ACLs and quotas that the broker describes, as a set of lines."""
    with client(broker) as admin:
        users = succeeded(admin.call("DescribeUserScramCredentials", 0, Users=None))["Results"]
        tokens = succeeded(admin.call("DescribeDelegationToken", 3, Owners=None))["Tokens"]
        resources = succeeded(admin.call("DescribeAcls", 1, **ALL_ACLS))["Resources"]
        quotas = succeeded(admin.call("DescribeClientQuotas", 0))["Entries"]
    acls = [{**resource, "Acls": each} for resource in resources for each in resource["Acls"]]
    return set(map(str, [*((user["User"], user["CredentialInfos"]) for user in users), *tokens, *acls, *quotas]))


def verify(broker, tenants, listed):
    for tenant in tenants:
        tenant.verify(broker)
    if changed := listed ^ listing(broker):
        raise RuntimeError(f"{'Kafka' if broker.kafka else 'Ottla'} has lost or gained {sorted(changed)}")


def wait_for_snapshot(broker):
    """Waits until a snapshot has all metadata that exist now. The next start reads them from there."""
    with client(broker) as admin:
        quorum = admin.call("DescribeQuorum", 0, Topics=[{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}])
        end = quorum["Topics"][0]["Partitions"][0]["HighWatermark"]

        def exists():
            # Only a new record starts a snapshot.
            admin.call("IncrementalAlterConfigs", 0, Resources=[
                {"ResourceType": 4, "ResourceName": "", "Configs": [{"Name": "log.retention.ms", "Value": str(time.time_ns())}]}])
            return any(int(file.name.partition("-")[0]) >= end for file in broker.data.glob("__cluster_metadata-0/*.checkpoint"))
        until("a snapshot", exists)


def users_tokens_acls_and_quotas_survive_restarts(binary):
    with formatted(binary) as broker:
        tenants = [Tenant(broker.start(), "first")]
        listed = listing(broker)
        broker.kill()
        configure(broker, SNAPSHOTS)
        verify(broker.start(), tenants, listed)
        # The second snapshot is made from what was read from the first.
        for end in (broker.kill, broker.stop):
            wait_for_snapshot(broker)
            end()
            verify(broker.start(), tenants, listed)


def swap(binary, kafka_begins):
    """One broker formats the directory and writes to the metadata log. The other adds more, and leaves all in a snapshot."""
    with formatted(None if kafka_begins else binary, NO_SNAPSHOTS) as first:
        tenants = [Tenant(first.start(), "first")]
        listed = listing(first)
        first.kill()
        with Broker(first.directory, not (kafka_begins and binary), binary, first.ports, [SNAPSHOTS], jvm=JVM, security=SECURITY) as second:
            verify(second.start(), tenants, listed)
            tenants.append(Tenant(second, "second"))
            listed = listing(second)
            wait_for_snapshot(second)
        verify(first.start(), tenants, listed)


def they_survive_a_swap_to_kafka_and_back(binary):
    swap(binary, kafka_begins=False)


def they_survive_a_swap_from_kafka_and_back(binary):
    swap(binary, kafka_begins=True)


class Intruder:
    """Sends a request again and again, over restarts, as a user whom only an ACL denies it. `ask` returns the error code."""

    def __init__(self, address, ask):
        self.errors, self.ending = [], threading.Event()
        self.thread = threading.Thread(target=self._run, args=[address, ask], daemon=True)
        self.thread.start()

    def _run(self, address, ask):
        while not self.ending.wait(0.002):
            with contextlib.suppress(OSError), contextlib.closing(Client(messages(), address, login=SECURITY.stranger)) as connection:
                while not self.ending.wait(0.002):
                    self.errors.append(ask(connection))

    def wait_for_response(self):
        seen = len(self.errors)
        until("a response", lambda: len(self.errors) > seen)

    def expect_only(self, error):
        if set(self.errors) != {error}:
            raise RuntimeError(f"the error codes were {set(self.errors)}, not only {error}")

    def close(self):
        self.ending.set()


def write(connection):
    return wire.produced("guarded", connection.connection.call(wire.produce("guarded", {0: wire.batch([b"early"])})))[0]


def list_acls(connection):
    return connection.call("DescribeAcls", 1, **{**ALL_ACLS, "ResourceNameFilter": "guarded"})["ErrorCode"]


def deny_stranger(broker):
    """Without its ACLs, the broker allows everything. Those that matter come after many others, which take time to load."""
    wire.create_topic(broker.address, "guarded", login=broker.admin)
    with client(broker) as admin:
        create_acls(admin, [*(acl("client", "read", "group", f"group-{number}") for number in range(500)),
                            acl("stranger", "all", "topic", "guarded", DENY), acl("stranger", "all", "cluster", permission=DENY)])
    wait_until_denied(broker.address)


def wait_until_denied(address):
    with contextlib.closing(Client(messages(), address, login=SECURITY.stranger)) as stranger:
        until("the ACLs are in force", lambda: list_acls(stranger) == CLUSTER_AUTHORIZATION_FAILED)


def nothing_is_allowed_early_in_a_restart(binary):
    with formatted(binary, ALLOW_EVERYONE) as broker:
        deny_stranger(broker.start())
        controller = f"{broker.host}:{broker.ports[1]}"
        wait_until_denied(controller)
        with contextlib.closing(Intruder(broker.address, write)) as writer, contextlib.closing(Intruder(controller, list_acls)) as reader:
            for end in (broker.kill, broker.stop):
                end()
                broker.start()
                writer.wait_for_response()
                reader.wait_for_response()
        writer.expect_only(TOPIC_AUTHORIZATION_FAILED)
        # Kafka's controller has an error of its own for the time until the ACLs are loaded.
        if 0 in reader.errors:
            raise RuntimeError("the controller has listed ACLs for a user without rights")


def a_broker_that_cannot_reach_its_controller_allows_nothing(binary):
    """The broker's own copy of the metadata lacks the ACLs, so the time in which it could allow too much is as long as the check wants."""
    with (tempfile.TemporaryDirectory() as directory,
          Cluster(directory, binary, nodes=1, kafka=() if binary else (1,), settings=[ALLOW_EVERYONE], jvm=JVM, security=SECURITY) as cluster):
        controller = cluster.start().nodes[0]
        broker = cluster.add_broker([ALLOW_EVERYONE]).format().start()
        broker.stop()
        deny_stranger(controller)
        controller.kill()
        with contextlib.closing(Intruder(broker.address, write)) as writer:
            broker.spawn()
            time.sleep(1)
            controller.start()
            broker.wait_until_ready()
            writer.wait_for_response()
        writer.expect_only(TOPIC_AUTHORIZATION_FAILED)


def expect_one_line(pattern, text):
    if len(text.strip().splitlines()) != 1:
        raise RuntimeError(f"not one line:\n{text[-2000:]}")
    expect(pattern, text)


def is_complaint(line):
    """The rig has settings for Kafka's sake, about which Ottla warns."""
    return "] INFO " not in line and "has no effect" not in line


@contextlib.contextmanager
def logs_one_line(broker, pattern):
    """Of the lines that the block causes, one names the cause, and no other is a warning or an error."""
    start = broker.log.stat().st_size if broker.log.exists() else 0

    def lines():
        return broker.log.read_bytes()[start:].decode().splitlines()
    yield
    try:
        until("the line", lambda: any(re.search(pattern, line) for line in lines()), TIMEOUT)
    except RuntimeError:
        raise RuntimeError(f"{pattern!r} is not in the log: {lines()}") from None
    expect_one_line(pattern, "\n".join(line for line in lines() if re.search(pattern, line) or is_complaint(line)))


def failing_tool(broker, *properties, port=None):
    """The output of a tool that must fail."""
    file = broker.directory / "tool.properties"
    file.write_text("\n".join(properties))
    done = subprocess.run([broker.binary, "topics", "--bootstrap-server", f"{broker.host}:{port or broker.ports[0]}", "--list", "--command-config", file],
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=TIMEOUT, check=False)
    if done.returncode != 1 or "-secret" in done.stdout:
        raise RuntimeError(f"the tool ended with {done.returncode}: {done.stdout}")
    return done.stdout


def expect_closed(connection):
    """The broker ends the connection without a response; a TLS alert is none."""
    try:
        response = connection.read()
    except TimeoutError:
        raise RuntimeError("the connection is still open") from None
    except OSError:
        return
    raise RuntimeError(f"the broker has responded with {response[:100]}")


def a_wrong_password_gets_one_line(binary):
    with formatted(binary) as broker:
        broker.start()
        for login in (SECURITY.admin, SECURITY.client):
            wrong = dataclasses.replace(login, password="wrong-secret")
            with logs_one_line(broker, r"(?i)127\.0\.0\.1.*(password|credentials)"):
                expect("refused", try_to_write(broker, wrong, "any"))
        for login in (SECURITY.admin, SECURITY.client):
            expect_one_line("(?i)password|credentials", failing_tool(broker, *dataclasses.replace(login, password="wrong-secret").properties()))


def a_wrong_store_password_or_path_gets_one_line(binary):
    files = certificates.directory()
    for store, suffix in (("keystore", "p12"), ("keystore", "jks"), ("truststore", "p12")):
        file = files / f"{'broker' if store == 'keystore' else 'ca'}.{suffix}"
        for mistake, pattern in (("password=wrong-secret", "(?i)password"), (f"location={files}/missing", r"(?i)/missing.*(no such file|not exist|not found)")):
            settings = [f"ssl.{store}.location={file}", f"ssl.{store}.{mistake}"]
            with formatted(binary) as broker:
                configure(broker, *settings)
                broker.spawn()
                code, log = broker.process.wait(TIMEOUT), broker.log.read_text()
                if code != 1 or "-secret" in log:
                    raise RuntimeError(f"the broker ended with {code}:\n{log}")
                expect_one_line(pattern, "\n".join(filter(is_complaint, log.splitlines())))
                if store == "truststore":
                    expect_one_line(pattern, failing_tool(broker, *SECURITY.admin.properties(), *settings))


def expired_certificate(directory):
    """A key store of type PEM, whose certificate has no other fault."""
    files, file = certificates.directory(), Path(directory, "expired.pem")
    software.sh(["openssl", "req", "-new", "-key", "client.key", "-subj", "/CN=expired", "-out", file], cwd=files)
    certificate = Path(directory, "certificate.pem")
    software.sh(["openssl", "x509", "-req", "-days", "0", "-extfile", "extensions", "-extensions", "holder", "-CA", "ca.pem", "-CAkey", "ca.key",
                 "-set_serial", "100", "-in", file, "-out", certificate], cwd=files)
    file.write_text((files / "client.key").read_text() + certificate.read_text())
    # It is valid for the second in which it was made.
    time.sleep(1.1)
    return file


def an_expired_certificate_gets_one_line(binary):
    with tempfile.TemporaryDirectory() as directory:
        expired = expired_certificate(directory)
        own = ["ssl.keystore.type=PEM", f"ssl.keystore.location={expired}"]
        *ports, old, mutual = free_ports(4)
        listeners = f"SASL_SSL://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]},OLD://127.0.0.1:{old},MUTUAL://127.0.0.1:{mutual}"
        settings = [f"listeners={listeners}", f"advertised.listeners={listeners}",
                    "listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SASL_SSL,OLD:SSL,MUTUAL:SSL",
                    *certificates.settings("broker", "PEM"), "listener.name.mutual.ssl.client.auth=required", *(f"listener.name.old.{line}" for line in own)]
        with formatted(binary, *settings, ports=ports) as broker:
            # Stores of type PEM have no password.
            broker.properties.write_text(re.sub(r"ssl\.\w+store\.password=.*\n", "", broker.properties.read_text()))
            with logs_one_line(broker, "(?i)certificate.*expired"):
                broker.start()
            tls = ["security.protocol=SSL", *certificates.settings(None)]
            with logs_one_line(broker, r"(?i)127\.0\.0\.1.*expired"):
                failing_tool(broker, *tls, *own, port=mutual)
            expect_one_line("(?i)certificate.*expired", failing_tool(broker, *tls, port=old))


def plain_text_on_a_tls_port_gets_one_line(binary):
    cause = r"(?i)127\.0\.0\.1.*(plain ?text|not TLS|without TLS)"
    with formatted(binary) as broker, logs_one_line(broker.start(), cause), connect(broker) as connection:
        connection.send(wire.api_versions())
        expect_closed(connection)


def only_small_frames_of_the_login_are_read_before_it(binary):
    oversized, early = struct.pack(">i", 600_000), wire.create_topics("early", 1)
    handshake = wire.frame(17, 1, wire.text("PLAIN"))
    with formatted(binary, ALLOW_EVERYONE) as broker:
        broker.start()
        for before, frame in (([], oversized), ([wire.api_versions(), handshake], oversized), ([], early), ([wire.api_versions()], early), ([handshake], early)):
            with connect(broker) as connection:
                connection.start_tls(tls_context(SECURITY.admin.authority))
                for request in before:
                    connection.call(request)
                connection.send(frame)
                if before == [handshake]:
                    # Kafka first responds with ILLEGAL_SASL_STATE here.
                    with contextlib.suppress(ConnectionError):
                        expect("^34$", str(wire.created(connection.read())))
                expect_closed(connection)
        with connect(broker, SECURITY.admin) as connection:
            # After the login, frames may be large.
            connection.call(wire.produce("none", {0: bytes(600_000)}))
            if topics := wire.leaders(connection.call(wire.metadata())):
                raise RuntimeError(f"a request before the login has created {topics}")


def silence_before_the_login_ends_the_connection(binary):
    with formatted(binary) as broker, contextlib.ExitStack() as stack:
        broker.start()
        established = stack.enter_context(connect(broker, SECURITY.admin))
        before_tls, after_tls, in_login, in_frame = silent = [stack.enter_context(connect(broker)) for _ in range(4)]
        before_tls.send(b"\x16")
        for connection in (after_tls, in_login, in_frame):
            connection.start_tls(tls_context(SECURITY.admin.authority))
        in_login.call(wire.frame(17, 1, wire.text("PLAIN")))
        in_frame.send(wire.api_versions()[:-1])
        time.sleep(LOGIN_SECONDS)
        for connection in silent:
            expect_closed(connection)
        established.call(wire.metadata())


def page(port, path):
    credentials = base64.b64encode(f"{SECURITY.admin.user}:{SECURITY.admin.password}".encode()).decode()
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        connection.request("GET", path, headers={"ottla-view": "1", "authorization": f"Basic {credentials}"})
        return connection.getresponse().read().decode()


def passwords_do_not_cross_the_network_without_https(binary: Path) -> None:
    own, other = "10.0.0.1", "10.0.0.2"
    credentials = base64.b64encode(f"{SECURITY.admin.user}:{SECURITY.admin.password}".encode()).decode()

    def status(source: str, path: str) -> int:
        with contextlib.closing(http.client.HTTPConnection(own, 9404, timeout=TIMEOUT, source_address=(source, 0))) as connection:
            connection.request("GET", path, headers={"ottla-view": "1", "authorization": f"Basic {credentials}"})
            return connection.getresponse().status

    with network.loopback_only():
        for address in (own, other):
            software.sh(["ip", "address", "add", address, "dev", "lo"])
        for setting, page_status, metrics_status in [("", 403, 403), ("ottla.http.ssl.enable=false", 200, 200), ("ottla.http.metrics.login.enable=true", 403, 200)]:
            with formatted(binary, f"ottla.http.listener={own}:9404", setting) as broker:
                broker.start()
                until("the probe succeeds", lambda: status(other, "/ready") == 200)
                paths = ("/", "/api/overview", "/metrics")
                same([status(other, path) for path in paths], [page_status, page_status, metrics_status], f"the statuses with '{setting}'")
                same([status(own, path) for path in paths], [200] * 3, "the statuses on the broker's host")


def spellings(secret):
    """As text, hexadecimal, Base64, and as Rust prints bytes. Base64 has three forms, by where in a longer text the secret begins."""
    shifted = [base64.b64encode(secret[skip:][:(len(secret) - skip) // 3 * 3]).decode() for skip in range(3)]
    return [secret.decode("latin-1"), secret.hex(), repr(secret)[2:-1], str(list(secret))[1:-1], *shifted]


def use_secrets(broker):
    """Sends each kind of secret that a request can have; returns those that are new."""
    alice = SECURITY.login("alice", SCRAM_512)
    with client(broker) as admin:
        salted = create_user(admin, alice)
        # One change is accepted, and one is refused.
        for name, value in (("ssl.truststore.password", certificates.PASSWORD), ("ssl.keystore.password", "dynamic-secret")):
            admin.call("IncrementalAlterConfigs", 0, Resources=[
                {"ResourceType": 4, "ResourceName": "1", "Configs": [{"Name": f"listener.name.sasl_ssl.{name}", "Value": value}]}])
    until("the user can log in", lambda: try_to_write(broker, alice, "any") == "denied")
    with client(broker, alice) as owner:
        token = succeeded(owner.call("CreateDelegationToken", 1, MaxLifetimeMs=-1))
        until("the token can log in", lambda: try_to_write(broker, token_login(token), "any") == "denied")
        succeeded(owner.call("DescribeDelegationToken", 1, Owners=None))
        succeeded(owner.call("RenewDelegationToken", 1, Hmac=token["Hmac"], RenewPeriodMs=60_000))
    for login in (SECURITY.admin, alice):
        expect("refused", try_to_write(broker, dataclasses.replace(login, password="wrong-secret"), "any"))
    return [alice.password.encode(), salted, token["Hmac"], b"dynamic-secret", b"wrong-secret"]


def no_output_has_a_secret(binary):
    *ports, web = free_ports(3)
    with formatted(binary, f"ottla.http.listener=127.0.0.1:{web}", ports=ports, prefix=["env", "RUST_LOG=trace"]) as broker:
        secrets = use_secrets(broker.start())
        secrets += [text.encode() for text in (TOKEN_KEY, certificates.PASSWORD, *(f"{user}-secret" for user in ("admin", "stranger", "node", "client")))]
        with client(broker) as admin:
            described = admin.call("DescribeConfigs", 3, IncludeSynonyms=True, Resources=[{"ResourceType": 4, "ResourceName": "1", "ConfigurationKeys": None}])
        outputs = {"DescribeConfigs": str(described), "config --print": software.sh([binary, "config", "--print", broker.properties]),
                   "the page": page(web, "/api/broker?id=1")}
        for text in outputs.values():
            expect(r"ssl\.keystore\.password", text)
        outputs |= {path: page(web, path) for path in ("/api/overview", "/metrics")}
        broker.stop()
        # A start replays the records that have secrets.
        broker.start().stop()
        outputs["the log"] = broker.log.read_text("latin-1")
        expect(r"\] (DEBUG|TRACE) ", outputs["the log"])
    leaks = [f"{name} has {spelling!r}" for name, text in outputs.items() for secret in secrets for spelling in spellings(secret) if spelling in text]
    if leaks:
        raise RuntimeError("; ".join(leaks))


# Kafka passes these, too.
LIKE_KAFKA = [users_tokens_acls_and_quotas_survive_restarts, nothing_is_allowed_early_in_a_restart, a_broker_that_cannot_reach_its_controller_allows_nothing,
              only_small_frames_of_the_login_are_read_before_it]
QUICK = [*LIKE_KAFKA, a_wrong_password_gets_one_line, a_wrong_store_password_or_path_gets_one_line, an_expired_certificate_gets_one_line,
         plain_text_on_a_tls_port_gets_one_line, no_output_has_a_secret]
STEPS = [*QUICK, silence_before_the_login_ends_the_connection, they_survive_a_swap_to_kafka_and_back, they_survive_a_swap_from_kafka_and_back]


def options(parser):
    add_option.quick(parser, "only the steps that take seconds")
    add_option.step(parser)
    add_option.kafka(parser, "Apache Kafka instead of Ottla, in the steps that apply to it")
    add_option.binary(parser)


def prepare(_arguments):
    messages()
    certificates.directory()


def run(arguments):
    prepare(arguments)
    steps = LIKE_KAFKA if arguments.kafka else QUICK if arguments.quick else STEPS
    if steps is STEPS:
        if reason := network.missing():
            print(f"skip  the step with another host: {reason}")
        else:
            steps = [*steps, passwords_do_not_cross_the_network_without_https]
    binary = None if arguments.kafka else arguments.binary or software.ottla()
    return run_steps(select_steps(steps, arguments.step), binary)
