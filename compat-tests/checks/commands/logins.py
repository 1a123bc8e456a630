"""The commands log in with the files that librdkafka takes, and sign for Amazon MSK as Amazon's library does."""

import argparse
import base64
import contextlib
import re
import socket
import tempfile
import threading
from collections.abc import Iterator
from http.server import ThreadingHTTPServer
from pathlib import Path

from checks.security.issuer import PACKAGE, Issuer
from rig import add_option, certificates, software
from rig.broker import Broker, free_ports
from rig.proxy import Proxy
from rig.seeds import serving, tool
from rig.steps import expect, run_steps, select_steps
from rig.values import same

IAM = "software.amazon.msk.auth.iam"


class Recorder(Proxy):
    """Keeps what clients send."""

    seen = b""

    def _requests(self, client: socket.socket) -> Iterator[bytes]:
        for data in super()._requests(client):
            self.seen += data
            yield data


class IssuerServer(ThreadingHTTPServer):
    is_silent = False


def saved(directory: Path, *lines: str) -> Path:
    (directory / "client.properties").write_text("\n".join([*lines, ""]))
    return directory / "client.properties"


def expect_login(binary: Path, file: Path) -> None:
    """kcat shows that the file is librdkafka's."""
    software.need("kcat")
    tool("kcat", "-F", file, "-L", "-m", "30")
    same(tool(binary, "groups", "list", "--command-config", file).stderr, "", f"the warnings for {file.read_text()}")


@contextlib.contextmanager
def listening(binary: Path, directory: Path, protocol: str, *settings: str) -> Iterator[int]:
    """Gives the port of an added listener."""
    *ports, port = free_ports(3)
    listeners = f"PLAINTEXT://127.0.0.1:{ports[0]},ADDED://localhost:{port},CONTROLLER://127.0.0.1:{ports[1]}"
    own = [f"listeners={listeners}", f"advertised.listeners={listeners}",
           f"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,ADDED:{protocol}"]
    with Broker(tempfile.mkdtemp(dir=directory), binary=binary, ports=ports, settings=[*own, *settings]) as broker:
        broker.format().start()
        yield port


def with_bearer_tokens(binary: Path, directory: Path) -> contextlib.AbstractContextManager[int]:
    entry = f'{PACKAGE}.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="node";'
    return listening(binary, directory, "SASL_PLAINTEXT", "sasl.enabled.mechanisms=OAUTHBEARER", f"listener.name.added.oauthbearer.sasl.jaas.config={entry}")


def passwords(binary: Path, directory: Path) -> None:
    with serving([binary, "--temporary", "--sasl-ssl", r'alice:a\b"c=d'], directory / "broker.log") as ready:
        own = Path(ready["sasl_ssl"]["librdkafka_file"])
        expect_login(binary, own)
        for mechanism in ("PLAIN", "SCRAM-SHA-512"):
            text = own.read_text().replace("mechanism=PLAIN", f"mechanisms={mechanism}").replace("SASL_SSL", "sasl_ssl")
            expect_login(binary, saved(directory, text.replace("bootstrap.servers", "metadata.broker.list")))
        without_mechanism = saved(directory, own.read_text().replace("sasl.mechanism=PLAIN", ""))
        expect("needs sasl.mechanisms", tool(binary, "consume", "orders", "--command-config", without_mechanism, code=1).stderr)
        of_spring = saved(directory, "spring.kafka.properties.sasl.mechanism=PLAIN")
        expect("write sasl.mechanism", tool(binary, "topics", "list", "-b", ready["bootstrap_servers"], "--command-config", of_spring, code=2).stderr)


def client_certificates(binary: Path, directory: Path) -> None:
    files = certificates.directory()
    (directory / "trusted").mkdir()
    (directory / "trusted/ca.pem").write_text((files / "ca.pem").read_text())
    tool("openssl", "rehash", directory / "trusted")
    with listening(binary, directory, "SSL", "ssl.client.auth=required", *certificates.settings("broker")) as port:
        key = ["security.protocol=ssl", f"ssl.certificate.location={files}/client.pem", f"ssl.key.location={files}/client.key"]
        for trusted in (files / "ca.pem", directory / "trusted"):
            expect_login(binary, saved(directory, f"bootstrap.servers=localhost:{port}", *key, f"ssl.ca.location={trusted}"))
        mapped = ["topics", "list", "-b", "kafka.test:1", "--map-address", f"kafka.test:1=localhost:{port}", "--command-config"]
        key.append(f"ssl.ca.location={files}/ca.pem")
        done = tool(binary, *mapped, saved(directory, *key), code=1)
        expect("kafka.test.* failed authentication", done.stdout + done.stderr)
        tool(binary, *mapped, saved(directory, *key, "ssl.endpoint.identification.algorithm=none"))


def oidc(binary: Path, directory: Path) -> None:
    with with_bearer_tokens(binary, directory) as port, IssuerServer(("127.0.0.1", 0), Issuer) as issuer, contextlib.ExitStack() as stack:
        threading.Thread(target=issuer.serve_forever, daemon=True).start()
        stack.callback(issuer.shutdown)
        recorder = Recorder(free_ports(1)[0], port)
        recorder.start()
        stack.callback(recorder.stop)
        settings = ["method=oidc", "client.id=app", "client.secret=secret", "extensions=logicalCluster=lkc-1,identityPoolId=pool-2",
                    f"token.endpoint.url=http://127.0.0.1:{issuer.server_port}/"]
        file = saved(directory, "security.protocol=sasl_plaintext", "sasl.mechanisms=OAUTHBEARER", *(f"sasl.oauthbearer.{it}" for it in settings))
        same(tool(binary, "topics", "list", "-b", f"127.0.0.1:{recorder.port}", "--command-config", file).stderr, "", "the warnings")
        expect("\x01identityPoolId=pool-2\x01logicalCluster=lkc-1\x01", recorder.seen.decode("latin-1"))


def signed_url(token: str) -> str:
    """Without the name of the program, which is not signed."""
    return base64.urlsafe_b64decode(token + "==").decode().partition("&User-Agent=")[0]


def amazon_msk(binary: Path, directory: Path) -> None:
    """The broker cannot verify such a token, and refuses it."""
    signer = software.python("msk_token.py", "aws-msk-iam-sasl-signer-python==1.0.2", "freezegun==1.5.5")()
    keys = ["env", "-i", "AWS_ACCESS_KEY_ID=KEYID", "AWS_SECRET_ACCESS_KEY=se/cret+", "AWS_REGION=eu-west-1"]
    own = ["sasl.mechanism=AWS_MSK_IAM", f"sasl.jaas.config={IAM}.IAMLoginModule required;", f"sasl.client.callback.handler.class={IAM}.IAMClientCallbackHandler"]
    bearer = ["sasl.mechanism=OAUTHBEARER", f"sasl.jaas.config={PACKAGE}.OAuthBearerLoginModule required;",
              f"sasl.login.callback.handler.class={IAM}.IAMOAuthBearerLoginCallbackHandler"]
    with with_bearer_tokens(binary, directory) as port, contextlib.ExitStack() as stack:
        recorder = Recorder(free_ports(1)[0], port)
        recorder.start()
        stack.callback(recorder.stop)
        command = [binary, "consume", "orders", "-b", f"127.0.0.1:{recorder.port}", "-X", "security.protocol=SASL_PLAINTEXT", "--command-config"]
        for settings, variables in ((own, keys), (bearer, [*keys, "AWS_SESSION_TOKEN=to/ken+1=="])):
            expect(r"\AConnection .* failed authentication", tool(*variables, *command, saved(directory, *settings), code=1).stderr)
            ours = signed_url(re.findall(rb"auth=Bearer ([\w-]+)", recorder.seen)[-1].decode())
            amazons = tool(*variables, *signer, "eu-west-1", *re.findall(r"Date=(\w+)", ours)).stdout.strip()
            same(ours, signed_url(amazons), "the token")
        expect("needs AWS_ACCESS_KEY_ID", tool("env", "-i", *command, saved(directory, *own), code=1).stderr)
        with_profile = saved(directory, *(it.replace(";", ' awsProfileName="team";') for it in own))
        expect('Remove the option "awsProfileName"', tool(*keys, *command, with_profile, code=1).stderr)


def options(parser: argparse.ArgumentParser) -> None:
    add_option.step(parser)


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    with tempfile.TemporaryDirectory(prefix="ottla-logins-") as directory:
        return tuple(run_steps(select_steps([passwords, client_certificates, oidc, amazon_msk], arguments.step), software.ottla(), Path(directory)))
