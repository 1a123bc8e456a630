"""Takes the place of scheduler, kubelet, volumes and DNS: runs the pods of an API server as containers of Docker.

A container gets its pod's command, variables, user, mounts and grace period, and a new address. The pod's probes decide its status, on which
the real controllers act. Names come from the real EndpointSlices, through a shared hosts file."""

import base64
import contextlib
import http.client
import ipaddress
import os
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from rig.kubernetes import CORE, NAMESPACE, Api, Object
from rig.software import sh

NODE = "machine"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
TICK_SECONDS = 0.3
BACKOFF_SECONDS = 5
HOSTS_BYTES = 4096


def expand(text: str, variables: dict[str, str]) -> str:
    """Resolves $(NAME) and $$ as Kubernetes does."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda found: "$" if found[0] == "$$" else variables.get(found[1], found[0]), text)


def http_status(address: str, port: int, path: str, timeout: float = 5) -> int | None:
    with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(http.client.HTTPConnection(address, port, timeout)) as connection:
        connection.request("GET", path)
        return connection.getresponse().status
    return None


class Probe:
    def __init__(self, container: Object, kind: str, address: str) -> None:
        self.spec = container[kind]
        self.address = address
        self.port = next(port["containerPort"] for port in container["ports"] if port["name"] == self.spec["httpGet"]["port"])
        self.due = 0.0
        self.failures = 0
        self.result: bool | None = None

    def poll(self) -> bool | None:
        """None until the probe has succeeded, or has failed often enough."""
        if time.monotonic() >= self.due:
            self.due = time.monotonic() + self.spec["periodSeconds"]
            passed = http_status(self.address, self.port, self.spec["httpGet"]["path"], self.spec["timeoutSeconds"]) == 200
            self.failures = 0 if passed else self.failures + 1
            if passed or self.failures >= self.spec["failureThreshold"]:
                self.result = passed
        return self.result


class Pod:
    def __init__(self, kubelet: Kubelet, pod: Object) -> None:
        self.kubelet = kubelet
        self.api = kubelet.api
        self.name = pod["metadata"]["name"]
        self.uid = pod["metadata"]["uid"]
        self.spec = pod["spec"]
        (self.container,) = self.spec["containers"]
        self.path = f"{CORE}/pods/{self.name}"
        self.address = str(next(kubelet.addresses))
        self.log = kubelet.directory / f"{self.name}-{self.uid}.log"
        self.log.touch()
        self.deleted = threading.Event()
        self.ready: bool | None = None
        self.failed_probes = 0
        self.exit_codes: list[int] = []

    def run(self) -> None:
        self.api.request("POST", f"{self.path}/binding", {"metadata": {"name": self.name}, "target": {"name": NODE}})
        self._create()
        try:
            self._report(False)
            while not self.deleted.is_set():
                self._run_container()
                self._report(False)
                self.deleted.wait(BACKOFF_SECONDS)
        finally:
            sh(["docker", "rm", "--force", "--volumes", self.uid])
        self.api.request("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def _create(self) -> None:
        variables = {"KUBERNETES_SERVICE_HOST": "127.0.0.1"}
        for each in self.container["env"]:
            field = each.get("valueFrom") and {"metadata.name": self.name}[each["valueFrom"]["fieldRef"]["fieldPath"]]
            variables[each["name"]] = field or expand(each.get("value", ""), variables)
        user = self.spec["securityContext"]
        limits = self.container["securityContext"]
        flags = [f"--name={self.uid}", f"--hostname={self.spec['hostname']}", f"--network={self.kubelet.network}", f"--ip={self.address}",
                 f"--user={user['runAsUser']}:{user['runAsGroup']}", f"--group-add={user['fsGroup']}", "--no-healthcheck", "--pull=never",
                 f"--read-only={limits['readOnlyRootFilesystem']}", f"--security-opt=no-new-privileges={not limits['allowPrivilegeEscalation']}"]
        flags += [f"--cap-drop={name}" for name in limits["capabilities"]["drop"]]
        flags += [f"--env={name}={value}" for name, value in variables.items()]
        flags += [f"--volume={self.kubelet.directory / name}:/etc/{name}:ro" for name in ("hosts", "resolv.conf")]
        self.volumes = {volume["name"]: self._volume(volume) for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            flags.append(f"--volume={self.volumes[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}")
        program, *arguments = (expand(word, variables) for word in self.container["command"])
        sh(["docker", "create", *flags, f"--entrypoint={program}", self.container["image"], *arguments])

    def _volume(self, volume: Object) -> Path:
        directory = self.kubelet.directory / f"{self.uid}-{volume['name']}"
        if claim := volume.get("persistentVolumeClaim"):
            directory = directory.with_name(self.api.request("GET", f"{CORE}/persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"])
            (directory / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        directory.mkdir(exist_ok=True)
        os.chown(directory, 0, self.spec["securityContext"]["fsGroup"])
        directory.chmod(0o2775)
        if secret := volume.get("secret"):
            (directory / "..data").mkdir()
            for key, value in self.api.request("GET", f"{CORE}/secrets/{secret['secretName']}")["data"].items():
                (directory / "..data" / key).write_bytes(base64.b64decode(value))
                (directory / key).symlink_to(f"..data/{key}")
        return directory

    def _run_container(self) -> None:
        startup, liveness, readiness = (Probe(self.container, f"{kind}Probe", self.address) for kind in ("startup", "liveness", "readiness"))
        with open(self.log, "ab") as log:
            process = subprocess.Popen(["docker", "start", "--attach", self.uid], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        while process.poll() is None:
            if self.deleted.is_set() or False in (startup.result, liveness.result):
                sh(["docker", "stop", "-t", str(self.spec["terminationGracePeriodSeconds"]), self.uid])
            elif startup.result or startup.poll():
                liveness.poll()
                self._report(bool(readiness.poll()))
            self.failed_probes = startup.failures + readiness.failures
            time.sleep(TICK_SECONDS)
        self.exit_codes.append(process.returncode)

    def _report(self, ready: bool) -> None:
        if ready != self.ready:
            condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())}
            status = {"phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [condition]}
            self.api.request("PATCH", f"{self.path}/status", {"status": status})
            self.ready = ready


class Kubelet:
    def __init__(self, api: Api, directory: Path) -> None:
        self.api = api
        self.directory = directory
        self.network = f"ottla-pods-{os.getpid()}"
        # The latest pod of each name.
        self.pods: dict[str, Pod] = {}
        # New pods with these names stay pending.
        self.unschedulable: set[str] = set()
        self.names: list[tuple[str, str]] = []
        self.stopping = threading.Event()
        self.pool = ThreadPoolExecutor(16)
        self.tasks: list[Future[None]] = []

    @contextlib.contextmanager
    def running(self) -> Iterator[Kubelet]:
        self.api.request("POST", "/api/v1/nodes", {"metadata": {"name": NODE}})
        (self.directory / "hosts").touch()
        # No name server listens in a container, so unknown names fail at once.
        (self.directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        # Docker finds a free subnet, but assigns chosen addresses only in one that was given.
        sh(["docker", "network", "create", "--internal", self.network])
        subnet = sh(["docker", "network", "inspect", "--format={{(index .IPAM.Config 0).Subnet}}", self.network]).strip()
        sh(["docker", "network", "rm", self.network])
        sh(["docker", "network", "create", "--internal", f"--subnet={subnet}", self.network])
        self.addresses = ipaddress.ip_network(subnet).hosts()
        next(self.addresses)  # the gateway
        self.tasks.append(self.pool.submit(self._run))
        try:
            yield self
        finally:
            self.stopping.set()
            self.pool.shutdown()
            sh(["docker", "network", "rm", self.network])
        for task in self.tasks:
            task.result()

    def with_names(self, *command: str | Path) -> list[str | Path]:
        """A command of this machine that resolves the names of pods and services, and no others."""
        (self.directory / "nsswitch.conf").write_text("hosts: files\n")
        script = 'for name in hosts nsswitch.conf; do mount --bind "$0/$name" "/etc/$name"; done; exec "$@"'
        return ["unshare", "--mount", "sh", "-ec", script, self.directory, *command]

    def _run(self) -> None:
        try:
            while not self.stopping.wait(TICK_SECONDS):
                self._follow_pods()
                self._publish_names()
        finally:
            for pod in self.pods.values():
                pod.deleted.set()

    def _follow_pods(self) -> None:
        for name, pod in self.api.pods().items():
            is_deleted = "deletionTimestamp" in pod["metadata"]
            if name in self.pods and self.pods[name].uid == pod["metadata"]["uid"]:
                if is_deleted:
                    self.pods[name].deleted.set()
            elif not is_deleted and name not in self.unschedulable and self._has_claims(pod):
                self.pods[name] = Pod(self, pod)
                self.tasks.append(self.pool.submit(self.pods[name].run))

    def _has_claims(self, pod: Object) -> bool:
        claims = self.api.request("GET", f"{CORE}/persistentvolumeclaims")["items"]
        usable = {claim["metadata"]["name"] for claim in claims if "deletionTimestamp" not in claim["metadata"]}
        return all(volume["persistentVolumeClaim"]["claimName"] in usable for volume in pod["spec"]["volumes"] if "persistentVolumeClaim" in volume)

    def _publish_names(self) -> None:
        names = [("127.0.0.1", "localhost")]
        for part in self.api.request("GET", f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices")["items"]:
            service = f"{part['metadata']['labels']['kubernetes.io/service-name']}.{DOMAIN}"
            for endpoint in part["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    names.append((endpoint["addresses"][0], f"{endpoint['hostname']}.{service}" if "hostname" in endpoint else service))
        if names != self.names:
            # In place, because the file is mounted; with one size, so that it is never empty.
            with open(self.directory / "hosts", "r+") as hosts:
                hosts.write("".join(f"{address} {name}\n" for address, name in names).ljust(HOSTS_BYTES, "\n"))
            self.names = names
