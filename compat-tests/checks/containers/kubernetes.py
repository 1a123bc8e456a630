"""Installs the Helm chart on a real API server, and takes its pods through upgrades, scaling and lost volumes under load.

The controllers of Kubernetes decide when a pod restarts, from the chart's own probes. rig/kubelet.py runs the pods in Docker. Needs root.
It also needs micromamba. No record may be lost; docs/reference/what-is-tested.md says what is tested."""

import argparse
import base64
import contextlib
import json
import os
import re
import ssl
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

from checks.containers.docker import Engine, NoEngine, docker
from checks.coordination.transactions import CONFLUENT_KAFKA
from checks.development.examples.page import blocks_checked_by
from rig import add_option, software
from rig.kubelet import DOMAIN, Kubelet, Pod, http_status
from rig.kubernetes import CORE, NAMESPACE, Object, control_plane, programs, self_signed
from rig.software import sh
from rig.steps import expect, isolated, run_steps, total, until
from rig.values import same

CHART = software.REPOSITORY / "docker/chart"
IMAGE = "ottla-chart"
SERVICE = f"ottla.{DOMAIN}"
NUMBERS = "".join(f"{number}\n" for number in range(1, 101))
# Syntax of the shell, Kubernetes, properties, JAAS and config providers.
ODD = "a\"b'c\\d\\n,e=f; #[&] $(POD_NAME) $$ ${env:HOME} `id` %s */ é✓\\ "
USERS = {"admin": ODD, "ottla-node": "node" + ODD, "1st.app": "from-a-file\n"}
SECURED = {"tls": {"existingSecret": "tls"}, "sasl": {"existingSecret": "users"}}


@contextlib.contextmanager
def refused(pattern: str) -> Iterator[None]:
    try:
        yield
    except (RuntimeError, OSError) as error:
        # The message of a failed command begins with that command.
        expect(pattern, re.split(r" ended with \d+\n", str(error))[-1])
    else:
        raise RuntimeError(f"not refused: {pattern}")


class Release:
    """The release `ottla`, and its clients."""

    def __init__(self, kubelet: Kubelet) -> None:
        self.kubelet = kubelet
        self.api = kubelet.api
        self.directory = Path(tempfile.mkdtemp(dir=kubelet.directory))
        self.values: Object = {"image": {"repository": IMAGE}, "minReadySeconds": 0}
        self.login: dict[str, str] = {}

    def _file(self, name: str, text: str) -> Path:
        (self.directory / name).write_text(text)
        return self.directory / name

    def _arguments(self, changes: Object) -> list[str | Path]:
        return ["ottla", CHART, "--values", self._file("values.json", json.dumps(self.values | changes))]

    def upgrade(self, **changes: object) -> None:
        self.api.helm("upgrade", "--install", *self._arguments(changes))
        self.values |= changes

    def render(self, **changes: object) -> Path:
        return self._file("manifests.yaml", self.api.helm("template", *self._arguments(changes)))

    def uninstall(self) -> None:
        # The default waiter of Helm 4.2 counts a resource that it has not seen yet as deleted, and so can end early.
        self.api.helm("uninstall", "ottla", "--ignore-not-found", "--cascade", "foreground", "--wait=legacy")
        self.api.kubectl("delete", "statefulset,service,pdb", "--all")
        until("all pods end", lambda: not self.api.pods(), 120)
        self.kubelet.pods.clear()

    def wait(self) -> None:
        def is_done() -> bool:
            found = self.api.request("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/ottla")
            counts = {found["status"].get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            return found["status"].get("observedGeneration") == found["metadata"]["generation"] and counts == {found["spec"]["replicas"]}
        until("all pods are updated and ready", is_done, 180, 0.5)

    def pod(self, number: int) -> Pod:
        until(f"pod {number} exists", lambda: f"ottla-{number}" in self.kubelet.pods)
        return self.kubelet.pods[f"ottla-{number}"]

    def logs(self, number: int, text: str) -> None:
        until(f"pod {number} logs {text!r}", lambda: text in self.pod(number).log.read_text())

    def shell(self, script: str, number: int = 0) -> str:
        """As `kubectl exec`."""
        return docker("exec", self.pod(number).uid, "bash", "-ec", script, timeout=120)

    def write_numbers(self) -> None:
        self.shell("ottla topics --create --topic numbers; seq 100 | ottla produce numbers")

    def has_numbers(self, number: int = 0) -> None:
        same(self.shell("ottla consume numbers --stop-at-end 2> /dev/null", number), NUMBERS, "the records")

    def secret(self, name: str, data: dict[str, str]) -> None:
        self.api.kubectl("delete", "secret", name, "--ignore-not-found")
        self.api.request("POST", f"{CORE}/secrets", {"metadata": {"name": name}, "stringData": data})

    def create_secrets(self) -> None:
        certificate, key = self_signed(self.directory / "tls", f"DNS:{SERVICE},DNS:*.ottla-headless.{DOMAIN}")
        self.secret("tls", {"tls.crt": certificate.read_text(), "ca.crt": certificate.read_text(), "tls.key": key.read_text()})
        self.secret("users", USERS)
        self.login = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(certificate), "sasl.mechanism": "PLAIN",
                      "sasl.username": "admin", "sasl.password": ODD}

    def kcat(self, *arguments: str, port: int = 9092, login: dict[str, str] | None = None) -> str:
        settings = [f"-X{key}={value}" for key, value in (self.login | (login or {})).items()]
        return sh(self.kubelet.with_names("kcat", "-b", f"{SERVICE}:{port}", *settings, *arguments), timeout=60)

    @contextlib.contextmanager
    def under_load(self) -> Iterator[None]:
        """Afterwards, each acknowledged record must be there once, in order and at its offset."""
        command = self.kubelet.with_names(*software.python("load.py", CONFLUENT_KAFKA)(), f"{SERVICE}:9092", "-1", "200")
        environment = os.environ | {"LIBRDKAFKA_LOGIN": json.dumps(self.login)}
        with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as load:
            try:
                expect("ready", load.stdout.readline())
                yield
                load.terminate()
                report = load.communicate(timeout=400)[0].strip()
            finally:
                load.kill()
        same(load.returncode, 0, report)
        expect(r"^([1-9]\d*) records sent, \1 acknowledged$", report)
        print(f"      {report}", flush=True)
        self.shell("ottla topics --delete --topic 'load-.*'")

    def isr_sizes(self) -> list[int]:
        """The size of each changed ISR in the metadata log. Sampled metrics would miss short dips."""
        dump = self.shell("for file in /var/lib/kafka/data/log/__cluster_metadata-0/*.log; do ottla dump-log --cluster-metadata-decoder --files $file; done")
        return [len(json.loads(isr)) for isr in re.findall(r'PARTITION_CHANGE_RECORD.*?"isr":(\[.*?\])', dump)]

    @contextlib.contextmanager
    def rolling_restart(self) -> Iterator[None]:
        """The block begins it. Each pod must stop cleanly, and no partition of a cluster may fall below its minimum ISR."""
        old = [self.kubelet.pods[name] for name in self.api.pods()]
        earlier = len(self.isr_sizes())
        yield
        self.wait()
        same([pod.exit_codes for pod in old], [[0]] * len(old), "the exit codes")
        if len(old) > 1:
            same(min(self.isr_sizes()[earlier:], default=None), 2, "the smallest ISR")

    def evict(self, number: int) -> Object:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"ottla-{number}"}}
        return self.api.request("POST", f"{CORE}/pods/ottla-{number}/eviction", eviction)


def wrong_values_are_refused(release: Release) -> None:
    release.api.helm("lint", "--strict", CHART)
    cases: list[tuple[Object, str]] = [
        ({"replicaCount": 3}, "replicaCount"),
        *(({group: {"misspelt": "a"}}, "misspelt") for group in ("image", "persistence", "tls", "sasl", "metrics", "resources")),
        ({"replicas": 0}, "minimum"),
        ({"replicas": 2}, "1, or at least 3"),
        ({"fullnameOverride": "a" * 53}, "at most 52"),
        ({"sasl": {"superUsers": ["a;User:ANONYMOUS"]}}, "superUsers"),
        ({"config": {"num": {"partitions": 3}}}, "config/num"),
        ({"config": {"log.retention.bytes": 2**63 - 1}}, "maximum"),
        ({"config": {"controller.quorum.voters": "0@localhost:9093"}}, "manages controller.quorum.voters"),
        ({"config": {"listener.name.client.ssl.client.auth": "required"}}, "bypass"),
        ({"extraEnv": [{"name": "KAFKA_CFG_NODE_ID", "value": "1"}]}, "manages node.id"),
        ({"extraEnv": [{"name": "CLUSTER_ID", "value": "a"}]}, "sets CLUSTER_ID"),
    ]
    for values, message in cases:
        with refused(message):
            release.render(**values)


def other_values_reach_the_api_server(release: Release) -> None:
    term = {"matchExpressions": [{"key": "zone", "operator": "Exists"}]}
    placement = {"nodeSelector": {"disk": "ssd"}, "tolerations": [{"key": "kafka", "operator": "Exists"}], "imagePullSecrets": [{"name": "pull"}],
                 "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}},
                 "priorityClassName": "high",
                 "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule",
                                                "labelSelector": {"matchLabels": {"team": "a"}}}]}
    volume, mount = {"name": "more", "emptyDir": {}}, {"name": "more", "mountPath": "/more"}
    manifests = release.render(**placement, enabled=True, extraVolumes=[volume], extraVolumeMounts=[mount], service={"type": "NodePort"},
                               serviceAccount={"create": True}, config={"ottla.schema.registry.listener": ":8081"},
                               podLabels={"team": "a"}, podAnnotations={"note": "b"}, metrics={"scrape": False},
                               persistence={"storageClass": "fast"}, fullnameOverride="a" * 52)
    objects = json.loads(release.api.kubectl("apply", "--dry-run=server", "--validate=strict", "-o", "json", "-f", manifests))["items"]
    (spec,) = (each["spec"] for each in objects if each["kind"] == "StatefulSet")
    same({key: spec["template"]["spec"][key] for key in placement}, placement, "the placement")
    same(spec["template"]["metadata"]["annotations"], {"note": "b"}, "the annotations")
    same(spec["template"]["metadata"]["labels"]["team"], "a", "the label")
    same(spec["volumeClaimTemplates"][0]["spec"]["storageClassName"], "fast", "the class")
    pod = spec["template"]["spec"]
    same((pod["volumes"][-1], pod["containers"][0]["volumeMounts"][-1]), (volume, mount), "the volume")
    same([each["metadata"]["name"] for each in objects if each["kind"] == "ServiceAccount"], [pod["serviceAccountName"]], "the account")
    (service,) = (each["spec"] for each in objects if each.get("spec", {}).get("type") == "NodePort")
    same([each["port"] for each in service["ports"]], [9092, 9404, 8081], "the ports")


def one_node_installs(release: Release) -> None:
    release.upgrade(replicas=1)
    release.wait()
    release.write_numbers()
    same(release.kcat("-G", "readers", "-Xauto.offset.reset=earliest", "-eq", "numbers"), NUMBERS, "the records of a group")
    same(http_status(release.pod(0).address, 9404, "/metrics"), 200, "the metrics")
    # A new formula would lock users out of their volumes.
    expect("95b5988e4c37c988a9d7dA", release.shell("ottla cluster cluster-id"))


def an_upgrade_under_load_applies_settings(release: Release) -> None:
    config = {"log.retention.ms": 86400000, "auto.create.topics.enable": False, "broker.rack": 'a\\b"$(POD_NAME)"'}
    with release.under_load(), release.rolling_restart():
        release.upgrade(config=config, extraEnv=[{"name": "KAFKA_NUM_PARTITIONS", "value": "4"}])
    settings = release.shell("ottla configs --describe --all --broker 0")
    for line in ("log.retention.ms=86400000", "auto.create.topics.enable=false", f"broker.rack={config['broker.rack']}", "num.partitions=4"):
        expect(re.escape(f" {line} "), settings)


def one_node_never_becomes_a_second_cluster(release: Release) -> None:
    with refused("quorum of 1"):
        release.upgrade(replicas=3)
    with refused("updates to statefulset spec"):
        release.api.kubectl("apply", "--dry-run=server", "-f", release.render(replicas=3))
    release.api.kubectl("scale", "statefulset/ottla", "--replicas=2")
    release.logs(1, "A single node cannot become a cluster")
    release.uninstall()
    with refused("quorum of 1"):
        release.upgrade(replicas=3)
    release.api.kubectl("apply", "-f", release.render(replicas=3))
    release.logs(0, "belongs to a quorum of 1")
    empty_pods_wait(release)
    release.uninstall()
    release.api.kubectl("delete", "pvc", "data-ottla-1", "data-ottla-2")


def empty_pods_wait(release: Release) -> None:
    for number in (1, 2):
        release.logs(number, "This volume has no metadata")
    until("both ask often", lambda: all(release.pod(number).failed_probes >= 8 for number in (1, 2)))
    same([number for number in (1, 2) if (release.pod(number).volumes["data"] / "log").exists()], [], "formatted volumes")


def a_secured_installation_takes_over_the_volumes(release: Release) -> None:
    release.uninstall()
    release.create_secrets()
    release.upgrade(**SECURED)
    release.wait()
    release.has_numbers()


def a_restart_under_load_loses_nothing(release: Release) -> None:
    with release.under_load(), release.rolling_restart():
        release.api.kubectl("rollout", "restart", "statefulset/ottla")


def tls_and_sasl_each_work_alone(release: Release) -> None:
    for values, protocol in (({"tls": {}}, "SASL_PLAINTEXT"), ({"sasl": {}}, "SSL")):
        release.upgrade(**SECURED | values)
        release.wait()
        release.has_numbers()
        expect('topic "numbers"', release.kcat("-L", login={"security.protocol": protocol}))


def a_wrong_secret_is_explained(release: Release) -> None:
    for users, message in (({"admin": "a"}, "lacks the key ottla-node"), (USERS | {"admin": ""}, "password of admin")):
        release.uninstall()
        release.secret("users", users)
        release.upgrade(**SECURED)
        release.logs(0, message)


def three_nodes_install(release: Release) -> None:
    release.upgrade()
    release.wait()
    release.write_numbers()
    expect(r"ReplicationFactor: 3.*min.insync.replicas=2", release.shell("ottla topics --describe --topic numbers"))
    release.shell("ottla healthcheck /run/ottla/server.properties")
    until("no pod claims to be empty", lambda: not any(http_status(release.pod(number).address, 9405, "/empty") for number in range(3)))


def a_restart_waits_for_a_lagging_pod(release: Release) -> None:
    release.shell("ottla topics --create --topic slow --config 'follower.replication.throttled.replicas=*'\n"
                  "ottla configs --alter --broker 2 --add-config follower.replication.throttled.rate=1")
    with release.rolling_restart():
        last = release.pod(2)
        release.kubelet.unschedulable.add(last.name)
        release.api.kubectl("rollout", "restart", "statefulset/ottla")
        until("the last pod stops", lambda: last.exit_codes)
        release.shell("yes $(printf %01000d 0) | head -n 20000 | ottla produce slow")
        release.kubelet.unschedulable.clear()
        until("it runs again", lambda: release.pod(2) is not last and http_status(release.pod(2).address, 9404, "/ready") == 200)
        until("its probe fails", lambda: release.pod(2).failed_probes >= 5)
        release.shell("ottla configs --alter --broker 2 --delete-config follower.replication.throttled.rate")


def a_wrong_setting_stops_one_pod_and_rolls_back(release: Release) -> None:
    others = [release.pod(0), release.pod(1)]
    config = release.values["config"]
    for undo in (lambda: release.api.helm("rollback", "ottla"), lambda: release.upgrade(config=config)):
        release.upgrade(config={"log.retention.ms": "a-while"})
        release.logs(2, "a-while")
        undo()
        release.wait()
    same([pod.exit_codes for pod in others], [[], []], "restarts")


def harmful_upgrades_are_refused(release: Release) -> None:
    with refused("quorum of 3"):
        release.upgrade(replicas=1, allowDisruption=True)
    with refused("all must stop first"):
        release.upgrade(**SECURED)


def the_others_serve_while_a_pod_is_down(release: Release) -> None:
    with release.under_load():
        release.kubelet.unschedulable.add("ottla-0")
        until("the budget allows one eviction", lambda: release.evict(0))
        until("the pod stops", lambda: release.pod(0).exit_codes)
        with refused("429"):
            release.evict(1)
        with refused("ottla-0 is not ready"):
            release.upgrade(podLabels={"new": "label"})
        release.shell("seq 3 | ottla produce slow", 1)
        same(release.kcat("-Ceq", "-t", "numbers"), NUMBERS, "the records")
        release.kubelet.unschedulable.clear()
        release.wait()


def a_lost_volume_is_filled_again(release: Release) -> None:
    old = release.pod(0)
    with release.under_load():
        release.kubelet.unschedulable.add(old.name)
        release.api.kubectl("delete", "pvc", "data-ottla-0", "--wait=false")
        docker("kill", old.uid)
        release.api.kubectl("delete", "pod", old.name)
        release.kubelet.unschedulable.clear()
        release.wait()
    same(old.volumes["data"] != release.pod(0).volumes["data"], True, "the volume is new")
    original, copied = ((pod.volumes["data"] / f"log/numbers-0/{0:020}.log").read_bytes() for pod in (old, release.pod(0)))
    same(copied, original, "the copy")


def a_fourth_pod_joins_as_a_broker(release: Release) -> None:
    first = [release.pod(number) for number in range(3)]
    release.upgrade(replicas=4)
    release.wait()
    expect("4 brokers", release.kcat("-L"))
    expect(r"(?m)^3\s.*Observer", release.shell("ottla metadata-quorum describe --replication"))
    same([pod.exit_codes for pod in first], [[]] * 3, "restarts")


def unready_pods_stay_reachable(release: Release) -> None:
    """Pod 0 returns to a partition whose only complete replica is down."""
    release.shell("ottla topics --create --topic pair --replica-assignment 3:0 --config min.insync.replicas=1")
    release.kubelet.unschedulable |= {"ottla-0", "ottla-3"}
    old = release.pod(0)
    for name in ("ottla-0", "ottla-3"):
        release.api.kubectl("delete", "pod", name)
    release.kubelet.unschedulable.remove("ottla-0")
    until("pod 0 runs again", lambda: release.pod(0) is not old and http_status(release.pod(0).address, 9404, "/ready") == 200)
    with refused("pair-0: no leader"):
        release.shell("ottla healthcheck --in-sync /run/ottla/server.properties")
    same({name for address, name in release.kubelet.names if address == release.pod(0).address}, {SERVICE, f"ottla-0.ottla-headless.{DOMAIN}"}, "its names")
    release.has_numbers()
    release.kubelet.unschedulable.clear()
    release.wait()
    release.shell("ottla topics --delete --topic pair")


def removing_a_broker_needs_consent(release: Release) -> None:
    with refused("removes brokers"):
        release.upgrade(replicas=3)
    release.upgrade(replicas=3, allowDisruption=True)
    release.wait()
    release.shell("ottla cluster unregister --id 3")
    expect("3 brokers", release.kcat("-L"))


def two_lost_volumes_wait_for_a_copy_of_the_metadata(release: Release) -> None:
    release.uninstall()
    release.api.kubectl("delete", "pvc", "data-ottla-1", "data-ottla-2")
    release.upgrade()
    empty_pods_wait(release)
    ((block,),) = blocks_checked_by("kubernetes").values()
    # Only a real kubelet serves `kubectl exec`.
    commands = re.sub(r"kubectl exec (-i )?(\S+) --", r"docker exec \1$(kubectl get pod \2 -o jsonpath={.metadata.uid})", block.body)
    sh(["bash", "-eo", "pipefail", "-c", commands], env=os.environ | release.api.environment, timeout=180)
    release.wait()
    release.has_numbers(1)


def three_secured_nodes_install(release: Release) -> None:
    release.create_secrets()
    release.values |= SECURED
    three_nodes_install(release)


def every_listener_needs_a_login(release: Release) -> None:
    for port in (9092, 9093, 9094):
        for protocol in ("PLAINTEXT", "SSL"):
            with refused("Failed to acquire metadata"):
                release.kcat("-L", "-m1", port=port, login={"security.protocol": protocol})
    node = {"sasl.username": "ottla-node", "sasl.password": USERS["ottla-node"]}
    expect("3 brokers", release.kcat("-L", port=9094, login=node))
    for port, login in ((9092, {"sasl.password": ODD.strip()}), (9092, node), (9093, {}), (9094, {})):
        with refused("Authentication failed"):
            release.kcat("-L", port=port, login=login)

    context = ssl.create_default_context(cafile=release.login["ssl.ca.location"])
    context.check_hostname = False
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    for path in ("metrics", "api/topics"):
        request = urllib.request.Request(f"https://{release.pod(0).address}:9404/{path}", headers={"ottla-view": "1"})
        with refused("401"):
            opener.open(request, timeout=30)
        request.add_header("Authorization", "Basic " + base64.b64encode(f"admin:{ODD}".encode()).decode())
        expect("numbers", opener.open(request, timeout=30).read().decode())
    same("`id`" in release.pod(0).log.read_text(), False, "a password in the log")


def users_need_an_acl(release: Release) -> None:
    plain = {"sasl.username": "1st.app", "sasl.password": "from-a-file"}
    scram = {"sasl.username": "bob", "sasl.password": "secret", "sasl.mechanism": "SCRAM-SHA-512"}
    release.shell("ottla configs --alter --user bob --add-config 'SCRAM-SHA-512=[password=secret]'")
    for login in (plain, scram):
        expect("authorization failed", release.kcat("-L", "-t", "numbers", login=login))
        release.shell(f"ottla acls --add --allow-principal User:{login['sasl.username']} --consumer --topic numbers --group readers")
        until("the ACL applies", lambda login=login: "partition 0" in release.kcat("-L", "-t", "numbers", login=login))


def the_password_of_the_nodes_changes_under_load(release: Release) -> None:
    release.secret("users", USERS | {"node-2": "second"})
    with release.under_load():
        for users in (["ottla-node", "node-2"], ["node-2", "ottla-node"], ["node-2"]):
            with release.rolling_restart():
                release.upgrade(sasl=SECURED["sasl"] | {"nodeUsers": users})


Step = Callable[[Release], None]
# In each, a step builds on the one before.
SCENARIOS: dict[str, list[Step]] = {
    "values": [wrong_values_are_refused, other_values_reach_the_api_server],
    "single": [one_node_installs, an_upgrade_under_load_applies_settings, one_node_never_becomes_a_second_cluster,
               a_secured_installation_takes_over_the_volumes, a_restart_under_load_loses_nothing, tls_and_sasl_each_work_alone,
               a_wrong_secret_is_explained],
    "cluster": [three_nodes_install, an_upgrade_under_load_applies_settings, a_restart_waits_for_a_lagging_pod,
                a_wrong_setting_stops_one_pod_and_rolls_back, harmful_upgrades_are_refused,
                the_others_serve_while_a_pod_is_down, a_lost_volume_is_filled_again, a_fourth_pod_joins_as_a_broker, unready_pods_stay_reachable,
                removing_a_broker_needs_consent, two_lost_volumes_wait_for_a_copy_of_the_metadata, a_secured_installation_takes_over_the_volumes],
    "secured": [three_secured_nodes_install, every_listener_needs_a_login, users_need_an_acl, the_password_of_the_nodes_changes_under_load],
}


def run_scenario(name: str, kubelet: Kubelet) -> tuple[int, ...]:
    print(f"-- {name}", flush=True)
    release = Release(kubelet)
    counts = []
    for step in SCENARIOS[name]:
        counts.append(run_steps([step], release))
        if counts[-1][1]:
            for pod in list(kubelet.pods.values()):
                print(f"-- log of {pod.name}\n{pod.log.read_text()[-3000:]}", flush=True)
    release.uninstall()
    kubelet.unschedulable.clear()
    release.api.kubectl("delete", "pvc", "--selector", "app.kubernetes.io/name=ottla,app.kubernetes.io/instance=ottla")
    return total(counts)


def options(parser: argparse.ArgumentParser) -> None:
    add_option.profile(parser, "dev")
    parser.add_argument("--scenario", action="append", choices=SCENARIOS, help="only this one; can be repeated")


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    if os.geteuid() != 0:
        raise software.Missing("needs root, to give clients the names of the pods")
    programs()
    software.need("kcat", "busybox")
    try:
        with Engine(), tempfile.TemporaryDirectory(prefix="ottla-kubernetes-") as directory:
            sh([software.REPOSITORY / "docker" / "build", "--profile", arguments.profile, IMAGE], quiet=False)
            with control_plane(Path(directory)) as api, Kubelet(api, Path(directory)).running() as kubelet:
                counts = []
                for name in arguments.scenario or SCENARIOS:
                    with isolated(name, counts):
                        counts.append(run_scenario(name, kubelet))
                return total(counts)
    except NoEngine as reason:
        raise software.Missing(f"needs Docker's engine: {reason}") from reason
