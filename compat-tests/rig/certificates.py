"""Keys and certificates for the checks: an authority, and a broker and a client that it has signed. They are made on first use, in `.work/`."""

import fcntl
from pathlib import Path

from rig import software

# Of every store, and of the keys in it.
PASSWORD = "store-secret"
HOSTS = ("127.0.0.1",)
DAYS = "3650"


def directory(hosts: tuple[str, ...] = HOSTS) -> Path:
    """The directory with these files, where NAME is `broker` or `client`, and the principal is `User:CN=NAME`:

    ca.pem, ca.p12, ca.jks   the authority's certificate, and trust stores with it
    NAME.pem, NAME.key       the certificate, and its RSA key as PKCS#8 without a password
    NAME.both.pem            the key, then the certificate: a key store of type PEM
    NAME.p12, NAME.jks       key stores

    Both certificates are valid for servers and clients, with the name `localhost` and the IP addresses `hosts`."""
    recipe = " ".join(hosts) + Path(__file__).read_text()
    files = software.named("certificates", recipe)
    files.parent.mkdir(parents=True, exist_ok=True)
    software.need("openssl", "javac")
    # Checks that run at the same time must end up with the same authority.
    with open(files.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return software.once(files, recipe, lambda: make(files, hosts))


def make_pem(files: Path, hosts: tuple[str, ...] = HOSTS) -> None:
    """The files that need no Java."""
    def run(command: str) -> None:
        software.sh(command.split(), cwd=files)

    request = "openssl req -new -newkey rsa:2048 -nodes"
    sign = f"openssl x509 -req -sha256 -days {DAYS} -extfile extensions"
    names = ",".join(["DNS:localhost", *(f"IP:{host}" for host in hosts)])
    # Python 3.13 refuses certificates without key identifiers, and authorities without a key usage.
    (files / "extensions").write_text(
        "[authority]\nbasicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign\nsubjectKeyIdentifier=hash\n"
        f"[holder]\nsubjectAltName={names}\nextendedKeyUsage=serverAuth,clientAuth\nauthorityKeyIdentifier=keyid\n")
    run(f"{request} -subj /CN=authority -keyout ca.key -out request")
    run(f"{sign} -extensions authority -in request -signkey ca.key -out ca.pem")
    for serial, name in enumerate(("broker", "client"), 1):
        run(f"{request} -subj /CN={name} -keyout {name}.key -out request")
        run(f"{sign} -extensions holder -in request -CA ca.pem -CAkey ca.key -set_serial {serial} -out {name}.pem")
        (files / f"{name}.both.pem").write_text((files / f"{name}.key").read_text() + (files / f"{name}.pem").read_text())


def make(files: Path, hosts: tuple[str, ...]) -> None:
    def run(command: str) -> None:
        software.sh(command.split(), cwd=files)

    make_pem(files, hosts)
    keytool = "keytool -J-XX:TieredStopAtLevel=1 -noprompt"
    for suffix, kind in (("p12", "PKCS12"), ("jks", "JKS")):
        run(f"{keytool} -importcert -alias ca -file ca.pem -keystore ca.{suffix} -storetype {kind} -storepass {PASSWORD}")
    for name in ("broker", "client"):
        run(f"openssl pkcs12 -export -name {name} -inkey {name}.key -in {name}.pem -certfile ca.pem -out {name}.p12 -passout pass:{PASSWORD}")
        run(f"{keytool} -importkeystore -srckeystore {name}.p12 -srcstorepass {PASSWORD} "
            f"-destkeystore {name}.jks -deststoretype JKS -deststorepass {PASSWORD}")


def settings(name: str | None, kind: str = "PKCS12", hosts: tuple[str, ...] = HOSTS) -> list[str]:
    """Properties of a broker or a Java client that trusts the authority and has the key of `name`, if any. `kind` is PKCS12, JKS or PEM."""
    files = directory(hosts)
    suffix = {"PKCS12": "p12", "JKS": "jks", "PEM": "pem"}[kind]
    stores = {"truststore": f"ca.{suffix}"}
    if name:
        stores["keystore"] = f"{name}.both.pem" if kind == "PEM" else f"{name}.{suffix}"
    lines = []
    for store, file in stores.items():
        lines += [f"ssl.{store}.type={kind}", f"ssl.{store}.location={files / file}"]
        if kind != "PEM":
            lines.append(f"ssl.{store}.password={PASSWORD}")
    return lines


def added_listener(plain: str, tls: str, controller: str) -> list[str]:
    """Properties of a node with both roles that has a listener SSL beside PLAINTEXT. The arguments are addresses."""
    listeners = f"PLAINTEXT://{plain},SSL://{tls},CONTROLLER://{controller}"
    return [f"listeners={listeners}", f"advertised.listeners={listeners}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT", *settings("broker")]
