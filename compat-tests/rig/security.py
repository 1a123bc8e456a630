"""Nodes with SASL_SSL on all listeners and an authorizer, and the logins and ACLs of their clients."""

import base64
import functools
import hashlib
import hmac
import json
import secrets
import ssl
import struct
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rig import certificates, wire

SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
PLAIN, SCRAM_256, SCRAM_512 = "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"
DIGESTS = {SCRAM_256: "sha256", SCRAM_512: "sha512"}
AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
TOKEN_KEY = "token-key-secret"
# The codes of the protocol.
RESOURCES = {"topic": 2, "group": 3, "cluster": 4, "transactional-id": 5}
OPERATIONS = {"all": 2, "read": 3, "write": 4, "create": 5, "delete": 6, "alter": 7, "describe": 8}
LITERAL, PREFIXED, DENY, ALLOW = 3, 4, 2, 3
# The fields of a filter that matches every ACL.
ALL_ACLS = {"ResourceTypeFilter": 1, "ResourceNameFilter": None, "PatternTypeFilter": 1, "PrincipalFilter": None, "HostFilter": None,
            "Operation": 1, "PermissionType": 1}


class LoginRefused(PermissionError):
    """The broker has answered a login with an error."""


@functools.cache
def salted_password(mechanism: str, password: str, salt: bytes, iterations: int) -> bytes:
    return hashlib.pbkdf2_hmac(DIGESTS[mechanism], password.encode(), salt, iterations)


@functools.cache
def tls_context(authority: Path) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=authority)


@dataclass(frozen=True)
class Login:
    """A user, or a delegation token, whose id and HMAC are user and password. `hosts` selects the certificates, unless `ca_file` names another CA."""

    user: str
    password: str
    mechanism: str
    hosts: tuple[str, ...] = certificates.HOSTS
    is_token: bool = False
    ca_file: Path | None = None

    @functools.cached_property
    def authority(self) -> Path:
        return self.ca_file or certificates.directory(self.hosts) / "ca.pem"

    def jaas(self, options: str = "") -> str:
        module = "plain.PlainLoginModule" if self.mechanism == PLAIN else "scram.ScramLoginModule"
        options += ' tokenauth="true"' if self.is_token else ""
        return f'org.apache.kafka.common.security.{module} required username="{self.user}" password="{self.password}"{options};'

    def properties(self) -> list[str]:
        """The properties of a Java client or a tool."""
        return ["security.protocol=SASL_SSL", f"sasl.mechanism={self.mechanism}", f"sasl.jaas.config={self.jaas()}",
                *certificates.settings(None, hosts=self.hosts)]

    def file(self, directory: Path | str, *more: str) -> Path:
        """Writes the properties, and `more`, into a file for `--command-config`."""
        file = Path(directory, f"{self.user}.properties")
        file.write_text("\n".join([*self.properties(), *more, ""]))
        return file

    def librdkafka(self) -> dict[str, str]:
        return {"security.protocol": "SASL_SSL", "sasl.mechanism": self.mechanism, "sasl.username": self.user, "sasl.password": self.password,
                "ssl.ca.location": str(self.authority)}

    def environment(self) -> list[str]:
        """The beginning of a command that runs a program of clients/ with this login; see clients/login.py."""
        return ["env", f"LIBRDKAFKA_LOGIN={json.dumps(self.librdkafka())}"]

    def establish(self, connection: wire.Connection) -> None:
        """Secures a new connection, and logs in."""
        connection.start_tls(tls_context(self.authority))
        self.authenticate(connection)

    def authenticate(self, connection: wire.Connection) -> None:
        (error,) = struct.unpack_from(">h", connection.call(wire.frame(SASL_HANDSHAKE, 1, wire.text(self.mechanism))))
        if error:
            raise LoginRefused(f"error {error} for the mechanism {self.mechanism}")
        if self.mechanism == PLAIN:
            exchange(connection, f"\0{self.user}\0{self.password}")
        else:
            self._scram(connection)

    def _scram(self, connection: wire.Connection) -> None:
        """RFC 5802."""
        first = f"n={self.user},r={secrets.token_hex(12)}" + (",tokenauth=true" if self.is_token else "")
        challenge = exchange(connection, f"n,,{first}")
        fields, digest = dict(field.split("=", 1) for field in challenge.split(",")), DIGESTS[self.mechanism]
        salted = salted_password(self.mechanism, self.password, base64.b64decode(fields["s"]), int(fields["i"]))
        last = f"c=biws,r={fields['r']}"
        transcript, key = f"{first},{challenge},{last}".encode(), hmac.digest(salted, b"Client Key", digest)
        signature = hmac.digest(hashlib.new(digest, key).digest(), transcript, digest)
        proof = bytes(one ^ other for one, other in zip(key, signature))
        verifier = exchange(connection, f"{last},p={base64.b64encode(proof).decode()}")
        if base64.b64decode(verifier.removeprefix("v=")) != hmac.digest(hmac.digest(salted, b"Server Key", digest), transcript, digest):
            raise RuntimeError(f"the broker has not proved that it knows the password of {self.user}")


def exchange(connection: wire.Connection, message: str) -> str:
    """Sends a message of a mechanism; returns the broker's."""
    response = connection.call(wire.frame(SASL_AUTHENTICATE, 0, wire.blob(message.encode())))
    error, length = struct.unpack_from(">hh", response)
    end = 4 + max(length, 0)
    if error:
        raise LoginRefused(f"error {error}: {response[4:end].decode()}")
    return response[end + 4:].decode()


class Security:
    """The settings and users of a secured node or cluster, whose nodes have the addresses `hosts`.

    `admin` is a super user. `client` and `stranger` have no rights until ACLs give them some. Brokers log in to each other with SCRAM, and
    to controllers with PLAIN, because Kafka's controllers cannot read SCRAM credentials before they have a quorum."""

    def __init__(self, hosts: tuple[str, ...] = certificates.HOSTS) -> None:
        self.hosts = hosts
        self.admin, self.stranger, self.to_controllers = (self.login(user, PLAIN) for user in ("admin", "stranger", "node"))
        self.client, self.to_brokers = self.login("client", SCRAM_256), self.login("node", SCRAM_512)

    def login(self, user: str, mechanism: str) -> Login:
        return Login(user, f"{user}-secret", mechanism, self.hosts)

    def settings(self) -> list[str]:
        """For the listeners SASL_SSL and CONTROLLER."""
        users = "".join(f' user_{login.user}="{login.password}"' for login in (self.admin, self.stranger, self.to_controllers))
        return [
            "listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SASL_SSL", "inter.broker.listener.name=SASL_SSL",
            *certificates.settings("broker", hosts=self.hosts),
            f"sasl.enabled.mechanisms={PLAIN},{SCRAM_256},{SCRAM_512}", f"listener.name.controller.sasl.enabled.mechanisms={PLAIN}",
            f"sasl.mechanism.inter.broker.protocol={SCRAM_512}", f"sasl.mechanism.controller.protocol={PLAIN}",
            *(f"listener.name.{name}.plain.sasl.jaas.config={self.to_controllers.jaas(users)}" for name in ("sasl_ssl", "controller")),
            "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
            f"listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={self.to_brokers.jaas()}",
            f"delegation.token.secret.key={TOKEN_KEY}", AUTHORIZER, "super.users=User:admin;User:node"]

    def format_flags(self) -> list[str]:
        return [word for login in (self.client, self.to_brokers)
                for word in ("--add-scram", f"{login.mechanism}=[name={login.user},password={login.password}]")]


def acl(user: str, operation: str, resource: str, name: str = "kafka-cluster", permission: int = ALLOW) -> dict[str, Any]:
    """An ACL with the fields of CreateAcls. A name that ends with `*` is a prefix, unless that is all of it."""
    is_prefix = name.endswith("*") and name != "*"
    return {"ResourceType": RESOURCES[resource], "ResourceName": name[:-1] if is_prefix else name, "ResourcePatternType": PREFIXED if is_prefix else LITERAL,
            "Principal": f"User:{user}", "Host": "*", "Operation": OPERATIONS[operation], "PermissionType": permission}


def succeeded(response: dict[str, Any]) -> dict[str, Any]:
    """Returns a response of rig/messages.py, unless it or one of its entries has an error."""
    entries = [entry for value in response.values() if isinstance(value, list) for entry in value if isinstance(entry, dict)]
    if failed := [each for each in (response, *entries) if each.get("ErrorCode")]:
        raise RuntimeError(f"refused: {failed[0]}")
    return response


def create_acls(client: Any, acls: list[dict[str, Any]]) -> None:
    """`client` is one of rig/messages.py. Brokers apply the ACLs a moment later, in this order."""
    for start in range(0, len(acls), 1000):
        succeeded(client.call("CreateAcls", 1, Creations=acls[start:start + 1000]))


def count_acls(client: Any) -> int:
    return sum(len(resource["Acls"]) for resource in client.call("DescribeAcls", 1, **ALL_ACLS)["Resources"])


def create_user(client: Any, login: Login) -> bytes:
    """Stores SCRAM credentials; returns the salted password, which is as secret as the password."""
    salt, iterations = secrets.token_bytes(16), 4096
    salted = salted_password(login.mechanism, login.password, salt, iterations)
    succeeded(client.call("AlterUserScramCredentials", 0, Upsertions=[
        {"Name": login.user, "Mechanism": 1 if login.mechanism == SCRAM_256 else 2, "Iterations": iterations, "Salt": salt, "SaltedPassword": salted}]))
    return salted


def set_quota(client: Any, user: str, key: str, value: float | None) -> None:
    """None removes the quota."""
    succeeded(client.call("AlterClientQuotas", 0, Entries=[
        {"Entity": [{"EntityType": "user", "EntityName": user}], "Ops": [{"Key": key, "Value": value or 0, "Remove": value is None}]}]))
