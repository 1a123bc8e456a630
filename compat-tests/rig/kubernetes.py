"""A control plane of Kubernetes on loopback: etcd, the API server and the controller manager, with helm and kubectl."""

import contextlib
import json
import os
import secrets
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from rig import software
from rig.broker import free_ports
from rig.software import sh
from rig.steps import until

# These are the latest versions on conda-forge.
PACKAGES = ("kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "kubernetes-helm=4.2.0", "etcd=3.4.16")
CONTROLLERS = "statefulset,endpointslice,disruption,garbagecollector,serviceaccount,pvc-protection"
NAMESPACE = "shop"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
Object = dict[str, Any]


def programs() -> Path:
    software.need_linux("the servers of Kubernetes")
    return software.conda(*PACKAGES)


def self_signed(directory: Path, names: str) -> tuple[Path, Path]:
    """Creates a certificate with these alternative names, and its key."""
    software.need("openssl")
    directory.mkdir()
    certificate, key = directory / "tls.crt", directory / "tls.key"
    sh(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", "-addext", f"subjectAltName={names}",
        "-keyout", key, "-out", certificate])
    return certificate, key


def output_of(command: list[str | Path], environment: dict[str, str]) -> str:
    """Standard output alone, since warnings would break its JSON or YAML. An error has both streams."""
    done = subprocess.run(command, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=environment, timeout=300)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command))} ended with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


class Api:
    """The clients of one API server. They never use the caller's own cluster."""

    def __init__(self, directory: Path, port: int, certificate: Path) -> None:
        self.url = f"https://127.0.0.1:{port}"
        self.token = secrets.token_hex()
        self.programs = programs()
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=certificate))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        self.config = directory / "kubeconfig"
        self.config.touch(0o600)
        self.config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": str(certificate)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}]}))
        self.environment = {"PATH": f"{self.programs}:{os.environ['PATH']}", "HOME": str(directory), "KUBECONFIG": str(self.config)}

    def request(self, method: str, path: str, body: Object | None = None) -> Object:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode() if body else None, headers, method=method)
        with self.opener.open(request, timeout=60) as response:
            return json.load(response)

    def pods(self) -> dict[str, Object]:
        return {pod["metadata"]["name"]: pod for pod in self.request("GET", f"{CORE}/pods")["items"]}

    def helm(self, *arguments: str | Path) -> str:
        return output_of(["helm", *arguments], self.environment)

    def kubectl(self, *arguments: str | Path) -> str:
        return output_of(["kubectl", *arguments], self.environment)


@contextlib.contextmanager
def control_plane(directory: Path) -> Iterator[Api]:
    """Its namespace admits only pods that meet the Pod Security Standard `restricted`."""
    port, *etcd_ports = free_ports(3)
    etcd, peer = (f"http://127.0.0.1:{each}" for each in etcd_ports)
    certificate, key = self_signed(directory / "api", "IP:127.0.0.1")
    api = Api(directory, port, certificate)
    (directory / "tokens").write_text(f"{api.token},test,test,system:masters\n")
    with contextlib.ExitStack() as stack:
        def start(program: str, *flags: str) -> None:
            with open(directory / f"{program}.log", "wb") as log:
                process = subprocess.Popen([program, *flags], env=api.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)

        start("etcd", f"--data-dir={directory}/etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
              f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}")
        start("kube-apiserver", f"--etcd-servers={etcd}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={port}",
              "--endpoint-reconciler-type=none", f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}",
              f"--token-auth-file={directory}/tokens", "--authorization-mode=RBAC", "--service-cluster-ip-range=192.0.2.0/24",
              f"--service-account-issuer={api.url}", f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}")
        namespace = {"metadata": {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}
        until("the API server is ready", lambda: api.opener.open(f"{api.url}/readyz", timeout=60).read(), 180, 1)
        api.request("POST", "/api/v1/namespaces", namespace)
        start("kube-controller-manager", f"--kubeconfig={api.config}", f"--controllers={CONTROLLERS}", "--leader-elect=false", "--secure-port=0")
        until("the controller manager starts", lambda: api.request("GET", f"{CORE}/serviceaccounts/default"), 180, 1)
        yield api
