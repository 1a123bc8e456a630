"""Registries on this machine, to rehearse a release. Those for Python, npm and images are real servers, and so is git.

The APIs of GitHub's releases, Maven Central and crates.io are imitations, which refuse what their documentation says is refused."""

import base64
import contextlib
import email
import hashlib
import io
import json
import os
import re
import signal
import socket
import subprocess
import threading
import zipfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit
from xml.etree import ElementTree

from rig import software
from rig.broker import free_ports
from rig.software import sh
from rig.steps import until

USER = "rehearsal"
POM_FIELDS = ("name", "description", "url", "licenses/license/name", "developers/developer/name", "scm/connection")
MAX_CRATE_BYTES = 10 << 20


def token_of(channel):
    return f"secret-of-{channel}"


def basic(user, channel):
    return base64.b64encode(f"{user}:{token_of(channel)}".encode()).decode()


class Refused(Exception):
    def __init__(self, status, reason):
        self.response = status, {"errors": [{"detail": reason}]}


class Imitations(ThreadingHTTPServer):
    def __init__(self, directory):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.directory = directory
        # What anybody can download, by its path.
        self.files = {"/index/config.json": json.dumps({"dl": f"{self.url}/crates/{{crate}}", "api": self.url}).encode()}
        self.releases, self.assets, self.deployments = {}, {}, []
        self.breaks_at = None
        self.new_crates = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def respond(self, request, body):
        address = urlsplit(request.path)
        path, query = address.path, dict(parse_qsl(address.query))
        if ".git/" in path:
            return self.git(request, address, body)
        for prefix, authorization, route in [("/api/repos/", f"Bearer {token_of('github')}", self.github),
                                             ("/api/v1/publisher/", f"Bearer {basic(USER, 'maven')}", self.central),
                                             ("/api/v1/crates/new", token_of("crates"), self.crates)]:
            if path.startswith(prefix):
                if request.headers["Authorization"] != authorization:
                    raise Refused(401, "wrong credentials")
                return route(request, path.removeprefix(prefix), query, body)
        return (200, self.files[path]) if path in self.files else (404, b"")

    def git(self, request, address, body):
        channel = "homebrew" if "/homebrew-" in address.path else "github"
        if "receive-pack" in request.path and request.headers["Authorization"] != f"Basic {basic('x-access-token', channel)}":
            raise Refused(403, "wrong credentials")
        variables = {"GIT_PROJECT_ROOT": str(self.directory), "GIT_HTTP_EXPORT_ALL": "1", "REMOTE_USER": USER, "REQUEST_METHOD": request.command,
                     "PATH_INFO": address.path, "QUERY_STRING": address.query, "CONTENT_TYPE": request.headers["Content-Type"] or "",
                     "HTTP_CONTENT_ENCODING": request.headers["Content-Encoding"] or "", "GIT_PROTOCOL": request.headers["Git-Protocol"] or ""}
        head, _, content = subprocess.run(["git", "http-backend"], input=body, env=os.environ | variables, capture_output=True,
                                          check=False).stdout.partition(b"\r\n\r\n")
        headers = email.message_from_bytes(head)
        return int(headers.get("Status", "200")[:3]), content, headers.get("Content-Type", "text/plain")

    def github(self, request, path, query, body):
        repository, _, rest = path.partition("/releases")
        base = f"{self.url}/api/repos/{repository}/releases"
        match request.command, *rest.split("/")[1:]:
            case "GET", "tags", tag:
                return (200, self.releases[tag]) if tag in self.releases else (404, b"")
            case "POST",:
                new = json.loads(body)
                tag = new["tag_name"]
                if tag in self.releases:
                    raise Refused(422, "already_exists")
                self.releases[tag] = new | {"assets_url": f"{base}/{tag}/assets", "upload_url": f"{base}/{tag}/assets{{?name,label}}"}
                return 201, self.releases[tag]
            case "GET", _, "assets":
                return 200, [{"name": name, "state": state, "url": f"{base}/assets/{name}"} for name, state in self.assets.items()]
            case "DELETE", "assets", name:
                del self.assets[name]
                return 204, b""
            case "POST", tag, "assets":
                name = query["name"]
                if name in self.assets:
                    raise Refused(422, "already_exists")
                if self.breaks_at and name.endswith(self.breaks_at):
                    self.assets[name] = "starter"
                    raise Refused(502, "the upload broke off")
                self.assets[name] = "uploaded"
                self.files[f"/{repository}/releases/download/{tag}/{name}"] = self.files[f"/{repository}/releases/latest/download/{name}"] = body
                return 201, {}
        return 404, b""

    def central(self, request, path, query, body):
        if path == "published":
            group, name, version = query["namespace"].replace(".", "/"), query["name"], query["version"]
            return 200, {"published": f"/maven/{group}/{name}/{version}/{name}-{version}.pom" in self.files}
        if path == "status":
            errors = self.deployments[int(query["id"])]
            return 200, {"deploymentState": "FAILED" if errors else "PUBLISHED", "errors": errors}
        [part] = email.message_from_bytes(f"Content-Type: {request.headers['Content-Type']}\r\n\r\n".encode() + body).get_payload()
        with zipfile.ZipFile(io.BytesIO(part.get_payload(decode=True))) as bundle:
            files = {f"/maven/{name}": bundle.read(name) for name in bundle.namelist()}
        self.deployments.append(list(self.bundle_errors(files)))
        if not self.deployments[-1]:
            self.files |= files
        return 201, str(len(self.deployments) - 1).encode()

    def bundle_errors(self, files):
        yield from (f"{name} exists" for name in files.keys() & self.files.keys())
        for stem in (name.removesuffix(".pom") for name in files if name.endswith(".pom")):
            pom = ElementTree.fromstring(files[f"{stem}.pom"])
            yield from (f"{stem}.pom has no {field}" for field in POM_FIELDS if not pom.findtext("{*}" + field.replace("/", "/{*}")))
            group, name, version = (pom.findtext("{*}" + field) for field in ("groupId", "artifactId", "version"))
            if stem != f"/maven/{group.replace('.', '/')}/{name}/{version}/{name}-{version}":
                yield f"{stem}.pom has other coordinates"
            for name in (stem + suffix for suffix in (".pom", ".jar", "-sources.jar", "-javadoc.jar")):
                if name not in files or any(files.get(f"{name}.{kind}") != hashlib.new(kind, files[name]).hexdigest().encode() for kind in ("md5", "sha1")):
                    yield f"{name} or its checksums are missing"
                    continue
                (self.directory / "signature").write_bytes(files.get(f"{name}.asc", b""))
                verify = ["gpg", "--homedir", self.directory / "keys", "--verify", self.directory / "signature", "-"]
                if subprocess.run(verify, input=files[name], capture_output=True, check=False).returncode:
                    yield f"{name} has no valid signature"

    def crates(self, _request, _path, _query, body):
        end = 4 + int.from_bytes(body[:4], "little")
        about, content = json.loads(body[4:end]), body[end + 4:]
        missing = [each["name"] for each in about["deps"] if not each.get("registry") and f"/crates/{each['name']}" not in self.files]
        if missing or f"/crates/{about['name']}" in self.files or not (about["description"] and about["license"]) or len(content) > MAX_CRATE_BYTES:
            raise Refused(400, f"{about['name']} exists, is too large, or lacks its description, its licence or the dependencies {missing}")
        self.new_crates += 1
        if self.new_crates == 6:
            raise Refused(429, "You have published too many new crates in a short period of time")
        dependencies = [each | {"req": each["version_req"]} for each in about["deps"]]
        for renamed in (each for each in dependencies if each.get("explicit_name_in_toml")):
            renamed |= {"name": renamed["explicit_name_in_toml"], "package": renamed["name"]}
        name = about["name"]
        entry = {"name": name, "vers": about["vers"], "deps": dependencies, "cksum": hashlib.sha256(content).hexdigest(), "features": about["features"]}
        self.files |= {f"/crates/{name}": content, f"/index/{name[:2]}/{name[2:4]}/{name}": json.dumps(entry).encode() + b"\n"}
        return 200, {}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        try:
            status, content, *kind = self.server.respond(self, body)
        except Refused as refused:
            (status, content), kind = refused.response, []
        content = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Type", kind[0] if kind else "application/octet-stream")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_DELETE = respond

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def server(directory, name, command, **variables):
    """Runs a program, for which PORT in the command and the variables is a free port. Gives its address."""
    (port,) = free_ports(1)

    def is_listening():
        socket.create_connection(("127.0.0.1", port)).close()
        return True

    environment = software.node_environment() | {key: re.sub(r"\bPORT\b", str(port), str(value)) for key, value in variables.items()}
    with (directory / f"{name}.log").open("w") as log, subprocess.Popen(
            [re.sub(r"\bPORT\b", str(port), str(word)) for word in command], cwd=directory, env=environment, stdout=log, stderr=log,
            start_new_session=True) as process:
        try:
            until(f"{name} listens", is_listening, seconds=180)
            yield f"127.0.0.1:{port}"
        finally:
            # The command `node` is a wrapper, which passes no signal on.
            os.killpg(process.pid, signal.SIGTERM)


def password_file(directory, user, channel, hashing):
    software.need("htpasswd")
    sh(["htpasswd", "-cb", hashing, directory / f"{channel}.passwords", user, token_of(channel)])
    return directory / f"{channel}.passwords"


def pypi(directory):
    (directory / "wheels").mkdir()
    program = software.venv("pypiserver[passlib]==2.4.3").with_name("pypi-server")
    passwords = password_file(directory, "__token__", "pypi", "-m")
    return server(directory, "pypi", [program, "run", "--interface=127.0.0.1", "--port=PORT", "--disable-fallback", "-P", passwords, "wheels"])


def npm(directory):
    settings = {"storage": "npm", "auth": {"htpasswd": {"file": "npm.passwords"}}, "packages": {"**": {"access": "$all", "publish": "$authenticated"}},
                "web": {"enable": False}, "max_body_size": "200mb"}
    (directory / "verdaccio.yaml").write_text(json.dumps(settings))
    program = software.node_modules("verdaccio@6.10.4") / ".bin/verdaccio"
    return server(directory, "npm", [program, "--config", "verdaccio.yaml", "--listen", "127.0.0.1:PORT"])


def images(directory):
    software.need("docker-registry")
    settings = {"version": 0.1, "storage": {"filesystem": {"rootdirectory": str(directory / "images")}},
                "auth": {"htpasswd": {"realm": USER, "path": str(password_file(directory, USER, "image", "-B"))}}}
    (directory / "images.yaml").write_text(json.dumps(settings))
    return server(directory, "images", ["docker-registry", "serve", "images.yaml"], REGISTRY_HTTP_ADDR="127.0.0.1:PORT")
